//! The command with which a worker joins, as `serve --init` and `cert token create` print it.

use hyperscale_certs::join::JoinToken;
use hyperscale_model::WallTime;
use hyperscale_node::Clock;

/// A command that a user can paste into a shell.
pub(crate) fn join_command(address: &str, token: &JoinToken) -> String {
    // A shell would take the brackets of an IPv6 address for a pattern.
    let quote = if address.contains('[') { "'" } else { "" };
    format!("hyperscale worker --join {quote}{address}{quote} --join-token {}", token.reveal())
}

/// The current time, from which a new token's lifetime counts.
pub(crate) fn wall_time() -> WallTime {
    Clock::start().wall_at_zero()
}
