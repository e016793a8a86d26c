//! Exit codes and command failures. The codes match k6's where the cause is the same.

use std::error::Error;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use hyperscale_results::plain;

use crate::console::k6_log::{K6Log, Level};

/// The exit codes as the help shows them; `docs/reference/exit-codes.md` says more.
pub(crate) const EXIT_CODES: &str = "Exit codes:
    0  success
   99  a threshold failed, no request succeeded, or something got worse (--baseline)
  100  setup() of a script took too long
  101  teardown() of a script took too long
  102  the job exceeded its deadline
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
pub(crate) enum Exit {
    /// Success.
    Passed = 0,
    /// A threshold failed.
    ThresholdFailed = 99,
    /// `setup()` of a script took too long.
    SetupTimedOut = 100,
    /// `teardown()` of a script took too long.
    TeardownTimedOut = 101,
    /// The job exceeded its deadline.
    TimedOut = 102,
    /// The test or a setting is invalid.
    Invalid = 104,
    /// The job was cancelled, or watching it was interrupted.
    Interrupted = 105,
    /// Cannot listen on an address.
    ApiFailed = 106,
    /// The script failed to load, or its `setup()` or `teardown()` threw.
    ScriptFailed = 107,
    /// The test stopped itself.
    Aborted = 108,
    /// The script marked the test as failed.
    MarkedFailed = 110,
    /// The job failed.
    Failed = 111,
    /// The gate is unreachable or refused the request, or a worker cannot join with its token.
    Refused = 112,
    /// Cannot read or write a file or directory.
    Io = 113,
    /// The target does not respond.
    NoResponse = 114,
    /// No threshold failed, but the test did not take place as written.
    Inconclusive = 115,
    /// The platform could not start the nodes.
    NoNodes = 116,
    /// Internal error.
    Internal = 120,
    /// What k6 has no other code for: invalid usage, or a script that cannot be read.
    Usage = 255,
}

impl Exit {
    /// Returns the exit code for `hyperscale locust`, which is Locust's own if it has one for the
    /// cause.
    pub(crate) const fn code_in_locust(self) -> u8 {
        match self {
            Self::Invalid => 2,
            Self::ScriptFailed => 1,
            other => other as u8,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// An error that ends a command: the final message for the user, and the exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into() }
    }

    /// Appends the chain of causes, except for those that the message already ends with.
    pub(crate) fn caused(exit: Exit, what: &str, error: &dyn Error) -> Self {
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
    pub(crate) fn invalid(reason: impl Display) -> Self {
        Self::new(Exit::Invalid, reason.to_string())
    }

    pub(crate) fn cannot_read(path: &Path, error: &io::Error) -> Self {
        Self::caused(Exit::Io, &format!("cannot read {}", path.display()), error)
    }

    pub(crate) fn cannot_write(path: &Path, error: &io::Error) -> Self {
        Self::caused(Exit::Io, &format!("cannot write {}", path.display()), error)
    }

    pub(crate) fn internal(what: &str, error: &dyn Error) -> Self {
        Self::caused(Exit::Internal, what, error)
    }

    pub(crate) const fn exit(&self) -> Exit {
        self.exit
    }

    #[cfg(test)]
    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Prints the failure and returns its exit code, for a command that must still clean up.
    pub(crate) fn report(&self) -> Exit {
        match K6Log::started() {
            Some(log) => log.write(Level::Error, &self.message, &[]),
            // If standard error is closed, only the exit code is left.
            None => drop(writeln!(io::stderr(), "hyperscale: {}", for_terminal(&self.message))),
        }
        self.exit
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

/// Removes control characters other than line breaks, so that untrusted text cannot inject terminal
/// escapes.
pub(crate) fn for_terminal(text: &str) -> String {
    text.split('\n').map(plain).collect::<Vec<_>>().join("\n")
}

/// Prints the failure and returns its exit code.
pub(crate) fn report(failure: &Failure) -> ExitCode {
    failure.report().into()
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
        let page = include_str!("../../../docs/reference/exit-codes.md");

        for exit in all {
            let code = exit as u8;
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
