//! Checks of the ledgers: all nodes see the same entries, each fencing token has one leader, and
//! the gates keep what they have committed about a job.
//!
//! A manager's *barrier* is the entry that starts its leadership. The index of that entry is part
//! of its fencing token. A leader is *confirmed* while a majority has recently acknowledged it.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_gate::read_entry;
use hyperscale_gate::state::{Job, JobEnd};
use hyperscale_manager::state::index_of;
use hyperscale_model::{Fence, JobId, NodeId, Role, Time};
use hyperscale_results::JobResult;
use hyperscale_wire::decode_value;

use super::{JobTruth, Oracle, WorldView};
use crate::host::{Host, Hosts, Node, is_barrier};
use crate::invariant::{CheckResult, InvariantError, violation};

/// Time for which a leader keeps its authority after its last contact with a quorum, with drift.
const LEADER_LEASE: Duration = Duration::from_millis(2_002);

/// The manager that was first seen leading under some fencing token.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leader {
    node: NodeId,
    boot: u64,
    since: Time,
}

impl Oracle {
    /// Records an entry that a node reports as committed; all nodes must report the same one.
    /// Each new entry of the gates is applied to the oracle's own copy of their state.
    pub(crate) fn on_logged(
        &mut self,
        world: WorldView<'_>,
        host: &Host,
        index: u64,
        entry: Vec<u8>,
    ) -> CheckResult {
        // Each datacenter has a ledger, and `dc_index` is `None` for that of the gates.
        let log = self.logs.entry(host.dc_index).or_default();
        let known = log.entry(index).or_insert_with(|| entry.clone());
        if *known != entry {
            let node = host.id;
            return Err(violation!(
                Consensus,
                "entry {index} differs between {node} and other nodes"
            ));
        }
        if host.role != Role::Gate || index <= self.last_entry {
            return Ok(());
        }

        self.last_entry = index;
        let entry =
            read_entry(&entry).map_err(|error| violation!(Unnumbered, "entry {index}: {error}"))?;
        self.gates.apply(index, &entry);
        if let Some(Node::Gate { ledger, .. }) = host.current_or_crashed_node() {
            // `read_result` requires this number of copies of each result. For an even number of
            // voters it is only half, because the previous voters may have stored the result.
            self.majority = ledger.status().voters.len().div_ceil(2);
        }

        // The state is taken out, so that the checks can update the rest of the oracle.
        let gates = std::mem::take(&mut self.gates);
        let checked = gates.jobs.iter().try_for_each(|(&id, job)| self.on_job(world, id, job));
        self.gates = gates;
        checked
    }

    /// Records and checks a job's state after an entry. `self.gates` is empty during this call.
    fn on_job(&mut self, world: WorldView<'_>, id: JobId, job: &Job) -> CheckResult {
        let now = world.now;
        // `truth` is the oracle's own record. Other checks count deadlines from its times.
        let truth = self.jobs.entry(id).or_default();
        if truth.plan.is_none() {
            truth.plan = self.plans.get(&job.name).cloned().map(Rc::new);
            truth.accepted_at = now;
            truth.lost_ledgers.extend(self.lost_ledgers.datacenters());
        }
        if job.started.is_some() {
            truth.started.get_or_insert(now);
        }
        truth.cleanups_assigned_at.resize(job.cleanup_parts().count(), now);
        truth.direction.on_job(now, id, job)?;
        self.check_abandoned_parts(world, id, job)?;

        let truth = self.jobs.entry(id).or_default();
        if job.ended.is_none() && !has_acknowledged_stops(job, truth) {
            return Err(violation!(Durability, "{id} has forgotten a stop that was promised"));
        }

        match (&truth.ended, &job.ended) {
            (Some(known), Some(end)) if known != end => {
                Err(violation!(OneFinalStatus, "{id} ended as {known:?}, then as {end:?}"))
            }
            (None, Some(end)) => {
                truth.ended = Some(end.clone());
                truth.ended_at = Some(now);
                truth.result = Some(read_result(world.hosts, id, end, self.majority)?);
                // This compares the result with the load that the engines really sent.
                self.check_result(world, id, job)
            }
            (Some(_) | None, _) => Ok(()),
        }
    }

    /// Checks the state of a manager that has applied entries, even if it has crashed since.
    pub(crate) fn on_decided(&mut self, now: Time, host: &Host, hosts: &Hosts) -> CheckResult {
        let Some(Node::Manager { manager, .. }) = host.current_or_crashed_node() else {
            return Ok(());
        };
        let Some(facts) = host.dc_index.and_then(|index| self.committed.get_mut(index)) else {
            return Ok(());
        };
        facts
            .on_manager(now, manager.state(), hosts, |job| self.jobs.get(&job)?.plan.as_deref())?;
        self.record_part_clocks(now, host, manager.state());
        self.check_placement_failures(now, hosts, host.dc_index, manager.state())
    }

