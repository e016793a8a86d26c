//! The commands with which machines and clients join, in a form that a user can paste into a shell.

use std::collections::BTreeSet;

use hyperscale_model::{Role, WallTime};
use hyperscale_node::Clock;
use hyperscale_system::shell::quote;

pub(crate) fn join_command(roles: &BTreeSet<Role>, addresses: &str, token: &str) -> String {
    let names = Role::list(roles);
    let command = if roles.len() == 1 { names } else { format!("serve --roles {names}") };
    let data_dir = if roles.iter().eq([&Role::Worker]) { "" } else { " --data-dir data" };
    format!("hyperscale {command} --join {} --join-token {token}{data_dir}", quote(addresses))
}

pub(crate) fn connect_command(addresses: &str, token: &str) -> String {
    format!("hyperscale cluster connect {} --api-token {token}", quote(addresses))
}

/// The current time, from which a new token's lifetime counts.
pub(crate) fn wall_time() -> WallTime {
    Clock::start().wall_at_zero()
}
