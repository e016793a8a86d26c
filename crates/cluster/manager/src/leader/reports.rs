//! Reports to gates: metrics, states of parts, and their ends.
//!
//! A *part* is the share of a job that runs in this datacenter. The *owner* (`part.gate`) is the
//! gate that coordinates the job. Metrics are sent in numbered *deltas*.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{AttemptId, DeltaSeq, JobId, NodeId, PartId, Time};
use hyperscale_plan::{Context, Load, Plan, TestClock};
use hyperscale_wire::{
    ManagerToGate, PartReport, PartResult, PartScheduling, WorkflowReport, WorkflowState,
};

use super::worker_shortfall::worker_shortfalls;
use super::workflow_view::WorkflowView;
use super::{EndBackoff, Leading};
use crate::history::interrupted_workflows;
use crate::rows::rows_used;
use crate::state::{Part, cores_held_by, shard_id};
use crate::{Event, Leadership, Manager};

/// Time for which one fallback gate is tried as the route to a job's owner.
const ROUTE_TRIED_FOR: Duration = Duration::from_secs(4);
/// Number of unacknowledged `PartEnded` messages after which a warning event is emitted.
const END_SENDS_WARN: u32 = 10;
/// The pause between `PartEnded` messages doubles this many times, up to `END_PAUSE_MAX`.
const END_PAUSE_DOUBLINGS: u32 = 5;
const END_PAUSE_MAX: Duration = Duration::from_secs(30);

impl Manager {
    /// The gate through which to reach a job's owner: the one that forwarded its last command, else
    /// the owner itself, else each other gate in turn, since any of them may be cut off from the
    /// owner too.
    pub(crate) fn gate_for(&self, now: Time, job: JobId, owner: NodeId) -> Option<NodeId> {
        let is_recent = |at: &Time| now < *at + self.config.stale_after;
        if let Some((gate, used_at)) = self.routes.get(&job)
            && is_recent(used_at)
            && self.gates.get(gate).is_some_and(is_recent)
        {
            return Some(*gate);
        }
        if self.gates.get(&owner).is_some_and(is_recent) {
            return Some(owner);
        }

        let turn = now.since(Time::ZERO).as_secs() / ROUTE_TRIED_FOR.as_secs();
        let index = usize::try_from(turn).unwrap_or(0) % self.gates.len().max(1);
        self.gates.keys().nth(index).copied()
    }

    /// Sends everything that is due: the datacenter's status, metrics, and the reports of parts.
    pub(super) fn send_to_gates(&mut self, now: Time) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let is_report_due = now >= leading.next_report;

        // The status goes first: a gate accepts metrics only from a manager that it knows as the
        // leader.
        if is_report_due {
            self.report_datacenter(now);
        }

