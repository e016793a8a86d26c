//! Explains why a session has ended, and what the user can do about it.

use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use super::tunnel::TunnelError;
use crate::System;

/// The exit code with which a shell reports a file that it may not execute.
const CANNOT_EXECUTE: i32 = 126;
/// The exit code for a missing file, which can also be the binary's loader or one of its libraries.
const NOT_FOUND: i32 = 127;

/// `ssh` exits with this code for all of its own errors.
const SSH_FAILED: i32 = 255;

/// Part of the message with which `ssh` reports that a server has accepted none of its keys.
pub(super) const LOGIN_REFUSED: &str = "Permission denied (";

/// Advice for the first of these phrases that occurs in the messages.
const ADVICE: &[(&str, &str)] = &[
    (
        "has changed and you have requested strict checking",
        "the host's key has changed, which can mean that someone intercepts the connection, so \
         ask its administrator before you remove the old key",
    ),
    (
        "Host key verification failed",
        "Hyperscale cannot prompt, so connect once with `ssh`, and check the host's key",
    ),
    (
        LOGIN_REFUSED,
        "Hyperscale cannot prompt, so check the user name, and load your key with `ssh-add`",
    ),
    (
        "Too many authentication failures",
        "your agent has too many keys, so set IdentityFile and IdentitiesOnly for this host",
    ),
    ("cannot store the keys", "free some space, or set TMPDIR on the host to another directory"),
    ("cannot write", "free some space, or set XDG_CACHE_HOME on the host to another directory"),
];

/// Phrases of other failures that would only recur. This list saves time, and need not be complete.
const PERMANENT_FAILURES: &[&str] =
    &["Could not resolve hostname", "connect to host", "Unable to negotiate"];

