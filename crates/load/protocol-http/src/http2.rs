//! An HTTP/2 client connection. Section numbers in these modules refer to RFC 9113.
//!
//! The VUs of a core can share a [`Connection`]. Each request appends its frames to one buffer
//! (`state`), and a background task does the I/O for all of them (`connection`). That task parses
//! the server's frames (`receive`), stores them with their request (`stream`), and wakes the VU,
//! which then collects the result (`exchange`). Streaming gRPC calls use a [`Duplex`] instead.
//!
//! The header blocks of constant requests are cached per connection, and frames are read in place.

mod connection;
mod duplex;
mod end_reason;
mod exchange;
mod frames;
pub(crate) mod head;
mod hpack;
mod message;
mod queue;
mod receive;
mod state;
mod stream;
mod tables;
#[cfg(test)]
mod tests;

pub(crate) use crate::http2::connection::Connection;
pub(crate) use crate::http2::duplex::Duplex;
pub(crate) use crate::http2::end_reason::HTTP_1_1_REQUIRED;
pub(crate) use crate::http2::message::{Reply, Request, is_allowed_header};
pub(crate) use crate::http2::state::StreamLimit;
