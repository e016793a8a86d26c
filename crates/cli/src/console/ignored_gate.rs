//! Warns a user who has configured a gate that a command sends its load from somewhere else.

use crate::console::print::say;

pub(crate) const GATE_VARIABLE: &str = "HYPERSCALE_GATE";

/// The reason why a test does not run on the configured cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IgnoredBy {
    Run,
    K6Run,
    /// The flag `--on`, of a command that otherwise uses the gate.
    Platform,
}

impl IgnoredBy {
    /// Returns the warning. `setting` says where the gate is configured.
    pub(crate) fn warning(self, setting: &str) -> String {
        let (subject, advice) = match self {
            Self::Run => ("`hyperscale run`", "use `hyperscale submit --watch` instead"),
            Self::K6Run => ("`hyperscale k6 run`", "use --gate \"$HYPERSCALE_GATE\""),
            Self::Platform => ("--on", "leave out --on"),
        };
        format!("warning: {subject} ignores {setting}; to run the test on that cluster, {advice}")
    }

    /// Warns if the variable is set. This is for commands that read no configuration file.
    pub(crate) fn warn_of_variable(self) {
        if std::env::var_os(GATE_VARIABLE).is_some_and(|gate| !gate.is_empty()) {
            say(&self.warning(GATE_VARIABLE));
        }
    }
}
