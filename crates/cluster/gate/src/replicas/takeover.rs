//! Takes over the jobs that the ledger assigns to this gate, and releases those that it loses.
//!
//! Acknowledged metrics are stored on a majority of gates, so the newest replica of any majority
//! has all of them. A takeover finds that replica before the gate acts as the owner:
//!
//! | Phase | Ends when |
//! |---|---|
//! | Ask the voters for the positions of their replicas | a majority has responded |
//! | Fetch the newest replica | the local replica is at least as new |
//! | Wait for the plan | the plan has arrived, or is considered lost |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{Fence, JobId, NodeId, Time};
use hyperscale_wire::{FenceSubject, GateToGate, ReplicaPosition};

use crate::Gate;
use crate::io::Event;
use crate::plan_error::PlanUnavailable;

/// A takeover that waits longer than this for other gates' replicas is logged.
const SLOW_TAKEOVER: Duration = Duration::from_secs(10);

/// A takeover in progress: the positions of the job's replicas on other gates.
#[derive(Debug)]
pub(crate) struct Takeover {
    fence: Fence,
    since: Time,
    /// Whether the delay was logged.
    is_logged: bool,
    asked_at: Option<Time>,
    held: BTreeMap<NodeId, ReplicaPosition>,
    /// Set once only the plan is missing.
    plan_missing: Option<PlanWait>,
}

#[derive(Debug)]
struct PlanWait {
    since: Time,
    /// When other nodes were last asked for the plan.
    asked_at: Time,
}

/// The next step of a takeover.
enum Step {
    /// Too few gates have reported the position of their replica, so the listed ones are asked.
    AskPositions(Vec<NodeId>),
    /// The given gate has a newer replica than the local one.
    FetchFrom(NodeId),
    /// The local replica has everything that was acknowledged.
    Load,
}

impl Gate {
    /// Starts taking over the jobs assigned to this gate, and releases those that it has lost.
    pub(crate) fn sync_owned_jobs(&mut self, now: Time) {
        // Until this process has its session in the ledger, it may be replaying old assignments.
        let is_active = self.has_session();
        let fence_of = |job: &JobId| {
            let state = self.state.jobs.get(job)?;
            (is_active && state.gate == self.config.node).then_some(state.fence)
        };
        let lost: Vec<JobId> = self
            .owned_jobs
            .iter()
            .filter(|(job, owned)| fence_of(job) != Some(owned.fence()))
            .map(|(&job, _)| job)
            .collect();
        for job in lost {
            self.release_job(job);
        }

        // A takeover starts again if the job's fencing token has changed.
        let assigned: BTreeMap<JobId, Fence> = self
            .state
            .jobs
            .iter()
            .filter(|(_, state)| state.ended.is_none() && state.gate == self.config.node)
            .filter(|(job, _)| is_active && !self.owned_jobs.contains_key(*job))
            .map(|(&job, state)| (job, state.fence))
            .collect();
        self.replicas.takeovers.retain(|job, takeover| assigned.get(job) == Some(&takeover.fence));
        for (job, fence) in assigned {
            self.replicas.takeovers.entry(job).or_insert(Takeover {
                fence,
                since: now,
                is_logged: false,
                asked_at: None,
                held: BTreeMap::new(),
                plan_missing: None,
            });
        }

        self.review_takeovers(now);
    }

    /// Advances each takeover: asks a majority for their positions, then fetches the newest
    /// replica.
    pub(crate) fn review_takeovers(&mut self, now: Time) {
        let linked: BTreeSet<NodeId> = self.peers.linked_voters().collect();
        for takeover in self.replicas.takeovers.values_mut() {
            takeover.held.retain(|gate, _| linked.contains(gate));
        }
        let steps: Vec<(JobId, Step)> = self
            .replicas
            .takeovers
            .iter()
            .map(|(&job, takeover)| (job, self.takeover_step(job, takeover, &linked)))
            .collect();

        let mut requests = Vec::new();
        let mut ready = Vec::new();
        for (job, step) in steps {
            let Some(takeover) = self.replicas.takeovers.get_mut(&job) else { continue };
            let fence = takeover.fence;
            let is_due = takeover.asked_at.is_none_or(|asked| now >= asked + self.config.resend);

            match step {
                Step::AskPositions(gates) => {
                    if is_due {
                        takeover.asked_at = Some(now);
                        for gate in gates {
                            requests.push((gate, GateToGate::ReplicaStatusRequest { job, fence }));
                        }
                    }
                    self.log_slow_takeover(now, job);
                }
                Step::FetchFrom(gate) => {
                    if is_due {
                        takeover.asked_at = Some(now);
                        requests.push((gate, GateToGate::ReplicaSnapshotRequest { job }));
                    }
                }
                Step::Load => ready.push((job, fence)),
            }
        }

        for (gate, request) in requests {
            self.send(gate, request);
        }
        for (job, fence) in ready {
            // `load_job` returns false if this gate lacks the plan.
            if self.load_job(now, job, fence) || self.wait_for_plan(now, job, fence) {
                self.replicas.takeovers.remove(&job);
            }
        }
    }

