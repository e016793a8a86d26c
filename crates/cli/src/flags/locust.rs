//! Flags for locustfiles.

const HEADING: &str = "Locustfiles";

/// Flags for locustfiles. Those of Locust follow `--`.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct LocustfileArgs {
    /// Base URL [default: the `host` of each user class]
    #[arg(long, help_heading = HEADING, value_name = "URL")]
    pub(crate) host: Option<String>,
    /// Users started per second [default: all at once]
    #[arg(long, help_heading = HEADING, value_name = "N")]
    pub(crate) spawn_rate: Option<String>,
    /// The words after `--`.
    #[arg(long, hide = true)]
    pub(crate) for_locust: Vec<String>,
}

/// What a command does with a locustfile.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum LocustfileMode {
    /// The command runs the test, and stays to its end.
    #[default]
    Attended,
    /// The command submits the test, and exits.
    Detached,
    /// The command runs each task once.
    Debug,
    /// The command sets the rate itself.
    Search,
    /// The command only describes the test.
    Plan,
}
