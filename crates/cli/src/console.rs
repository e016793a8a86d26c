//! What the command line prints, apart from results.

pub(crate) mod groups;
pub(crate) mod ignored_gate;
pub(crate) mod iteration_note;
pub(crate) mod job_line;
pub(crate) mod join_command;
pub(crate) mod k6_log;
pub(crate) mod logging;
pub(crate) mod print;
pub(crate) mod progress;
pub(crate) mod run_help;
pub(crate) mod style;
pub(crate) mod summary;
pub(crate) mod upload;
pub(crate) mod usage;
pub(crate) mod web_link;
