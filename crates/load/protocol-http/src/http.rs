//! HTTP semantics for all versions, and HTTP/1.1 connections. See `http2.rs` and `http3.rs` for the
//! other transports.
//!
//! A step is described by a `call`, which is rendered to a `request`. The VU's `session` adds its
//! cookies and credentials, and sends the request over an HTTP/1.1 `connection` or a `multiplexed`
//! one. It then follows any `redirect`. A `connection_set` keeps the connections between requests,
//! and the `client` holds what the VUs of a core share.

mod address;
pub(crate) mod auth;
mod body;
pub(crate) mod cache;
pub(crate) mod call;
mod client;
pub(crate) mod connection;
pub(crate) mod connection_set;
pub(crate) mod cookie;
mod digest;
pub(crate) mod form;
mod framing;
pub(crate) mod head;
pub(crate) mod jar;
pub(crate) mod lifetime;
mod multipart;
mod multiplexed;
#[cfg(feature = "ntlm")]
mod ntlm;
pub(crate) mod oauth;
pub(crate) mod options;
pub(crate) mod page;
mod pool;
pub(crate) mod redirect;
pub(crate) mod render;
pub(crate) mod request;
pub(crate) mod resend;
pub(crate) mod response;
pub(crate) mod session;
pub(crate) mod settings;
pub(crate) mod traceparent;
pub(crate) mod turns;
pub(crate) mod upload;
mod vu_headers;
