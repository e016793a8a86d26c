//! Exit codes and command failures. The codes match k6's where the cause is the same.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::Path;
use std::process::ExitCode;

use hyperscale_locust::LoadError;
use hyperscale_node::NodeError;
use hyperscale_system::files::ClaimError;

/// The exit codes as the help shows them; `docs/reference/exit-codes.md` says more.
pub const EXIT_CODES: &str = "Exit codes:
    0  success
   99  a threshold failed, no request succeeded, or something got worse (--baseline)
  100  setup() of a script took too long
  101  teardown() of a script took too long
  102  the job exceeded its deadline
  103  `hyperscale k6`: the REST API stopped the test
  104  the test, a flag or a setting is invalid
  105  the job was cancelled, or watching it was interrupted
  106  cannot listen on an address
  107  a script failed to load, or its setup() or teardown() threw
  108  the test stopped itself
  110  a script marked the test as failed
  111  the job failed
  112  the gate is unreachable or refused the request, or a join token was refused
  113  cannot read or write a file
  114  the target does not respond
  115  inconclusive: the test did not take place as written, or could not be compared
  116  the nodes of --on could not start
  120  internal error: please report it
  255  `hyperscale k6`: invalid usage, or the script cannot be read";

/// The exit code of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Passed,
    /// A threshold failed.
    ThresholdFailed,
    /// `setup()` of a script took too long.
    SetupTimedOut,
    /// `teardown()` of a script took too long.
    TeardownTimedOut,
    /// The job exceeded its deadline.
    TimedOut,
    /// k6's REST API stopped the test.
    StoppedByApi,
    /// The test or a setting is invalid.
    Invalid,
    /// The job was cancelled, or watching it was interrupted.
    Interrupted,
    /// Cannot listen on an address.
    ApiFailed,
    /// The script failed to load, or its `setup()` or `teardown()` threw.
    ScriptFailed,
    /// The test stopped itself.
    Aborted,
    /// The script marked the test as failed.
    MarkedFailed,
    /// The job failed.
    Failed,
    /// The gate is unreachable or refused the request, or a worker cannot join with its token.
    Refused,
    /// Cannot read or write a file or directory.
    Io,
    /// The target does not respond.
    NoResponse,
    /// No threshold failed, but the test did not take place as written.
    Inconclusive,
    /// The platform could not start the nodes.
    NoNodes,
    /// Internal error.
    Internal,
    /// What k6 has no other code for: invalid usage, or a script that cannot be read.
    Usage,
    /// The exit code of Locust's own process, which is not 0.
    Locust(u8),
}

impl Exit {
    /// The number with which the process exits.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Passed => 0,
            Self::ThresholdFailed => 99,
            Self::SetupTimedOut => 100,
            Self::TeardownTimedOut => 101,
            Self::TimedOut => 102,
            Self::StoppedByApi => 103,
            Self::Invalid => 104,
            Self::Interrupted => 105,
            Self::ApiFailed => 106,
            Self::ScriptFailed => 107,
            Self::Aborted => 108,
            Self::MarkedFailed => 110,
            Self::Failed => 111,
            Self::Refused => 112,
            Self::Io => 113,
            Self::NoResponse => 114,
            Self::Inconclusive => 115,
            Self::NoNodes => 116,
            Self::Internal => 120,
            Self::Usage => 255,
            Self::Locust(code) => code,
        }
    }

    /// Returns the exit code for `hyperscale locust`, which is Locust's own if it has one for the
    /// cause.
    pub const fn code_in_locust(self) -> u8 {
        match self {
            Self::Invalid => 2,
            Self::ScriptFailed => 1,
            other => other.code(),
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// An error that ends a command: the final message for the user, and the exit code.
#[derive(Debug)]
pub struct Failure {
    exit: Exit,
    message: String,
}

impl Failure {
    /// A failure with this exit code and message.
    pub fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into() }
    }

    /// Appends the chain of causes, except for those that the message already ends with.
    pub fn caused(exit: Exit, what: &str, error: &dyn Error) -> Self {
        let mut message = what.to_owned();
        let mut cause = Some(error);
        while let Some(error) = cause {
            let text = error.to_string();
            if !message.ends_with(&text) {
                message.push_str(": ");
                message.push_str(&text);
            }
            cause = error.source();
        }
        Self { exit, message }
    }

    /// The test, a flag, or a setting is invalid.
    pub fn invalid(reason: impl Display) -> Self {
        Self::new(Exit::Invalid, reason.to_string())
    }

    /// A file cannot be read.
    #[must_use]
    pub fn cannot_read(path: &Path, error: &io::Error) -> Self {
        Self::caused(Exit::Io, &format!("cannot read {}", path.display()), error)
    }

    /// A file cannot be written.
    #[must_use]
    pub fn cannot_write(path: &Path, error: &io::Error) -> Self {
        Self::caused(Exit::Io, &format!("cannot write {}", path.display()), error)
    }

    /// Hyperscale has a bug.
    pub fn internal(what: &str, error: &dyn Error) -> Self {
        Self::caused(Exit::Internal, what, error)
    }

    /// The exit code.
    #[must_use]
    pub const fn exit(&self) -> Exit {
        self.exit
    }

    /// The message for the user.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<ClaimError> for Failure {
    fn from(error: ClaimError) -> Self {
        Self::invalid(error)
    }
}

