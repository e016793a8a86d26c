//! FTP, in clear text or with TLS.

#[cfg(feature = "ftp")]
mod client;
#[cfg(feature = "ftp")]
mod dialing;
pub(crate) mod spec;

hyperscale_protocol::optional!("ftp", hyperscale_protocol::dialog::Dialog<client::Ftp>, spec::SPEC);
