//! Checks that the gates' responses to the client are true, and that progress never goes back.

use hyperscale_gate::Reply;
use hyperscale_gate::state::Steer;
use hyperscale_model::{Fence, NodeId};

use super::Oracle;
use crate::client::Observation;
use crate::host::Host;
use crate::invariant::{CheckResult, violation};

/// The last view of a job that the client received.
#[derive(Debug)]
pub(super) struct LastView {
    /// The gate, its boot number, and its fencing token.
    owner: (NodeId, u64, Fence),
    requests: u64,
    /// Number of parts. Each move adds one, and resets the workflows that have not started.
    parts: usize,
    /// The progress of each workflow; see `stage`.
    stages: Vec<u8>,
}

impl Oracle {
    /// Checks a response at the time at which a gate sends it.
    pub(crate) fn on_reply(&mut self, host: &Host, reply: &Reply) -> CheckResult {
        let Reply::JobUpdate { view: Some(view), is_over, .. } = reply else { return Ok(()) };
        let job = view.job;

        // This is the true number of requests that all engines have sent so far.
        let executed = self.requests_sent(job);
        if view.requests > executed {
            let shown = view.requests;
            return Err(violation!(
                TruthfulCounts,
                "{job} shows {shown} requests, {executed} were sent"
            ));
        }
        let truth = self.jobs.entry(job).or_default();
        if *is_over && truth.ended.is_none() {
            return Err(violation!(TruthfulEnd, "{job} is wrongly reported as ended"));
        }

        // Only views from the same owner are compared. A new owner may lack data that the previous
        // owner showed but had not replicated.
        // The owner is the gate that runs the job. A restart (`boot`) or a new fencing token makes
        // the same gate count as a new owner.
        let Some(gate) = host.gate() else { return Ok(()) };
        let Some((_, fence)) = gate.owned().find(|(owned, _)| *owned == job) else {
            return Ok(());
        };
        let owner = (host.id, host.boot, fence);
        // A part is the job's share in one datacenter; a move to another datacenter appends a part.
        let parts = gate.state().jobs.get(&job).map_or(0, |job| job.parts.len());
        let stages: Vec<u8> = view.workflows.iter().map(|(_, state)| stage(state)).collect();

        if let Some(last) = truth.shown.as_ref().filter(|last| last.owner == owner) {
            if view.requests < last.requests {
                return Err(violation!(
                    TruthfulCounts,
                    "{job} showed {} requests, then {}",
                    last.requests,
                    view.requests
                ));
            }

            // A workflow's states in several datacenters are merged in the view.
            let is_comparable = view.datacenters.len() == 1 && last.parts == parts;
            if is_comparable && stages.iter().zip(&last.stages).any(|(now, before)| now < before) {
                return Err(violation!(
                    MonotonicProgress,
                    "{job} went back from {:?} to {:?}",
                    last.stages,
                    view.workflows
                ));
            }
        }

        truth.shown = Some(LastView { owner, requests: view.requests, parts, stages });
        Ok(())
    }

    /// Records or checks what the client has learned from a response.
    ///
    /// Other checks use these records to verify that the gates never lose a job or a stop that they
    /// have acknowledged.
    pub(crate) fn on_observation(&mut self, observation: &Observation) -> CheckResult {
        match observation {
            Observation::Accepted(job) => self.jobs.entry(*job).or_default().is_acknowledged = true,
            Observation::Final(job) => {
                if self.jobs.get(job).is_none_or(|truth| truth.ended.is_none()) {
                    return Err(violation!(TruthfulEnd, "{job} is not over"));
                }
            }
            Observation::Cancelled { job, workflow } => {
                // `workflow` is `None` if the whole job was cancelled.
                self.jobs.entry(*job).or_default().acknowledged_stops.push(workflow.clone());
            }
            // To steer is to pause, resume, or scale a job. `self.gates` is the oracle's copy of
            // the gates' committed state.
            Observation::Steered { job, pause, scaled } => {
                // The job may have expired since the response was sent.
                let Some(committed) = self.gates.jobs.get(job) else { return Ok(()) };

                // `scaled` is the number of workflows that the request has scaled.
                let is_requested =
                    |steer: &Steer| steer.pause == *pause && steer.amounts.len() == *scaled;
                // A job keeps all its steers, so a later one cannot have replaced this one.
                if !committed.steers.iter().any(|(_, steer)| is_requested(steer)) {
                    return Err(violation!(
                        Durability,
                        "steering of {job} was acknowledged but not committed"
                    ));
                }
            }
            Observation::Directed { job, sequence } => {
                self.jobs.entry(*job).or_default().direction.check_confirmed(*job, *sequence)?;
            }
            Observation::Nothing => {}
        }
        Ok(())
    }
}

/// Orders the displayed states of a workflow by progress.
fn stage(state: &str) -> u8 {
    match state {
        "waiting" => 0,
        // Cores may be lost again before the start.
        "waiting for cores" | "preparing" => 1,
        "running" => 2,
        _ => 3,
    }
}
