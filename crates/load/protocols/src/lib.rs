//! The list of all protocols, and the protocols that are too small for a crate of their own.
//!
//! [`ALL`] is the only public item. The command line passes it to the test compilers and to the
//! engine, so that neither depends on this crate.
//!
//! Each module turns the keys of a step into a prepared call, and runs that call on the
//! connections of a virtual user (VU). There are two ways to do so:
//!
//! - `dns`, `tcp`, `udp`, `redis`, and `plugin` implement
//!   [`Protocol`](hyperscale_protocol::Protocol). Start with `dns`, the model for a new protocol.
//! - `smtp` and `files` (FTP, SFTP, and SCP) log in, and then perform one task at a time. They
//!   implement [`Client`](hyperscale_protocol::dialog::Client), and [`Dialog`] keeps their
//!   connections.
//!
//! A protocol does not know about scheduling, checks, or the timeout of its step. The engine ends
//! a call by dropping it, which can happen at any `await`.

mod dns;
mod files;
mod plugin;
mod redis;
mod smtp;
mod tcp;
mod udp;

use hyperscale_protocol::dialog::Dialog;
use hyperscale_protocol::{Registered, Registry};

/// All protocols but HTTP, in the order of the reference.
pub static ALL: Registry = Registry(&[
    &hyperscale_protocol_http::WEBSOCKET,
    &hyperscale_protocol_http::SOCKETIO,
    &hyperscale_protocol_http::GRAPHQL_WS,
    &hyperscale_protocol_http::GRPC,
    &Registered::of::<redis::Redis>(),
    &Registered::of::<tcp::Tcp>(),
    &Registered::of::<udp::Udp>(),
    &hyperscale_protocol_http::LLM,
    &hyperscale_protocol_http::MCP,
    &hyperscale_protocol_sql::SQL,
    &hyperscale_protocol_brokers::KAFKA,
    &hyperscale_protocol_brokers::MQTT,
    &hyperscale_protocol_brokers::NATS,
    &hyperscale_protocol_brokers::AMQP,
    &Registered::of::<Dialog<smtp::Smtp>>(),
    &files::FTP,
    &files::SFTP,
    &files::SCP,
    &Registered::of::<dns::Dns>(),
    &hyperscale_protocol_browser::BROWSER,
    &Registered::of::<plugin::Plugin>(),
]);
