//! Checks that run at a fixed interval. Most are about liveness: something must happen by a
//! deadline, which counts from the time until which faults excuse delays.

use std::time::Duration;

use hyperscale_manager::state::State;
use hyperscale_model::{DatacenterId, JobId, NodeId, Role, Time};
use hyperscale_plan::Plan;

use super::work::check_supply;
use super::{ExcusedUntil, Oracle, WorldView};
use crate::host::{Host, Hosts};
use crate::invariant::{CheckResult, violation};
use crate::scenario::datacenter_name;
use crate::sharing::{Quirks, Sharing};

/// Maximum time that any request may wait for its response.
const RESPONDED_WITHIN: Duration = Duration::from_secs(60);
/// Time allowed beyond the retention time.
const SLACK: Duration = Duration::from_secs(15);
/// Maximum time from a committed cancellation to the job's end, even if its datacenters are
/// unreachable: 65 s, plus tick intervals and clock drift.
const CANCELLED_WITHIN: Duration = Duration::from_secs(70);
/// Maximum time that a gate may consider a silent datacenter reachable: 15 s, a tick, and drift.
const SUSPECTED_WITHIN: Duration = Duration::from_millis(18_000);

impl Oracle {
    /// Checks everything that is due by now.
    pub(crate) fn on_time(&mut self, world: WorldView<'_>) -> CheckResult {
        let WorldView { now, excused_until, hosts, .. } = world;

        self.record_registrations(world);
        self.record_room_for_cleanup(world);

        self.check_liveness(world)?;
        self.check_leases(now, hosts)?;
        self.check_reach(now, hosts)?;
        self.departed.check(now, hosts)?;
        self.lost_ledgers.check(now, excused_until.all, &self.gates)?;
        check_supply(world, &self.gates)?;
        check_response_times(now, hosts)?;
        self.check_retention(now, excused_until.all)?;
        self.check_silent_directors(now, excused_until.control)?;
        self.check_cancellations(now, excused_until.gates)?;
        (0..self.committed.len()).try_for_each(|dc_index| self.check_datacenter(world, dc_index))
    }

    /// Records a lease granted to a worker; `until` is on the worker's clock.
    pub(crate) fn on_lease(&mut self, worker: NodeId, until: Time) {
        let known = self.leases.entry(worker).or_default();
        *known = (*known).max(until);
    }

    /// Forgets a worker's lease, because its clock restarts with it.
    pub(crate) fn on_start(&mut self, node: NodeId) {
        self.leases.remove(&node);
    }

    /// Checks that no worker uses its lease for longer than granted.
    fn check_leases(&self, now: Time, hosts: &Hosts) -> CheckResult {
        for host in hosts.values().filter(|host| !host.is_frozen) {
            let Some(worker) = host.worker() else { continue };
            let until = self.leases.get(&host.id).copied().unwrap_or_default();
            let local = host.clock.local(now);
            if worker.holds_lease(local) && local >= until {
                return Err(violation!(LoadWithinPlan, "{} relies on an expired lease", host.id));
            }
        }
        Ok(())
    }

    /// Records that a datacenter's leader responded to a gate's probe.
    pub(crate) fn on_probe_response(&mut self, now: Time, gate: NodeId, datacenter: DatacenterId) {
        self.probe_responses.insert((gate, datacenter), now);
    }