/// The end of a session, as the client has observed it.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error("cannot run `ssh`: {0}; --on ssh needs the OpenSSH client on the PATH")]
    Spawn(io::Error),
    #[error("the connection was closed")]
    Closed { last_output: String },
    #[error("the connection was closed: {0}")]
    Io(#[from] io::Error),
    #[error("no response for {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("unexpected response `{0}`")]
    Unexpected(String),
    #[error("the host runs {system}, but {mismatch}")]
    OtherSystem { system: System, mismatch: String },
    #[error("the binary uses another protocol")]
    OtherRelease,
    #[error("cannot read the binary: {0}")]
    ReadBinary(io::Error),
    #[error(transparent)]
    Tunnel(#[from] TunnelError),
}

/// A [`SessionError`] with the evidence from the `ssh` process.
#[derive(Debug)]
pub(super) struct SessionFailure {
    pub(super) error: SessionError,
    /// The last lines of standard error, from `ssh` and from the host.
    pub(super) messages: String,
    pub(super) exit_code: Option<i32>,
    /// The host's system, if the login has succeeded.
    pub(super) system: Option<System>,
}

impl SessionFailure {
    /// Whether another login may succeed, because a busy server drops connections at random.
    ///
    /// Each version of `ssh` describes that in other words, and some say nothing about it. So every
    /// failed login counts as transient, unless its cause is known.
    pub(super) fn is_transient(&self) -> bool {
        let has_login_failed = self.system.is_none() && self.exit_code == Some(SSH_FAILED);
        let is_permanent = PERMANENT_FAILURES.iter().any(|phrase| self.messages.contains(phrase));
        has_login_failed && !is_permanent && self.advice().is_none()
    }

    /// Returns a host name that `ssh` could not resolve, if a local file has that name.
    fn file_taken_for_host(&self) -> Option<&str> {
        let (_, rest) = self.messages.split_once("Could not resolve hostname ")?;
        let (name, _) = rest.split_once(": ")?;
        Path::new(name).is_file().then_some(name)
    }

    fn advice(&self) -> Option<String> {
        if let Some(&(_, advice)) = ADVICE.iter().find(|(phrase, _)| self.messages.contains(phrase))
        {
            return Some(advice.to_owned());
        }

        // The shell uses its exit codes for any command, and names the command only in its message.
        let names_binary = self.messages.contains("/hyperscale-");
        let is_not_executable = names_binary && self.exit_code == Some(CANNOT_EXECUTE);

        // The loader and a binary of another release fail before our protocol starts, so only their
        // messages show the cause. These words are a symbol version and the name of our command,
        // which no translation changes. They select the advice, and the message is shown anyway.
        let lacks_library =
            self.messages.contains("GLIBC_") || (names_binary && self.exit_code == Some(NOT_FOUND));
        let is_other_release =
            matches!(self.error, SessionError::OtherRelease) || self.messages.contains("ssh-host");

        let build = self.system.as_ref()?.build_advice();
        if lacks_library {
            Some(format!("the binary needs system libraries that this host lacks, so {build}"))
        } else if is_other_release {
            Some(format!("the binary is from another release, so {build}"))
        } else if is_not_executable {
            let advice = "if the cache is mounted with `noexec`, set XDG_CACHE_HOME on the host to \
                          another directory";
            Some(advice.to_owned())
        } else {
            None
        }
    }

    fn write_advice(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.advice().map_or(Ok(()), |advice| write!(f, "; {advice}"))
    }
}

impl fmt::Display for SessionFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.error {
            // A closed connection is only the symptom of what the messages say.
            SessionError::Closed { .. }
            | SessionError::Io(_)
            | SessionError::Tunnel(TunnelError::Closed(_))
                if !self.messages.is_empty() =>
            {
                f.write_str(&self.messages)?;
                if let Some(file) = self.file_taken_for_host() {
                    return write!(f, "; to read the hosts from that file, pass --hosts @{file}");
                }
                self.write_advice(f)
            }

            SessionError::OtherRelease => {
                write!(f, "{}", self.error)?;
                self.write_advice(f)
            }
            SessionError::Closed { last_output } if !last_output.is_empty() => {
                write!(f, "{} after this output: {last_output}", self.error)
            }

            // `ssh` has 255 for its own errors, so these codes come from a program on the host.
            SessionError::Closed { .. } if let Some(code @ 0..CANNOT_EXECUTE) = self.exit_code => {
                write!(
                    f,
                    "the binary or the login shell exited with code {code} before a worker \
                     started; check that --binary, if you set it, is a Hyperscale executable"
                )
            }
            // `ssh` also exits with its own code if a signal has ended the program on the host.
            SessionError::Closed { .. } if self.system.is_some() => {
                write!(
                    f,
                    "the connection was lost after the login, or the binary crashed; if you set \
                     --binary, check that the file is complete"
                )
            }
            SessionError::Timeout(_) if !self.messages.is_empty() => {
                write!(f, "{} after this message: {}", self.error, self.messages)
            }
            error => write!(f, "{error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn closed(exit_code: i32, messages: &str) -> SessionFailure {
        SessionFailure {
            error: SessionError::Closed { last_output: "Log in as ubuntu".to_owned() },
            messages: messages.to_owned(),
            exit_code: Some(exit_code),
            system: Some(System::new("linux", "arm64")),
        }
    }

    fn failed_login(messages: &str) -> SessionFailure {
        SessionFailure { system: None, ..closed(SSH_FAILED, messages) }
    }

    #[test]
    fn messages_are_followed_by_advice() {
        for (exit_code, messages, advice) in [
            (255, "ann@a: Permission denied (publickey)", "ssh-add"),
            (
                255,
                "Host key for a has changed and you have requested strict checking; Host key \
                 verification failed",
                "someone intercepts",
            ),
            (126, "sh: exec: /c/hyperscale-12: Permission denied", "noexec"),
            (127, "sh: exec: /c/hyperscale-12: not found", "`packaging/build linux aarch64`"),
            (1, "libc.so.6: version `GLIBC_2.34' not found", "`packaging/build linux aarch64`"),
            (1, "No space left on device; cannot write the binary to /c", "XDG_CACHE_HOME"),
            (2, "unrecognized subcommand 'ssh-host'", "`packaging/build linux aarch64`"),
            (142, "", "Log in as ubuntu"),
        ] {
            let text = closed(exit_code, messages).to_string();

            assert!(text.starts_with(messages) && text.contains(advice), "{text}");
        }
    }

    #[test]
    fn a_dropped_login_is_retried_whatever_ssh_says_about_it() {
        for messages in [
            "kex_exchange_identification: Connection closed by remote host",
            "Connection closed by UNKNOWN port 65535",
            "",
        ] {
            assert!(failed_login(messages).is_transient(), "{messages}");
        }
    }

    #[test]
    fn a_failure_with_a_known_cause_or_after_the_login_is_not_retried() {
        let refused = "ann@jump: Permission denied (publickey); Connection closed by UNKNOWN";
        let unreachable = "ssh: connect to host a port 22: No route to host";

        assert!(!failed_login(refused).is_transient());
        assert!(!failed_login(unreachable).is_transient());
        assert!(!closed(SSH_FAILED, "").is_transient());
    }

    #[test]
    fn an_unknown_host_that_names_a_file_gets_a_hint() {
        let describe = |name: &str| {
            closed(255, &format!("ssh: Could not resolve hostname {name}: not known")).to_string()
        };
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();

        assert!(describe(path).ends_with(&format!("--hosts @{path}")));
        assert!(!describe("alpha").contains("--hosts"));
    }

    #[test]
    fn a_binary_that_exits_without_a_message_is_named_as_the_cause() {
        let failure = |exit_code| SessionFailure {
            error: SessionError::Closed { last_output: String::new() },
            ..closed(exit_code, "")
        };

        assert!(failure(0).to_string().contains("--binary"));
        assert!(failure(255).to_string().contains("or the binary crashed"));
        assert!(!SessionFailure { system: None, ..failure(255) }.to_string().contains("binary"));
    }
}
