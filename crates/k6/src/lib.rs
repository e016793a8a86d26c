//! k6 scripts: from files to a plan, and from results to what k6 shows.
//!
//! A script becomes an ordinary plan: its scenarios are workflows, `setup()` is one that runs once
//! before them and publishes what it returns, and the thresholds are thresholds. Its code and the files
//! that it opens travel as blobs, so that workers need neither files nor a network for it.

mod bundle;
mod inspect;
mod load;
mod options;
mod outside;
mod settings;
mod summary;
mod threshold;

pub use hyperscale_script::{HttpAnswer, HttpOptions, HttpRequest};
pub use inspect::Outside;
pub use options::{CompileError, Script, ScriptOptions, code, compile};
pub use outside::{fetch, send};
pub use settings::{IGNORED_VARIABLES, dns, options_of_variables, secrets, stages};
pub use summary::{Shown, SummaryOptions, export, handle_summary, text_summary};
