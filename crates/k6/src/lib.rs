//! k6 scripts: from files to a plan, and from results to what k6 shows.
//!
//! A script becomes an ordinary plan: its scenarios are workflows, `setup()` is one that runs once
//! before them and publishes what it returns, and the thresholds are thresholds. Its code and the files
//! that it opens travel as blobs, so that workers need neither files nor a network for it.

mod archive;
mod bundle;
mod describe;
mod files;
mod form;
mod inspect;
mod load;
mod options;
mod outside;
mod read;
mod requirements;
mod secrets;
mod segment;
mod settings;
mod summary;
mod table;
mod threshold;

pub use archive::K6_VERSION;
pub use files::Files;
pub use form::{Form, stages};
pub use hyperscale_script::{HttpAnswer, HttpOptions, HttpRequest};
pub use inspect::Outside;
pub use options::{HttpDebug, Script, code, compile, variables};
pub use outside::{fetch, send};
pub use read::{CompileError, Loaded};
pub use settings::{Dialect, Notice, Settings, SettingsError, Values};
pub use summary::{Shown, SummaryOptions, export, handle_summary, text_summary};
pub use table::{Effect, SETTINGS, Scope, Setting};
