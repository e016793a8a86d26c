//! HTTP/1.1, HTTP/2, and HTTP/3, and the protocols on top of them: WebSocket, Socket.IO, GraphQL
//! subscriptions, gRPC, MCP, and language models.
//!
//! A call passes through these types:
//!
//! 1. [`HttpCall`] describes an HTTP step. The compiler of test files stores it in the plan, and
//!    [`check`] validates it there.
//! 2. [`PlannedCall`] is a call of any protocol, prepared as far as possible before the load
//!    starts. A request without placeholders is serialized only once. Scripts skip this stage, and
//!    prepare their calls while they run, from a [`PlainRequest`] or as a [`ScriptCall`].
//! 3. [`PreparedCall`] has all its values. [`PreparedCall::call`] sends it, with the state of the
//!    core ([`Protocols`]) and of the virtual user ([`Sessions`]).
//!
//! Plain HTTP is the hot path, so it does not go through the `Protocol` trait. It is sent directly,
//! and everything else through the registry of protocols. All state belongs to one core's thread.
//!
//! This crate does not schedule load, evaluate checks, or aggregate metrics. It records the result
//! of each call in an `Answer`, and leaves the rest to its caller.

mod client;
mod credential_scope;
mod credentials;
mod graphql_ws;
mod grpc;
mod http;
mod http2;
#[cfg(feature = "http3")]
mod http3;
mod identity;
mod liveness;
mod llm;
mod mcp;
mod named_origins;
mod payload;
mod ready;
mod reconnect;
mod request_error;
mod scrape;
mod script_call;
#[cfg(test)]
mod session_tests;
mod socketio;
mod step;
mod url_template;
mod websocket;

use hyperscale_protocol::Registered;

/// The registry entry for WebSocket.
pub static WEBSOCKET: Registered = Registered::of::<websocket::WebSocket>();

/// The registry entry for gRPC.
pub static GRPC: Registered = Registered::of::<grpc::Grpc>();

/// The registry entry for language models.
pub static LLM: Registered = Registered::of::<llm::Llm>();

/// The registry entry for Socket.IO.
pub static SOCKETIO: Registered = Registered::of::<socketio::SocketIo>();

/// The registry entry for GraphQL subscriptions.
pub static GRAPHQL_WS: Registered = Registered::of::<graphql_ws::GraphqlWs>();

/// The registry entry for the Model Context Protocol.
pub static MCP: Registered = Registered::of::<mcp::Mcp>();

pub use crate::client::{Protocols, Sessions};
pub use crate::credential_scope::{
    CREDENTIAL_ORIGINS_KEY, DEFAULT_AUTH_KEY, PrivateParts, is_credential_header, is_public_header,
    origin_text, web_origin,
};
pub use crate::grpc::schema::check_grpc_schema;
pub use crate::http::auth::UrlAuth;
pub use crate::http::cache::{Cache, CacheLookup};
pub use crate::http::call::{
    Auth, Body, FileChoice, FromPage, HttpCall, HttpCallError, OAuth2, Part, PartContent,
    REDIRECTS_MAX, Submit, is_close, is_connection_header, is_header_name, is_method,
};
pub use crate::http::connection::Connection;
pub use crate::http::connection_set::IdleLimits;
pub use crate::http::form::submitted_fields;
pub use crate::http::jar::Jar;
pub use crate::http::oauth::{Token, TokenError};
pub use crate::http::options::{Caching, ClientRules, RequestOptions};
pub use crate::http::page::{Page, PageCall};
pub use crate::http::redirect::Redirect;
pub use crate::http::request::{Address, PlainRequest};
pub use crate::http::settings::{
    Connections, Cookies, HttpSettings, HttpSettingsError, HttpVersion, POOL_MAX,
};
pub use crate::http::traceparent::{InvalidTraceLink, check_trace_link, sampling_ppm};
pub use crate::http::upload::DeferredBody;
pub use crate::identity::{IDENTIFYING_WORDS, NEUTRAL_WORDS};
pub use crate::named_origins::{NamedOrigins, known_url, named_origins};
pub use crate::ready::PreparedCall;
pub use crate::request_error::RequestError;
pub use crate::scrape::{ScrapeUrlError, check_scrape_url, download};
pub use crate::script_call::{ScriptCall, ScriptCallError};
pub use crate::step::{PlanCheckError, PlannedCall, check, metrics, metrics_of};
pub use crate::url_template::BaseUrl;
pub use crate::websocket::stamp::stamp;