    /// Checks that no gate considers a datacenter reachable long after its last response.
    fn check_reach(&self, now: Time, hosts: &Hosts) -> CheckResult {
        for host in hosts.values().filter(|host| !host.is_frozen) {
            let Some(gate) = host.gate() else { continue };
            for datacenter in gate.reached(host.clock.local(now)) {
                let response = self.probe_responses.get(&(host.id, datacenter.clone()));
                let last = response.copied().unwrap_or_default();
                if now > last + SUSPECTED_WITHIN {
                    let gate = host.id;
                    return Err(violation!(
                        SilenceDetected,
                        "{gate} treats {datacenter} as reachable despite silence since {last}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that the gates keep an accepted job until its end, and forget it in time afterwards.
    fn check_retention(&self, now: Time, excused_until: Time) -> CheckResult {
        for (id, truth) in &self.jobs {
            let known = self.gates.jobs.get(id);
            if known.is_none() && truth.is_acknowledged && truth.ended.is_none() {
                return Err(violation!(Durability, "{id} was accepted and is gone"));
            }

            let is_stale = truth
                .ended_at
                .is_some_and(|at| now > at.max(excused_until) + self.retention + SLACK);
            if known.is_some() && is_stale {
                return Err(violation!(StateReleased, "{id} is not forgotten"));
            }
        }
        Ok(())
    }

    /// Checks that jobs end in time after a cancellation, or a stop because of their director.
    /// Only faults of the gates excuse a delay.
    fn check_cancellations(&mut self, now: Time, excused_until: Time) -> CheckResult {
        for (id, job) in &self.gates.jobs {
            if (job.cancel.is_none() && job.direction.end.is_none()) || job.ended.is_some() {
                continue;
            }
            let Some(truth) = self.jobs.get_mut(id) else { continue };

            let since = *truth.cancelled_at.get_or_insert(now);
            // A teardown that moves to another datacenter gets the same time again.
            let moved_at = truth.cleanups_assigned_at.last().copied().unwrap_or_default();
            if now > since.max(moved_at).max(excused_until) + CANCELLED_WITHIN {
                return Err(violation!(
                    CancellationEnds,
                    "{id} was stopped at {since} and has not ended"
                ));
            }
        }
        Ok(())
    }

    /// Checks a datacenter by the state of its newest leader, or of any manager if none leads.
    fn check_datacenter(&mut self, world: WorldView<'_>, dc_index: usize) -> CheckResult {
        // A datacenter that has lost most of its managers' disks can commit nothing.
        // Its checks resume when new managers start with an empty ledger.
        if self.lost_ledgers.is_lost(dc_index) {
            return Ok(());
        }
        let hosts =
            world.hosts.values().filter(|host| host.is_awake() && host.dc_index == Some(dc_index));
        let managers = hosts.clone().filter_map(Host::manager);
        // `leading()` is a leader's fencing token, which grows with each new leader.
        let Some(manager) = managers.max_by_key(|manager| manager.leading()) else { return Ok(()) };

        let jobs = &self.jobs;
        let context = CheckContext {
            now: world.now,
            excused_until: world.excused_until,
            sharing: &self.sharing,
            quirks: &self.behavior.quirks,
            state: manager.state(),
            workers: hosts.filter(|host| host.role == Role::Worker).collect(),
            plans: &|job| jobs.get(&job)?.plan.as_deref(),
        };
        // The first checker verifies that stops, pauses, scaling, and starts happen in time. The
        // second verifies core limits, time extensions, and the handling of stalls and overload.
        self.deadline_checkers[dc_index].check(
            &context,
            &self.gates,
            &datacenter_name(dc_index),
        )?;
        self.sharing_checkers[dc_index].check(&context)
    }
}

/// The inputs of the periodic checks of one datacenter.
pub(super) struct CheckContext<'a> {
    pub(super) now: Time,
    pub(super) excused_until: ExcusedUntil,
    pub(super) sharing: &'a Sharing,
    pub(super) quirks: &'a Quirks,
    /// The committed state of the datacenter.
    pub(super) state: &'a State,
    /// The workers that are running and not frozen.
    pub(super) workers: Vec<&'a Host>,
    pub(super) plans: &'a dyn Fn(JobId) -> Option<&'a Plan>,
}

fn check_response_times(now: Time, hosts: &Hosts) -> CheckResult {
    let awake = hosts.values().filter(|host| host.is_awake());
    for (id, since) in awake.flat_map(|host| &host.pending_requests) {
        if now > *since + RESPONDED_WITHIN {
            return Err(violation!(
                RequestsAnswered,
                "{id:?} has waited for its response since {since}"
            ));
        }
    }
    Ok(())
}
