//! The list of all protocols, and those that are too small for a crate of their own.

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
