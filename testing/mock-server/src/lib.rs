//! The mock server that Rust tests share. It listens on a free loopback port until it is dropped.
//!
//! - [`MockServer::http`] records each HTTP/1.1 [`Request`] and asks a closure for the [`Response`].
//! - [`MockServer::raw`] hands each connection to a closure. Use it for other protocols, or with
//!   [`Request::read_head`] to control every byte of an HTTP exchange.
//! - [`SingleConnection`] runs a script on one connection and returns its result to the test.
//!
//! Each connection has its own thread, so handlers may block, and tests need no async runtime.
//! Delays take real time, even if a test has paused the clock of its runtime.
//!
//! This crate must not depend on product code. That lets every crate use it, and keeps a bug in the
//! product's HTTP code from affecting both ends of a test.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on has failed")]
#![expect(clippy::disallowed_methods, reason = "the server runs in real time")]

mod connection;
mod request;
mod response;
mod server;
#[cfg(test)]
mod tests;

pub use connection::{SingleConnection, discard_input, relay};
pub use request::Request;
pub use response::Response;
pub use server::MockServer;
