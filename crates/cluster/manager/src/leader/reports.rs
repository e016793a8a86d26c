//! Reports to gates: metrics, states of parts, and their ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{AttemptId, JobId, NodeId, PartId, Time, WorkflowIndex};
use hyperscale_plan::{Context, Plan};
use hyperscale_wire::{
    ManagerToGate, PartReport, PartResult, PartShare, WorkflowReport, WorkflowState,
};

use super::workflow_view::WorkflowView;
use crate::gap::gaps;
use crate::rows::rows_used;
use crate::state::shard_id;
use crate::{Event, Leadership, Manager};

/// Time for which one fallback gate is tried as the route to a job's owner.
const ROUTE_TRIED_FOR: Duration = Duration::from_secs(4);
/// Number of unacknowledged `PartEnded` messages after which a warning event is emitted.
const END_SENDS_WARN: u32 = 10;

impl Manager {
    /// The gate through which to reach a job's owner: the one that forwarded its last command, else
    /// the owner itself, else each other gate in turn, since any of them may be cut off from the
    /// owner too.
    pub(crate) fn gate_for(&self, now: Time, job: JobId, owner: NodeId) -> Option<NodeId> {
        let is_heard = |gate: &NodeId| {
            let heard = self.gates.get(gate);
            heard.is_some_and(|heard| now < *heard + self.config.stale_after)
        };
        let route = self.routes.get(&job).filter(|(_, at)| now < *at + self.config.stale_after);
        let direct = route.map(|(gate, _)| *gate).into_iter().chain([owner]).find(is_heard);
        direct.or_else(|| {
            let turn = usize::try_from(now.since(Time::ZERO).as_secs() / ROUTE_TRIED_FOR.as_secs());
            let count = self.gates.len().max(1);
            self.gates.keys().nth(turn.unwrap_or(0) % count).copied()
        })
    }

    pub(super) fn send_to_gates(&mut self, now: Time) {
        let parts: Vec<(PartId, NodeId, bool)> =
            self.state.parts.iter().map(|(&id, p)| (id, p.gate, p.ended.is_some())).collect();
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let attempts: Vec<AttemptId> = leading.live_attempts.keys().copied().collect();
        let is_report_due = now >= leading.next_report;
        let waits = if is_report_due { self.waits(now) } else { BTreeMap::new() };
        if is_report_due {
            let next = now + self.report_interval();
            if let Leadership::Leading(leading) = &mut self.leadership {
                (leading.next_report, leading.waits) = (next, waits.clone());
            }
            self.forget_gone_workers(now);
            // The status goes first: a gate accepts metrics only from a manager that it knows as
            // the leader.
            self.send_status_to_gates(now);
            if self.state.parts.values().any(|part| self.blobs.get(part.plan).is_none()) {
                self.fetch_missing_blobs(now); // It was lost, and a gate may still have it.
            }
        }
        for attempt in attempts {
            let gate = self.state.parts.get(&attempt.shard.part_id()).map(|part| part.gate);
            if let Some(gate) = gate {
                self.relay_deltas(now, attempt, gate);
            }
        }
        for (part, owner, is_ended) in parts {
            let Some(gate) = self.gate_for(now, part.job, owner) else { continue };
            if is_ended {
                self.send_end(now, part, gate);
            } else if is_report_due
                && let Some(report) =
                    self.part_report(now, part, waits.get(&part).map(|it| it.time))
            {
                self.send(gate, ManagerToGate::PartReport(Box::new(report)));
            }
        }
    }

