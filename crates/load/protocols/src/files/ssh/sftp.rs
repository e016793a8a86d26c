//! The step `sftp`.

#[cfg(feature = "ssh")]
mod client;
pub(crate) mod spec;

hyperscale_protocol::optional!(
    "ssh",
    hyperscale_protocol::dialog::Dialog<client::Sftp>,
    spec::SPEC
);