    /// Decides how a takeover continues, from the positions that the `linked` voters have reported.
    fn takeover_step(&self, job: JobId, takeover: &Takeover, linked: &BTreeSet<NodeId>) -> Step {
        let node = self.config.node;
        let own_position = self.replicas.position_of(job);

        // An empty replica proves nothing on a gate that joined after the job was accepted: the
        // gate that it replaces may have been part of the majority.
        let counts = |gate: NodeId| {
            let position =
                if gate == node { Some(&own_position) } else { takeover.held.get(&gate) };
            let is_empty = position.is_none_or(|position| *position == ReplicaPosition::default());
            !is_empty || self.state.predates_job(gate, job)
        };
        // If fewer than a majority of the voters count, all of those that do must respond.
        let uncounted_voters =
            self.peers.electorate().voters.iter().filter(|gate| !counts(**gate)).count();
        let needed = self.peers.majority().min(self.peers.voter_count() - uncounted_voters);
        let counted = std::iter::once(&node)
            .chain(takeover.held.keys())
            .filter(|gate| counts(**gate))
            .count();

        // In any case, a majority must have responded, and thereby have learned to reject the
        // previous owner. `others_needed` is 0 if this gate is a majority by itself.
        let others_needed = self.peers.others_needed();
        if takeover.held.len() < others_needed || counted < needed {
            let awaited = linked
                .iter()
                .copied()
                .filter(|gate| !counts(*gate) || !takeover.held.contains_key(gate));
            return Step::AskPositions(awaited.collect());
        }

        match takeover.held.iter().max_by_key(|(_, position)| **position) {
            Some((&gate, newest)) if *newest > own_position && others_needed > 0 => {
                Step::FetchFrom(gate)
            }
            Some(_) | None => Step::Load,
        }
    }

    /// Logs once which gates a takeover has been waiting for, so that an operator can remove them.
    fn log_slow_takeover(&mut self, now: Time, job: JobId) {
        let Some(takeover) = self.replicas.takeovers.get_mut(&job) else { return };
        if takeover.is_logged || now < takeover.since + SLOW_TAKEOVER {
            return;
        }
        takeover.is_logged = true;

        let is_silent =
            |gate: &NodeId| *gate != self.config.node && !takeover.held.contains_key(gate);
        let gates = self.peers.electorate().voters.iter().copied().filter(is_silent).collect();
        self.event(Event::JobUnrecovered { job, gates });
    }

    /// Fetches the missing plan of a job in takeover. After `stop_wait`, the gate loads the job
    /// without a plan in order to end it, and returns true.
    fn wait_for_plan(&mut self, now: Time, job: JobId, fence: Fence) -> bool {
        let Some(takeover) = self.replicas.takeovers.get_mut(&job) else { return false };
        let wait = takeover.plan_missing.get_or_insert(PlanWait { since: now, asked_at: now });
        if now >= wait.since + self.config.stop_wait {
            self.load_job_with_plan(now, job, fence, None, Some(PlanUnavailable::Lost));
            return true;
        }

        if now >= wait.asked_at + self.config.resend {
            let is_first = wait.asked_at == wait.since;
            wait.asked_at = now;
            if is_first {
                self.event(Event::PlanMissing { job });
            }
            self.fetch_missing_blobs(now);
        }
        false
    }

    /// Handles the position of another gate's replica: a response to a takeover, or a confirmation
    /// of the owner's changes.
    pub(crate) fn on_replica_position(
        &mut self,
        now: Time,
        from: NodeId,
        job: JobId,
        fence: Fence,
        mark: ReplicaPosition,
    ) {
        if let Some(takeover) =
            self.replicas.takeovers.get_mut(&job).filter(|known| known.fence == fence)
        {
            if takeover.held.insert(from, mark).is_none() {
                takeover.asked_at = None;
            }
            self.review_takeovers(now);
        }

        if let Some(owned) = self.owned_jobs.get_mut(&job).filter(|owned| owned.fence() == fence) {
            owned.replication.on_held(from, fence, mark);
        }
    }

    /// Releases a job to another owner; the metrics counted here become a replica.
    pub(super) fn release_job(&mut self, job: JobId) {
        let Some(owned) = self.owned_jobs.remove(&job) else { return };
        let is_over = self.state.is_over(job);
        let (checkpoint, watchers) = owned.into_replica();
        if !is_over {
            self.replicas.fences.insert(job, checkpoint.mark.fence);
            self.replicas.held.insert(job, checkpoint);
        } else {
            // The end came in a snapshot, so no entry will clean up.
            self.forget_replicas(job);
        }
        for watcher in watchers {
            self.respond_not_owned(watcher);
        }
    }

    /// Releases a job for which another node has seen a higher fencing token. Its watchers are
    /// redirected even if the other gates are unreachable.
    pub(crate) fn on_deposed(&mut self, subject: FenceSubject, held: Fence) {
        if let FenceSubject::Job(job) = subject
            && self.owned_jobs.get(&job).is_some_and(|owned| owned.fence() < held)
        {
            self.release_job(job);
        }
    }
}