    /// Checks the leaders of all datacenters, after the manager `active` has handled an input.
    pub(crate) fn check_leaders(
        &mut self,
        now: Time,
        active: NodeId,
        hosts: &Hosts,
    ) -> CheckResult {
        self.managers.insert(active);
        let managers: Vec<&Host> = self.managers.iter().filter_map(|id| hosts.get(id)).collect();

        let mut confirmed = Vec::new();
        for host in managers.into_iter().filter(|host| !host.is_frozen) {
            let Some(manager) = host.manager() else { continue };
            let Some(fence) = manager.leading() else { continue };
            self.record_leader(now, host, fence)?;
            if manager.leading_at(host.clock.local(now)).is_some() {
                confirmed.push((host, fence));
            }
        }

        confirmed.into_iter().try_for_each(|(host, fence)| self.check_not_deposed(now, host, fence))
    }

    /// Checks that only one process leads under a fencing token, which belongs to a barrier.
    fn record_leader(&mut self, now: Time, host: &Host, fence: Fence) -> CheckResult {
        let leader = Leader { node: host.id, boot: host.boot, since: now };
        let Leader { node, boot, .. } =
            *self.leaders.entry((host.dc_index, fence)).or_insert(leader);
        if (node, boot) != (host.id, host.boot) {
            return Err(violation!(Consensus, "{node} and {} lead under {fence}", host.id));
        }

        let entry = self.logs.get(&host.dc_index).and_then(|log| log.get(&index_of(fence)));
        if !entry.is_some_and(|entry| is_barrier(entry)) {
            return Err(violation!(
                Consensus,
                "{} leads under {fence}, which is not a barrier",
                host.id
            ));
        }
        Ok(())
    }

    /// Checks that a confirmed leader has not had a successor for longer than its lease.
    fn check_not_deposed(&self, now: Time, host: &Host, fence: Fence) -> CheckResult {
        let datacenter = (host.dc_index, Fence::NONE)..=(host.dc_index, Fence(u64::MAX));
        let Some((&(_, newest), leader)) = self.leaders.range(datacenter).next_back() else {
            return Ok(());
        };

        let Leader { node: next, since, .. } = *leader;
        if fence < newest && now > since + LEADER_LEASE {
            let node = host.id;
            return Err(violation!(
                Consensus,
                "{node} is confirmed under {fence}, {next} leads under {newest} since {since}"
            ));
        }
        Ok(())
    }

    /// The time at which a datacenter got its newest leader.
    pub(super) fn last_election(&self, dc_index: Option<usize>) -> Time {
        let leaders = self.leaders.iter().filter(|((of, _), _)| *of == dc_index);
        leaders.map(|(_, leader)| leader.since).max().unwrap_or_default()
    }

    /// Records that a datacenter will never commit an entry again.
    pub(crate) fn on_ledger_lost(&mut self, now: Time, dc_index: usize) {
        self.lost_ledgers.on_loss(now, dc_index, &self.gates);
        for truth in self.jobs.values_mut() {
            truth.lost_ledgers.insert(dc_index);
        }
    }

    /// Records that new managers take the place of all earlier ones of a datacenter.
    pub(crate) fn on_ledger_replaced(&mut self, dc_index: usize) {
        self.lost_ledgers.on_replacement(dc_index);
        self.logs.remove(&Some(dc_index));
        self.leaders.retain(|(of, _), _| *of != Some(dc_index));
    }
}

/// Whether a job's state has every stop that was acknowledged to the client.
fn has_acknowledged_stops(job: &Job, truth: &JobTruth) -> bool {
    truth.acknowledged_stops.iter().all(|workflow| match workflow {
        None => job.cancel.is_some(),
        Some(name) => job.stopped_workflows.iter().any(|(index, _)| {
            let workflow = truth.plan.as_ref().and_then(|plan| plan.workflow(*index));
            workflow.is_some_and(|workflow| workflow.name == *name)
        }),
    })
}

/// Reads the result of a job that has just ended. It must be on the disks of `majority` gates.
fn read_result(
    hosts: &Hosts,
    id: JobId,
    end: &JobEnd,
    majority: usize,
) -> Result<Box<JobResult>, InvariantError> {
    let mut copies = Vec::new();
    for gate in hosts.values().filter(|host| host.role == Role::Gate) {
        let disk = gate.disk.content();
        let blob = disk.blobs.get(&end.result).or_else(|| disk.dropped.get(&end.result));
        copies.extend(blob.cloned());
    }

    let count = copies.len();
    if count < majority {
        return Err(violation!(Durability, "{count} of {majority} gates hold the result of {id}"));
    }

    match copies.first().map(|bytes| decode_value(bytes)) {
        Some(Ok(result)) => Ok(Box::new(result)),
        other => Err(violation!(Unnumbered, "the result of {id} cannot be decoded: {other:?}")),
    }
}