        let parts: Vec<PartId> = self.state.parts.keys().copied().collect();
        for id in parts {
            self.send_batches(now, id);

            let Some(part) = self.state.parts.get(&id) else { continue };
            let Some(gate) = self.gate_for(now, id.job, part.gate) else { continue };
            // The end of a part has its own backoff, independent of the report interval.
            if part.ended.is_some() {
                self.send_end(now, id, gate);
            } else if is_report_due && let Some(report) = self.next_part_report(now, id) {
                self.send(gate, ManagerToGate::PartReport(Box::new(report)));
            }
        }
    }

    /// Sends the datacenter's status with new estimates, and does the chores of a report interval.
    fn report_datacenter(&mut self, now: Time) {
        let waits = self.estimate_waits(now);
        let next_report = now + self.report_interval();
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.waits = waits;
            leading.next_report = next_report;
        }

        self.forget_gone_workers(now);
        self.send_status_to_gates(now);

        // A gate may still have a plan that this manager has lost, or have received an attachment.
        let mut needed =
            self.state.parts.values().flat_map(|part| part.attachments().chain([part.plan]));
        let lacks_blobs = needed.any(|hash| self.blobs.get(hash).is_none());
        drop(needed);
        if lacks_blobs {
            self.fetch_missing_blobs(now);
        }
    }

    /// Sends `PartEnded` with exponential backoff until it is acknowledged.
    fn send_end(&mut self, now: Time, id: PartId, gate: NodeId) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let backoff =
            leading.end_sends.entry(id).or_insert(EndBackoff { next_send: now, times_sent: 0 });
        if now < backoff.next_send {
            return;
        }

        let pause =
            self.config.resend_interval * (1 << backoff.times_sent.min(END_PAUSE_DOUBLINGS));
        backoff.next_send = now + pause.min(END_PAUSE_MAX);
        backoff.times_sent += 1;
        if backoff.times_sent == END_SENDS_WARN {
            self.emit(Event::EndUnacknowledged { part: id, times: END_SENDS_WARN });
        }

        let Some(report) = self.next_part_report(now, id) else { return };
        let Some(part) = self.state.parts.get(&id) else { return };
        let Some(status) = part.ended.clone() else { return };
        let result = PartResult { report, status, attempts: last_deltas(id, part) };
        self.send(gate, ManagerToGate::PartEnded(Box::new(result)));
    }

    /// Builds the report of a part with the next sequence number.
    fn next_part_report(&mut self, now: Time, id: PartId) -> Option<PartReport> {
        // Report the part even without its plan, because only the gate can end the job.
        let part = self.state.parts.get(&id)?;
        let workflow_count = part.workflows.len();
        let plan = self.plan(part.plan).unwrap_or_else(|| Arc::new(Plan::lost("", workflow_count)));

        let Leadership::Leading(leading) = &mut self.leadership else { return None };
        leading.report_seq = leading.report_seq.next();
        self.part_report(now, id, &plan)
    }

    /// Describes the whole state of a part, so that the gate needs no earlier report.
    fn part_report(&self, now: Time, id: PartId, plan: &Plan) -> Option<PartReport> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let part = self.state.parts.get(&id)?;
        let is_active = part.ended.is_none();
        let elapsed = self.elapsed(now, id).unwrap_or_default();
        let clock = part.clock(plan);

        let workflows = WorkflowView::all(id, part, plan, elapsed);
        let settled = part.indexed_workflows().filter(|(_, workflow)| workflow.settled.is_some());
        let open_attempts = || self.state.open_attempts_of(id).map(|(_, attempt)| attempt);
        let workers: BTreeSet<NodeId> = open_attempts().map(|attempt| attempt.worker).collect();
        let late = leading.late.iter().filter(|(attempt, _)| attempt.shard.part_id() == id);

        Some(PartReport {
            part: id,
            fence: leading.fence,
            seq: leading.report_seq,
            lease: Some(self.config.execution_lease),
            // The gates may have moved such a part to another datacenter during an outage. It gets
            // no new attempts until its owner has offered it to this leader again.
            may_move: part.may_move,
            needs_offer: part.may_move && is_active && !leading.offered.contains(&id),

            // Time and progress.
            started: part.started,
            job_time: self.job_time(now, id),
            // The longest extension of the deadline in any datacenter of the job.
            extended_by: part.extended_by,
            // Confirms the owner's latest pause, resumption, or scaling.
            steering_version: part.steering.version,
            pauses: part.pauses.clone(),
            workflows: workflows.map(|view| self.workflow_report(&view, &clock)).collect(),
            published: published_values(part, plan),
            // Confirms which workflows this leader knows to have ended in all datacenters.
            settled: settled.map(|(index, _)| index).collect(),

            // Resources.
            workers: u32::try_from(workers.len()).unwrap_or(u32::MAX),
            cores: cores_held_by(open_attempts()),
            wait: if is_active { leading.waits.get(&id).map(|wait| wait.time) } else { None },
            scheduling: self.extensions_and_shortage(now, leading, id, part, plan),
            // The unique data rows that were used, and the shared work that is left.
            rows: rows_used(leading, id, part, plan),
            work_pools: self.work_pool_reports(now, id),

            // Missing load and metrics. Late requests were reported after their attempt had been
            // closed, and are not counted.
            interrupted: interrupted_workflows(id, part, plan, elapsed, self.config.stop_limit),
            late_requests: late.map(|(_, deltas)| deltas.requests).sum(),
            progress_requests: unsynced_attempts(leading, id),
        })
    }

    fn workflow_report(&self, view: &WorkflowView<'_>, clock: &TestClock) -> WorkflowReport {
        let WorkflowView { part_id, part, index, workflow, .. } = *view;
        // The placeholder for a lost plan does not tell when a workflow is ready.
        let has_plan = self.plans.contains_key(&part.plan);

        let state = if let Some((status, _)) = &workflow.ended {
            WorkflowState::Ended(status.clone())
        } else if workflow.started.is_some() {
            WorkflowState::Running
        } else if workflow.is_placed() && (!has_plan || view.is_ready(clock)) {
            WorkflowState::Placed
        } else if has_plan && part.started.is_some() && view.is_ready(clock) {
            WorkflowState::Ready
        } else {
            WorkflowState::Waiting
        };

        WorkflowReport {
            state,
            started: workflow.started,
            ended: workflow.ended_at(),
            is_prepared: self.is_prepared(part_id, index),
        }
    }

    /// The extra time that a part was granted, and the reason why some of its load is waiting.
    fn extensions_and_shortage(
        &self,
        now: Time,
        leading: &Leading,
        id: PartId,
        part: &Part,
        plan: &Plan,
    ) -> PartScheduling {
        let unserved =
            leading.unserved.iter().find(|demand| demand.part == id && !demand.is_running);

        PartScheduling {
            deadline_extensions: part.extensions().collect(),
            setup_extensions: self.setup_extensions(id),
            lacks: unserved.map(|demand| demand.lack),
            is_resuming: unserved.is_some() && leading.resuming.contains_key(&id),
            wait_details: unserved.map(|_| self.wait_details(now, id, part, plan)),
            worker_shortfalls: worker_shortfalls(part, plan),
        }
    }
}

