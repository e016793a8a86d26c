//! What load is made of: one module for each protocol.

mod amqp;
mod answer;
mod broker;
pub mod browser;
mod charset;
mod context;
mod decode;
mod dialog;
mod dns;
mod ftp;
mod grpc;
mod html;
pub mod http;
mod http2;
#[cfg(feature = "http3")]
mod http3;
mod kafka;
mod llm;
mod mqtt;
mod nats;
mod notes;
mod pace;
mod payload;
mod plugin;
mod process;
mod protocol;
mod redis;
mod scrape;
mod script;
mod server_url;
mod smtp;
pub mod spec;
mod sql;
mod ssh;
mod step;
mod tcp;
mod transfer;
mod udp;
mod url_template;
mod verify;
mod view;
mod watch;
mod websocket;
mod wire;

pub use answer::{
    Answer, BodyBudget, KEPT_BYTES_MAX, Keep, KeptResponse, Loan, Provisional, Trace, TraceId,
};
pub use charset::{BodyText, body_text};
pub use context::{Context, ParsePluginRuleError, PluginRule};
pub use decode::encode;
pub use html::page_text;
pub use http::{Address, Cache, OAuth2, Page, PageCall, PlainRequest, Token, server_times};
pub use hyperscale_expr::Unreadable;
pub use notes::{Notes, as_spoken, hidden, without_credentials};
pub use protocol::{
    ALL, AnyCall, Files, Protocol, Protocols, Pump, Registered, Sessions, Shared, Vu, find,
    metrics, metrics_of, ping, prepare, read_keys,
};
pub use scrape::{Scraper, check_scrape_url};
pub use script::{Counts, Event, EventKind, ScriptCall, connection_of};
pub use step::{Planned, Ready, VariableCall, check};
pub use url_template::Base;
pub use view::{ResponseView, readable_body, whole_body};
pub use watch::Watch;
