//! The step `scp`.

#[cfg(feature = "ssh")]
mod client;
pub(crate) mod spec;

hyperscale_protocol::optional!("ssh", hyperscale_protocol::dialog::Dialog<client::Scp>, spec::SPEC);
