//! The trait that every protocol implements, and shared parts: keys, traces, and responses.
//!
//! A protocol is an implementation of [`Protocol`]. The engine looks it up by name in a
//! [`Registry`]. The list of all protocols is in `hyperscale-protocols`, which no protocol imports.

mod answer;
mod budget;
mod charset;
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
mod trace;
pub mod verify;
mod view;
mod watch;
pub mod websocket;
pub mod wire;

pub use crate::answer::Answer;
pub use crate::budget::{BodyBudget, KEPT_BYTES_MAX, Reservation};
pub use crate::charset::body_text;
pub use crate::context::{Context, PluginRule, check_plugin};
pub use crate::feed::{Feed, FeedPart};
pub use crate::html::page_text;
pub use crate::kept::{Keep, KeptResponse};
pub use crate::keys::{Keys, address_of, host_and_port};
pub use crate::notes::{
    Notes, hidden, with_response_version, without_credentials, without_passwords,
};
pub use crate::pace::Pace;
pub use crate::prepare_error::{KeyError, PrepareError, ServerUrlError, built_without};
pub use crate::protocol::{Files, Protocol, Pump, Shared, VuContext};
pub use crate::registry::{Registered, Registry};
pub use crate::scraper::{ScrapeError, Scraper};
pub use crate::script::{Counts, Event, EventKind, connection_of, listened};
pub use crate::server_timing::{SERVER_TIMING_BYTES_MAX, server_times};
pub use crate::sessions::{AnyCall, Cores, OpenSessions, pin_in_place};
pub use crate::trace::{AtCut, Provisional, Trace, TraceId};
pub use crate::view::{ResponseView, readable_body, whole_body};
pub use crate::watch::Watch;
