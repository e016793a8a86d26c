//! Opens a ledger and reports its problems, for the drivers of gates and managers.

use hyperscale_ledger::{Ledger, LedgerConfig};
use hyperscale_model::{Electorate, NodeId, Time, Unreadable, release_needed};

use crate::error::NodeError;
use crate::random::random;
use crate::storage::directory::Storage;
use crate::telemetry::observe::{Component, Observer};
use crate::timers::LedgerTimers;

/// Opens the ledger of the role with this name.
pub(crate) fn open_ledger(
    storage: &Storage,
    name: &str,
    node: NodeId,
    timers: LedgerTimers,
    now: Time,
) -> Result<Ledger, NodeError> {
    let store = storage.ledger(name)?;
    let mut config = LedgerConfig::new(node);
    config.election = timers.election;
    config.heartbeat = timers.heartbeat;
    config.leader_lease = timers.leader_lease;
    Ok(Ledger::open(config, store, random()?, now)?)
}

/// The error of a role that has halted because it cannot decode an entry or a snapshot.
pub(crate) fn unreadable(ledger: &Ledger, Unreadable { index, error }: Unreadable) -> NodeError {
    let what = index.map_or_else(|| "the snapshot".to_owned(), |index| format!("entry {index}"));
    NodeError::Unreadable {
        what,
        error,
        needed: release_needed(ledger.written_by(index).as_deref()),
    }
}

pub(crate) fn log_dropped(observer: &Observer, component: Component, from: NodeId, error: &str) {
    if let Some(held_back) = observer.record_error(component, "unreadable ledger message", from) {
        tracing::error!(%from, error, held_back, "unreadable ledger message dropped");
    }
}

pub(crate) fn log_voters(electorate: &Electorate) {
    let voters: Vec<String> = electorate.voters.iter().map(NodeId::to_string).collect();
    let needed = hyperscale_ledger::quorum(voters.len());
    tracing::info!(voters = voters.join(" "), needed, "ledger voters changed");
}
