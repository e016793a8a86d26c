//! Shared by the commands that start nodes or create their certificates.

use std::io::Write as _;

use hyperscale_k6_runtime::K6Runtime;
use hyperscale_locust_runtime::PythonRuntime;
use hyperscale_model::Role;
use hyperscale_node::{NodeError, Runtimes};
use hyperscale_yaml_runtime::StepRuntime;

use crate::exit::{Exit, Failure};

const YAML_RUNTIME: StepRuntime = StepRuntime { scripts: Some(&K6Runtime) };

/// The test languages.
pub(crate) const RUNTIMES: Runtimes =
    &[&K6Runtime, &PythonRuntime { is_allowed: true }, &YAML_RUNTIME];
/// The same for a worker without `--allow-python`.
pub(crate) const CONFINED_RUNTIMES: Runtimes =
    &[&K6Runtime, &PythonRuntime { is_allowed: false }, &YAML_RUNTIME];

pub(crate) fn failed(error: &NodeError) -> Failure {
    Failure::caused(exit_of(error), "cannot start the node", error)
}

/// The failure of a node after it has started.
pub(crate) fn stopped(error: &NodeError) -> Failure {
    Failure::caused(exit_of(error), "the node has stopped", error)
}

const fn exit_of(error: &NodeError) -> Exit {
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

/// Prints a line that scripts may wait for.
pub(crate) fn announce(line: &str) {
    drop(writeln!(std::io::stdout(), "{line}"));
}

pub(crate) fn role(name: &str) -> Option<Role> {
    match name {
        "gate" => Some(Role::Gate),
        "manager" => Some(Role::Manager),
        "worker" => Some(Role::Worker),
        _ => None,
    }
}
