//! The command line of `ssh`.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use super::hosts::Host;

/// The login shell interprets this, so it has no syntax on which shells differ. The actual script
/// arrives on standard input.
const REMOTE_COMMAND: &str = "exec /bin/sh -s";

/// These take precedence over the user's configuration. None of them affects host key checks.
const OPTIONS: &[&str] = &[
    // Prompts of several hosts would be mixed up, and a reconnection has no user to respond.
    "BatchMode=yes",
    // Settings for interactive logins would damage the byte stream, or collide between hosts.
    "RequestTTY=no",
    "RemoteCommand=none",
    "PermitLocalCommand=no",
    "ClearAllForwardings=yes",
    // A test's code has no need for the user's keys or display.
    "ForwardAgent=no",
    "ForwardX11=no",
    // An existing master connection is still used. A new one could outlive this process.
    "ControlMaster=no",
    // With this setting on, `ssh` would discard the messages of a jump host.
    "ControlPersist=no",
    // `ssh` logs many of its fatal errors at this level, such as a failed key exchange.
    "LogLevel=INFO",
    // If this process is killed while the network is down, `ssh` must end without our help.
    "ConnectTimeout=15",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=4",
];

/// Like [`OPTIONS`], for options that an older `ssh` would refuse.
const NEWER_OPTIONS: &[&str] = &[
    // Settings for tunnels would leave the session without a shell, or without its input.
    "SessionType=default",
    "StdinNull=no",
    "ForkAfterAuthentication=no",
    // This warning would precede the reason of each failure.
    "WarnWeakCrypto=no",
];

/// The `ssh` on the `PATH`, with the settings of a run.
pub(super) struct SshClient {
    config: Option<PathBuf>,
    options: Vec<&'static str>,
}

impl SshClient {
    /// Asks `ssh` which options it knows. It connects to no host.
    pub(super) fn detect(config: Option<PathBuf>) -> Self {
        let mut command = Command::new("ssh");
        command.args(["-G", "-F", "/dev/null", "localhost"]).stdin(Stdio::null());
        // If `ssh` does not run, each session reports why.
        let defaults = command.output().map(|output| output.stdout).unwrap_or_default();
        Self::with_defaults(config, &String::from_utf8_lossy(&defaults))
    }

    /// `defaults` is the output of `ssh -G`, which has a line for each option.
    fn with_defaults(config: Option<PathBuf>, defaults: &str) -> Self {
        let known: Vec<&str> = defaults.lines().filter_map(|line| line.split(' ').next()).collect();

        let mut options = OPTIONS.to_vec();
        for option in NEWER_OPTIONS {
            let name = option.split('=').next().unwrap_or_default();
            if known.iter().any(|known| known.eq_ignore_ascii_case(name)) {
                options.push(option);
            }
        }
        Self { config, options }
    }

    /// Returns the command that starts a shell on a host.
    pub(super) fn remote_shell(&self, host: &Host) -> Command {
        let mut command = Command::new("ssh");
        // The second `ssh` that `ProxyJump` starts does not inherit `BatchMode`. It has no terminal,
        // and this keeps it from opening a window instead.
        command.env("SSH_ASKPASS_REQUIRE", "never");

        if let Some(config) = &self.config {
            command.arg("-F").arg(config);
        }
        for option in &self.options {
            command.arg("-o").arg(option);
        }
        if let Some(user) = &host.user {
            command.arg("-l").arg(user);
        }
        if let Some(port) = host.port {
            command.arg("-p").arg(port.to_string());
        }

        command.arg("--").arg(&host.name).arg(REMOTE_COMMAND);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_follows_the_end_of_the_options() {
        let host = "ssh://ann@[::1]:2222".parse().unwrap();

        let command = SshClient::with_defaults(Some("config".into()), "").remote_shell(&host);

        let words: Vec<&str> = command.get_args().map(|word| word.to_str().unwrap()).collect();
        assert!(words.starts_with(&["-F", "config"]));
        assert!(words.ends_with(&["-l", "ann", "-p", "2222", "--", "::1", "exec /bin/sh -s"]));
    }

    #[test]
    fn a_client_gets_only_the_newer_options_that_it_knows() {
        let client = SshClient::with_defaults(None, "port 22\nstdinnull no\n");

        assert_eq!(client.options, [OPTIONS, &["StdinNull=no"]].concat());
    }
}