/// The values that the workflows of a part have published for use in other datacenters.
fn published_values(part: &Part, plan: &Plan) -> Context {
    // Even if the load cannot move, another datacenter may have to run a teardown.
    let may_need_cleanup = plan
        .workflows
        .iter()
        .any(|workflow| matches!(workflow.load, Load::Once { .. }) && !workflow.after.is_nothing());
    if may_need_cleanup && !part.is_shared {
        return part.context.clone();
    }

    let layers = part
        .indexed_workflows()
        .filter(|(_, workflow)| !workflow.published.is_empty())
        .map(|(index, workflow)| (index, workflow.published.clone()));
    Context { layers: layers.collect() }
}

/// The attempts of earlier leaders for which the gate must still tell what it has counted.
fn unsynced_attempts(leading: &Leading, part: PartId) -> Vec<AttemptId> {
    leading
        .live_attempts
        .iter()
        .filter(|(id, live)| id.shard.part_id() == part && !live.relay.is_certain())
        .map(|(&id, _)| id)
        .collect()
}

/// The last delta that counts of each closed attempt, so that the gate knows when it has them all.
fn last_deltas(id: PartId, part: &Part) -> Vec<(AttemptId, DeltaSeq)> {
    let mut last_deltas = Vec::new();
    for (index, workflow) in part.indexed_workflows() {
        for (shard_index, shard) in workflow.shards() {
            for (number, attempt) in shard.numbered_attempts() {
                let Some(closed) = &attempt.closed else { continue };
                let attempt_id = AttemptId { shard: shard_id(id, index, shard_index), number };
                last_deltas.push((attempt_id, closed.last_delta));
            }
        }
    }
    last_deltas
}