impl From<LoadError> for Failure {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Code(_) | LoadError::Crashed { .. } => {
                Self::new(Exit::ScriptFailed, error.to_string())
            }
            LoadError::Refused(_)
            | LoadError::Ended(_)
            | LoadError::Spawn(_)
            | LoadError::Io(_) => Self::invalid(error),
        }
    }
}

impl From<hyperscale_provision::Error> for Failure {
    fn from(error: hyperscale_provision::Error) -> Self {
        use hyperscale_provision::Error;
        let exit = match error {
            Error::Invalid(_) => Exit::Invalid,
            Error::Platform(_) | Error::Missing(_) => Exit::NoNodes,
            Error::Keys(_) => Exit::Io,
        };
        Self::new(exit, error.to_string())
    }
}

/// Converts an error that has kept a node from starting.
#[must_use]
pub fn start_failure(error: &NodeError) -> Failure {
    Failure::caused(exit_of_node(error), "cannot start the node", error)
}

/// The exit code for an error of a node.
#[must_use]
pub const fn exit_of_node(error: &NodeError) -> Exit {
    match error {
        NodeError::Config(_) => Exit::Invalid,
        NodeError::Listen { .. } => Exit::ApiFailed,
        NodeError::Disk { .. }
        | NodeError::LedgerLost { .. }
        | NodeError::Ledger(_)
        | NodeError::LedgerFailed(_)
        | NodeError::History(_)
        | NodeError::Outdated { .. }
        | NodeError::Cloned { .. }
        | NodeError::Newer { .. }
        | NodeError::Unreadable { .. }
        | NodeError::Io { .. } => Exit::Io,
        _ => Exit::Internal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_is_documented_in_the_page_and_in_the_help() {
        let all = [
            Exit::Passed,
            Exit::ThresholdFailed,
            Exit::SetupTimedOut,
            Exit::TeardownTimedOut,
            Exit::TimedOut,
            Exit::Invalid,
            Exit::Interrupted,
            Exit::ApiFailed,
            Exit::ScriptFailed,
            Exit::Aborted,
            Exit::MarkedFailed,
            Exit::Failed,
            Exit::Refused,
            Exit::Io,
            Exit::NoResponse,
            Exit::Inconclusive,
            Exit::NoNodes,
            Exit::Internal,
            Exit::Usage,
        ];
        let page = include_str!("../../../../docs/reference/exit-codes.md");

        for exit in all {
            let code = exit.code();
            assert!(
                page.contains(&format!("| {code} |")),
                "docs/reference/exit-codes.md lacks {code}"
            );
            let help = EXIT_CODES;
            let mut words = help.split(|c: char| !c.is_ascii_digit());
            assert!(words.any(|word| word == code.to_string()), "the help lacks {code}");
        }
    }
}
