//! Checks of the idle cluster at the end of a run, when all jobs have ended and all nodes have had
//! time to clean up.

use super::Oracle;
use crate::host::{Host, Hosts};
use crate::invariant::{CheckResult, violation};

impl Oracle {
    /// Checks that all load was reported, that replicas agree, and that nothing has leaked.
    pub(crate) fn check_final_state(&self, hosts: &Hosts) -> CheckResult {
        self.check_reported()?;
        for dc_index in 0..self.committed.len() {
            check_managers_agree(hosts, dc_index)?;
        }

        for host in hosts.values() {
            if host.gate().is_some_and(|gate| *gate.state() != self.gates) {
                return Err(violation!(
                    Consensus,
                    "the state of {} differs from the committed state",
                    host.id
                ));
            }
            check_resources_released(host)?;
        }
        Ok(())
    }

    /// Checks that an attempt that its worker ended has reported all that it sent. Exceptions: the
    /// job ended earlier without a datacenter, so its attempts stop at once; or a lost core did
    /// not report its last window, and the result is marked as partial.
    pub(crate) fn check_reported(&self) -> CheckResult {
        for (id, truth) in &self.attempts {
            let summary = self.result_of(id.shard.job).map(|result| &result.summary);
            let lacks_datacenter = summary.is_some_and(|summary| {
                summary.datacenters.iter().any(|datacenter| datacenter.missing)
            });
            if lacks_datacenter || !self.committed.iter().any(|facts| facts.has_ended(*id)) {
                continue;
            }

            let sent = truth.requests;
            let reported: u64 = truth.reported.values().map(|reported| reported.requests).sum();
            let iterations: u64 = truth.reported.values().map(|reported| reported.iterations).sum();
            let is_declared_loss = (sent - truth.requests_in_last_window..sent).contains(&reported)
                && summary.is_none_or(|summary| summary.partial)
                && self.committed.iter().any(|facts| facts.has_lost_core(*id));
            if (reported != sent && !is_declared_loss) || iterations > truth.iterations {
                return Err(violation!(
                    LoadAccounted,
                    "{id} sent {sent} requests but reported {reported}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that no attempt was declared lost.
    pub(crate) fn check_nothing_lost(&self) -> CheckResult {
        match self.committed.iter().find_map(|facts| facts.lost().next()) {
            Some(id) => {
                Err(violation!(AttemptsSurvive, "{id} was restarted although its worker was alive"))
            }
            None => Ok(()),
        }
    }
}

fn check_managers_agree(hosts: &Hosts, dc_index: usize) -> CheckResult {
    let here = hosts.values().filter(|host| host.dc_index == Some(dc_index));
    let mut states = here.filter_map(|host| Some((host.id, host.manager()?.state())));
    if let Some((first, state)) = states.next()
        && let Some((other, _)) = states.find(|(_, other)| *other != state)
    {
        return Err(violation!(Consensus, "{other} and {first} have different states"));
    }
    Ok(())
}

/// Checks that a node holds no checkpoints, parts, metrics, or cores of finished jobs.
fn check_resources_released(host: &Host) -> CheckResult {
    // A node that has left permanently (`is_leaving`) never cleans up its disk.
    if let Some(job) = host.disk.content().checkpoints.keys().next()
        && !host.is_leaving
    {
        return Err(violation!(StateReleased, "{} still holds statistics of {job}", host.id));
    }

    if let Some(manager) = host.manager()
        && let Some(part) = manager.state().parts.keys().next()
    {
        return Err(violation!(StateReleased, "the manager still holds part {part}"));
    }

    let Some(worker) = host.worker() else { return Ok(()) };
    // The outbox has the metrics for which the worker has no acknowledgment yet.
    let bytes = worker.outbox_bytes();
    if bytes > 0 {
        return Err(violation!(StateReleased, "{} still holds {bytes} bytes of metrics", host.id));
    }
    let free = worker.free_cores();
    if free != host.cores {
        return Err(violation!(
            CoreAllocation,
            "{} idles with {free} of {} cores free",
            host.id,
            host.cores
        ));
    }
    Ok(())
}
