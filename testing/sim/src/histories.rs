//! Replication of the gates' job histories, and the check that every gate gives the same response.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_model::{JobId, NodeId, Role};

use crate::disk::Results;
use crate::event::Event;
use crate::host::Stimulus;
use crate::invariant::{CheckResult, violation};
use crate::mutation::Mutation;
use crate::world::World;

/// Probability of a history request in each client step.
const READS: f64 = 0.1;

#[derive(Debug, Default)]
pub(crate) struct Histories {
    /// The jobs whose result any gate has ever stored.
    pub(crate) stored: BTreeSet<JobId>,
    /// The jobs that were stored when each open request was sent.
    readers: BTreeMap<RequestId, BTreeSet<JobId>>,
}

impl World {
    pub(crate) fn holds_result(&self, gate: NodeId, job: JobId) -> bool {
        self.hosts.get(&gate).is_some_and(|host| host.disk.content().results.contains_key(&job))
    }

    /// Starts to copy the history of `from` to `gate`.
    /// Most fetches are quick; a long history takes its time.
    pub(crate) fn begin_fetch(&mut self, gate: NodeId, from: NodeId) {
        let Some(host) = self.hosts.get(&gate) else { return };
        let boot = host.boot;
        let longest = if self.changes.random.chance(0.3) { 15_000 } else { 200 };
        let takes = Duration::from_millis(1 + self.changes.random.below(longest));

        // The response does not include results that the source stores in the meantime.
        let source = self.hosts.get(&from).map(|host| host.disk.content().results.clone());
        let results = source.unwrap_or_default();
        self.schedule(takes, Event::Fetched { gate, boot, from, results });
    }

    /// Completes a fetch, which succeeds only if the two gates are still connected.
    pub(crate) fn end_fetch(&mut self, gate: NodeId, boot: u64, from: NodeId, results: Results) {
        let Some(host) = self.hosts.get(&gate).filter(|host| host.boot == boot && host.is_up())
        else {
            return;
        };

        let is_cut = self.network.is_cut(gate, from) || self.network.is_cut(from, gate);
        let is_done = !is_cut && host.connections.contains_key(&from);
        if is_done && !host.has(Mutation::FetchNothing) {
            host.disk.content_mut().results.extend(results);
        }
        self.stimulate(gate, Stimulus::HistoryFetched { is_done });
    }

    /// Now and then, requests the history from a random gate.
    pub(crate) fn read_history(&mut self) {
        // Each read adds a ledger entry, and all entries must be replicated when states are
        // compared.
        let is_at_rest = self.is_calm && self.is_quiet();
        if self.changes.random.chance(READS)
            && !is_at_rest
            && let Some(id) = self.ask_any_gate(Request::History)
        {
            self.histories.readers.insert(id, self.histories.stored.clone());
        }
    }

    /// A gate that responds from its own history must have every result that any gate had when the
    /// request was sent.
    pub(crate) fn check_read(&mut self, gate: NodeId, id: RequestId, reply: &Reply) {
        if let Some(stored) = self.histories.readers.remove(&id)
            && matches!(reply, Reply::HistoryAt(None))
            && let Some(job) = stored.iter().find(|job| !self.holds_result(gate, **job))
        {
            self.fail(violation!(
                CompleteHistory,
                "{gate} responds from a history that lacks {job}"
            ));
        }
    }

    pub(crate) fn check_histories_equal(&self) -> CheckResult {
        for gate in self.peers_at(Role::Gate, None) {
            if let Some(job) =
                self.histories.stored.iter().find(|job| !self.holds_result(gate, **job))
            {
                return Err(violation!(CompleteHistory, "{gate} never gets the result of {job}"));
            }
        }
        Ok(())
    }
}
