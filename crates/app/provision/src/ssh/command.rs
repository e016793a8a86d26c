//! The command line of `ssh`.

use std::path::Path;
use std::process::Command;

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
    // This hides banners, and shows errors even if the user has turned them off.
    "LogLevel=ERROR",
    // If this process is killed while the network is down, `ssh` must end without our help.
    "ConnectTimeout=15",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=4",
];

/// Returns the command that starts a shell on a host.
pub(super) fn remote_shell(host: &Host, config: Option<&Path>) -> Command {
    let mut command = Command::new("ssh");
    // The second `ssh` that `ProxyJump` starts does not inherit `BatchMode`. It has no terminal,
    // and this keeps it from opening a window instead.
    command.env("SSH_ASKPASS_REQUIRE", "never");

    if let Some(config) = config {
        command.arg("-F").arg(config);
    }
    for option in OPTIONS {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_follows_the_end_of_the_options() {
        let host = "ssh://ann@[::1]:2222".parse().unwrap();

        let command = remote_shell(&host, Some(Path::new("config")));

        let words: Vec<&str> = command.get_args().map(|word| word.to_str().unwrap()).collect();
        assert!(words.starts_with(&["-F", "config"]));
        assert!(words.ends_with(&["-l", "ann", "-p", "2222", "--", "::1", "exec /bin/sh -s"]));
    }
}
