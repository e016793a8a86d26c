//! k6 compatibility: compiles scripts into plans, and renders results as k6 does.
//!
//! A script becomes an ordinary plan. Each scenario is a workflow, and `setup()` is one that runs
//! once before them and publishes its return value. The code and the files that it opens are sent
//! as blobs, so workers need no file or network access to load it.
//!
//! A script passes through these types:
//!
//! 1. [`Settings`] collects the flags, the `K6_*` variables and the configuration file. The table
//!    [`SETTINGS`] says what Hyperscale does with each of them.
//! 2. [`Loaded`] bundles the script with its imports, and runs its init code once to learn its
//!    options, its metrics and the files that it opens.
//! 3. [`compile()`] makes the plan, and a [`Script`] that stays on the client.
//! 4. After the test, [`text_summary`], [`export`] and [`handle_summary`] present the result.
//!
//! The [`Dialect`] of a script decides whether it behaves exactly as in k6, or has Hyperscale's
//! more lenient defaults. This crate sends no load: `hyperscale-k6-runtime` does that on the
//! workers.

mod adjustments;
mod archive;
mod attachments;
mod bundle;
mod capabilities;
mod compile;
mod computed_imports;
mod describe;
mod duration;
mod environment;
mod error;
mod features;
mod file_limits;
mod file_url;
mod files;
mod form;
mod inspect;
mod loaded;
mod machine_readable;
mod nested_options;
#[cfg(test)]
mod path_tests;
mod policies;
mod remote_control;
mod requirements;
mod scenario;
mod script;
mod script_step;
mod secrets;
mod segment;
mod segment_bounds;
mod selection;
mod settings;
mod standalone_http;
mod summary;
mod table;
mod threshold;

pub use adjustments::{AdjustError, leave_out_thresholds};
pub use archive::K6_VERSION;
pub use attachments::bundled_files;
pub use bundle::variable_names;
pub use compile::{LifecycleCall, compile};
pub use error::CompileError;
pub use files::{DuplicatePath, Files};
pub use form::{Form, FormError, parse_stages};
pub use hyperscale_script::{Dialect, HttpOptions, HttpRequest, HttpResponse, Level};
pub use inspect::ScriptIo;
pub use loaded::Loaded;
pub use remote_control::{Executor, RemoteControl};
pub use script::{HttpDebug, Script};
pub use script_step::compile_step_script;
pub use settings::{Notice, Settings, SettingsError};
pub use standalone_http::{FetchError, fetch, send};
pub use summary::{
    ObservedMetrics, ScriptFailures, SummaryError, SummaryOptions, export, handle_summary,
    text_summary,
};
pub use table::{Effect, SETTINGS, Scope, Setting, Values};
