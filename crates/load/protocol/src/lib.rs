//! The interface between the load engine and the protocols, and the code that protocols share.
//!
//! A *step* is an entry in a test, such as an SQL query. A *call* is one execution of a step by a
//! virtual user (VU), and has several *attempts* if it is retried. A *core* is one thread of the
//! engine. VUs never leave their core, so most types here are not `Send`.
//!
//! A step passes through the crate in this order:
//!
//! - The engine finds the step's [`Protocol`] by name in the [`Registry`].
//! - The protocol reads the step's [`Keys`], and prepares an [`AnyCall`].
//! - The call runs on the VU's [`OpenSessions`], and writes its results to an [`Answer`]: timings
//!   to the [`Trace`], and the response to the [`KeptResponse`].
//! - Checks and captures read the response through a [`ResponseView`], which decodes it on demand.
//!
//! The public modules are building blocks for protocols. For example, [`wire`] has a buffered
//! connection, and [`contract`] has the rules for retries and transactions.
//!
//! This crate does not depend on the engine or on any implementation of [`Protocol`]. The list of
//! all protocols is in `hyperscale-protocols`, which no protocol imports.

mod answer;
mod budget;
mod charset;
mod cold;
mod context;
pub mod contract;
pub mod decode;
pub mod delivery;
pub mod dialog;
mod effect;
pub mod error_text;
mod feed;
mod html;
mod kept;
mod keys;
mod matching;
mod notes;
mod pace;
mod prepare_error;
pub mod process;
mod protocol;
mod registry;
mod scraper;
mod script;
mod server_timing;
pub mod server_url;
mod sessions;
pub mod spec;
pub mod sse;
mod stream_token;
mod trace;
pub mod verify;
mod view;
mod watch;
pub mod websocket;
pub mod wire;

pub use crate::answer::Answer;
pub use crate::budget::{BodyBudget, KEPT_BYTES_MAX, Reservation};
pub use crate::charset::body_text;
pub use crate::cold::cold_future;
pub use crate::context::{Context, PluginRule, check_plugin};
pub use crate::feed::{Feed, FeedPart};
pub use crate::html::page_text;
pub use crate::kept::{Keep, KeptResponse};
pub use crate::keys::{Keys, address_of, host_and_port};
pub use crate::matching::{contains_text, equals_text};
pub use crate::notes::{
    Notes, masked_key_value, with_response_version, without_credentials, without_passwords,
};
pub use crate::pace::Pace;
pub use crate::prepare_error::{KeyError, PrepareError, ServerUrlError};
pub use crate::protocol::{BackgroundTask, Files, Protocol, Shared, VuContext};
pub use crate::registry::{Registered, Registry};
pub use crate::scraper::{LocalFuture, ScrapeError, Scraper};
pub use crate::script::{CountedAs, Event, EventKind, connection_of, listened_connections};
pub use crate::server_timing::{SERVER_TIMING_BYTES_MAX, server_times};
pub use crate::sessions::{AnyCall, CoreStates, OpenSessions, pin_in_place};
pub use crate::stream_token::StreamToken;
pub use crate::trace::{InterruptPolicy, Provisional, Trace, TraceId};
pub use crate::view::{ResponseView, readable_body, whole_body};
pub use crate::watch::Watch;
