//! k6 compatibility: compiles scripts into plans, and renders results as k6 does.
//!
//! A script becomes an ordinary plan. Each scenario is a workflow, and `setup()` is one that runs
//! once before them and publishes its return value. The code and the files that it opens are sent
//! as blobs, so workers need no file or network access to load it.

mod adjustments;
mod archive;
mod attachments;
mod bundle;
mod capabilities;
mod compile;
mod describe;
mod duration;
mod environment;
mod features;
mod file_limits;
mod files;
mod form;
mod inspect;
mod loaded;
mod machine_readable;
mod policies;
mod requirements;
mod scenario;
mod secrets;
mod segment;
mod segment_bounds;
mod selection;
mod settings;
mod standalone_http;
mod summary;
mod table;
mod threshold;

pub use crate::attachments::bundled_files;
pub use crate::secrets::is_secret;
pub use adjustments::{AdjustError, leave_out_thresholds};
pub use archive::K6_VERSION;
pub use capabilities::supported_capabilities;
pub use compile::{HttpDebug, Script, code, compile, variables};
pub use files::Files;
pub use form::{Form, stages};
pub use hyperscale_script::{Dialect, HttpOptions, HttpRequest, HttpResponse, Level};
pub use inspect::ScriptIo;
pub use loaded::{CompileError, Loaded};
pub use settings::{Notice, Settings, SettingsError};
pub use standalone_http::{fetch, send};
pub use summary::{ScriptFailures, SummaryOptions, export, handle_summary, text_summary};
pub use table::{Effect, SETTINGS, Scope, Setting, Values};