    /// Sends `PartEnded` with exponential backoff until it is acknowledged.
    fn send_end(&mut self, now: Time, part: PartId, gate: NodeId) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let (next, times) = leading.end_sends.get(&part).copied().unwrap_or((now, 0));
        if now < next {
            return;
        }
        let pause = (self.config.resend * (1 << times.min(5))).min(Duration::from_secs(30));
        leading.end_sends.insert(part, (now + pause, times + 1));
        if times + 1 == END_SENDS_WARN {
            self.emit(Event::EndUnacknowledged { part, times: END_SENDS_WARN });
        }
        let Some(report) = self.part_report(now, part, None) else { return };
        let Some(state) = self.state.parts.get(&part) else { return };
        let Some(status) = state.ended.clone() else { return };
        let attempts = (state.workflows.iter().zip(0..))
            .flat_map(|(workflow, index)| {
                let workflow_index = WorkflowIndex(index);
                workflow.shards().flat_map(move |(shard_index, shard)| {
                    let id = shard_id(part, workflow_index, shard_index);
                    shard.attempts.iter().zip(1..).filter_map(move |(attempt, number)| {
                        let number = hyperscale_model::AttemptNumber(number);
                        let last = attempt.closed.as_ref()?.last_delta;
                        Some((AttemptId { shard: id, number }, last))
                    })
                })
            })
            .collect();
        let result = PartResult { report, status, attempts };
        self.send(gate, ManagerToGate::PartEnded(Box::new(result)));
    }

    fn part_report(&mut self, now: Time, id: PartId, wait: Option<Duration>) -> Option<PartReport> {
        let (hash, workflows) =
            self.state.parts.get(&id).map(|part| (part.plan, part.workflows.len()))?;
        // Report the part even without its plan, because only the gate can end the job.
        let plan = self.plan(hash);
        let is_known = plan.is_some();
        let plan = plan.unwrap_or_else(|| Arc::new(Plan::lost("", workflows)));
        let part = self.state.parts.get(&id)?;
        let elapsed = self.elapsed(now, id).unwrap_or_default();
        let (job_time, clock) = (self.job_time(now, id), &part.clock(&plan));
        let workflows = (part.workflows.iter().zip(&plan.workflows).zip(0..))
            .map(|((workflow, planned), index)| {
                let index = WorkflowIndex(index);
                let subject = WorkflowView { part_id: id, part, index, workflow, planned, elapsed };
                let state = match (&workflow.ended, workflow.started) {
                    (Some((status, _)), _) => WorkflowState::Ended(status.clone()),
                    (None, Some(_)) => WorkflowState::Running,
                    (None, None) if !workflow.shards.is_empty() => WorkflowState::Placed,
                    (None, None)
                        if is_known && part.started.is_some() && subject.is_ready(clock) =>
                    {
                        WorkflowState::Ready
                    }
                    (None, None) => WorkflowState::Waiting,
                };
                let ended = workflow.ended.as_ref().map(|(_, at)| *at);
                let is_prepared = self.is_prepared(id, index);
                WorkflowReport { state, started: workflow.started, ended, is_prepared }
            })
            .collect();
        let open = || self.state.open_attempts_of(id);
        let workers: BTreeSet<NodeId> = open().map(|(_, attempt)| attempt.worker).collect();
        let seats: BTreeMap<AttemptId, u32> =
            open().map(|(_, attempt)| (attempt.seat, attempt.cores)).collect();
        let cores = seats.values().sum();
        let gaps = gaps(id, part, &plan, elapsed);
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let rows = rows_used(leading, (id, part), &plan);
        let started = part.started;
        let lacks = leading.unserved.iter().find(|it| it.part == id && !it.is_running);
        let share = PartShare {
            deadline_extensions: part.extensions().collect(),
            setup_extensions: self.setup_extensions(id),
            lacks: lacks.map(|it| it.lack),
            lacks_release: lacks.is_some() && {
                let release_min = self.claimant(id, part, &plan).release_min;
                self.candidates(now).iter().any(|it| it.free > 0 && it.release < release_min)
            },
            is_resuming: leading.resuming.contains_key(&id) && lacks.is_some(),
        };
        let indexed = || (0..).map(WorkflowIndex).zip(&part.workflows);
        let of_shared = indexed().filter(|(_, workflow)| !workflow.published.is_empty());
        let published =
            Context { layers: of_shared.map(|(index, w)| (index, w.published.clone())).collect() };
        let settled = indexed().filter(|(_, workflow)| workflow.settled.is_some());
        let settled = settled.map(|(index, _)| index).collect();
        let (stocks, extended_by, may_move) =
            (self.work_pool_reports(now, id), part.extended_by, part.may_move);
        let needs_offer = may_move && part.ended.is_none() && !leading.offered.contains(&id);
        let (steered, pauses) = (part.steering.version, part.pauses.clone());
        let Leadership::Leading(leading) = &mut self.leadership else { return None };
        leading.report_seq = leading.report_seq.next();
        let of_part = |attempt: &AttemptId| attempt.shard.part_id() == id;
        let late = leading.late.iter().filter(|(attempt, _)| of_part(attempt));
        let inquire = (leading.live_attempts.iter())
            .filter(|(attempt, live)| of_part(attempt) && !live.relay.is_certain())
            .map(|(&attempt, _)| attempt)
            .collect();
        Some(PartReport {
            part: id,
            fence: leading.fence,
            seq: leading.report_seq,
            workflows,
            gaps,
            rows,
            workers: u32::try_from(workers.len()).unwrap_or(u32::MAX),
            cores,
            late_requests: late.map(|(_, (_, requests))| *requests).sum(),
            started,
            inquire,
            published,
            settled,
            steered,
            pauses,
            job_time,
            wait,
            share,
            lease: Some(self.config.execution_lease),
            stocks,
            extended_by,
            may_move,
            needs_offer,
        })
    }
}
