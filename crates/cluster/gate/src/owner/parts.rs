//! Parts of jobs: offering, starting, stopping, moving, and giving them up, and processing the
//! reports of their datacenters.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::Delta;
use hyperscale_model::{
    AttemptId, BlobHash, DatacenterId, DeltaSeq, EndStatus, FailureCause, Fence, JobClock, JobId,
    NodeId, PartId, PartIndex, Pressure, Time, WorkflowIndex,
};
use hyperscale_plan::{DataIndex, Datacenters, Plan, Slice, UniqueRows};
use hyperscale_wire::{
    GateToManager, Message, PartOffer, PartReport, PartResult, PartTerms, RefusePart, Resumption,
    Revision, RowsUsed, StopMode, StopReason, Tenant, WorkflowState,
};

use crate::io::Event;
use crate::owner::decide::{Command, PartAction, PartFacts, decide};
use crate::owner::loss::is_movable;
use crate::owner::report_events::changes;
use crate::owner::{OwnedJob, PartProgress, WORKFLOW_ENDED};
use crate::replicas::Change;
use crate::state::{Entry, Job, PartEnd, Target};
use crate::workflow_results::WorkflowResult;
use crate::{Gate, JobChange, ProposalSubject};

/// Corrects the report of a leader that has yet to receive a pause. The pause counts from the time
/// at which it was ordered, so a start that has become due since then will not be due after all.
fn keep_waiting(report: &mut PartReport, before: Option<&PartReport>) {
    for (at, workflow) in report.workflows.iter_mut().enumerate() {
        let old = before.and_then(|before| before.workflows.get(at));
        if workflow.state == WorkflowState::Ready
            && old.is_none_or(|old| old.state == WorkflowState::Waiting)
        {
            workflow.state = WorkflowState::Waiting;
        }
    }
}

impl Gate {
    pub(crate) fn on_part_accepted(&mut self, now: Time, part: PartId, fence: Fence) {
        let Some(state) = self.state.jobs.get(&part.job) else { return };
        if state.fence != fence {
            return; // The response to a previous owner's offer.
        }
        let name = state.parts.get(usize::from(part.part.0)).map(|(t, _)| t.datacenter.clone());
        let Some(owned) = self.part_progress_mut(part) else { return };
        if owned.needs_offer {
            (owned.needs_offer, owned.commanded_at) = (false, None);
        }
        if !owned.is_accepted {
            (owned.is_accepted, owned.commanded_at) = (true, None);
            let took = owned.asked_since.map(|since| now.since(since));
            if let Some((name, took)) = name.zip(took) {
                self.on_dispatched(now, &name, took);
                let text = format!("{name} accepted its part");
                self.add_job_event(now, part.job, "part_accepted", text);
            }
        }
    }

    pub(crate) fn on_part_refused(
        &mut self,
        now: Time,
        part: PartId,
        fence: Fence,
        why: RefusePart,
    ) {
        let Some(state) = self.state.jobs.get(&part.job).filter(|job| job.fence == fence) else {
            return;
        };
        let attempts = Vec::new();
        let message = match why {
            RefusePart::BadPlan { message } => message,
            // The part is offered again later, to the leader at that time.
            RefusePart::NotLeader { .. } | RefusePart::NotReady { .. } => return,
            RefusePart::Unknown => {
                let known = self.part_progress_mut(part);
                return known
                    .into_iter()
                    .for_each(|it| it.unknown_since = it.unknown_since.or(Some(now)));
            }
        };
        if state.ended.is_none() {
            let cause = FailureCause::Placement { reasons: vec![message] };
            let end = PartEnd {
                status: EndStatus::Failed { cause },
                is_missing: false,
                loss: None,
                was_returned: false,
                gaps: Vec::new(),
                rows: Vec::new(),
                late_requests: 0,
                attempts,
            };
            self.end_part(now, part, end);
        }
    }

    /// Counts a blob request as progress of the parts offered to that datacenter.
    pub(crate) fn note_fetch(&mut self, now: Time, from: NodeId, hash: BlobHash, offset: u64) {
        for (job, owned) in &mut self.owned_jobs {
            let Some(state) = self.state.jobs.get(job) else { continue };
            let waiting =
                owned.parts.iter_mut().zip(&state.parts).filter(|(known, (target, end))| {
                    let leader = self.datacenters.known_leader(&target.datacenter);
                    !known.is_accepted && end.is_none() && leader.is_some_and(|l| l.node == from)
                });
            for (known, _) in waiting {
                if hash != state.plan && !owned.plan.blobs().contains(&hash) {
                    continue;
                }
                // A repeated offset is not progress: the responses are being lost.
                let furthest = known.fetched.get(&hash);
                if furthest.is_none_or(|furthest| offset > *furthest) {
                    known.fetched.insert(hash, offset);
                    known.fetched_at = Some(now);
                }
            }
        }
    }

    pub(super) fn end_part(&mut self, now: Time, part: PartId, end: PartEnd) {
        let (job, index) = (part.job, part.part);
        let Some(fence) = self.owned_jobs.get(&job).map(OwnedJob::fence) else { return };
        let subject = ProposalSubject::Job(JobChange::EndPart, job, u64::from(index.0));
        self.propose(now, subject, &Entry::PartEnded { job, fence, part: index, end });
    }

    pub(crate) fn on_report(&mut self, now: Time, from: NodeId, mut report: PartReport) {
        let (part, fence) = (report.part, report.fence);
        self.stop_abandoned_part(now, from, part);
        let Some(owned) = self.owned_jobs.get_mut(&part.job) else { return };
        let uncounted: Vec<AttemptId> = (report.inquire.iter().copied())
            .filter(|&attempt| owned.statistics.inquire(attempt))
            .collect();
        for attempt in uncounted {
            let (through, iterations, until) = (DeltaSeq::NONE, 0, Duration::ZERO);
            let pressure = Pressure::None;
            self.send(from, Message::DeltaAck { attempt, through, iterations, until, pressure });
        }
        let elapsed = self.elapsed(now, part.job);
        // With several parts, each event names its datacenter.
        let Some(state) = self.state.jobs.get(&part.job) else { return };
        if state.is_replaced(part.part) {
            return;
        }
        let target = state.parts.get(usize::from(part.part.0)).map(|(target, _)| target);
        let is_one_of_several = state.current_parts().count() > 1;
        let datacenter =
            target.filter(|_| is_one_of_several).map(|target| target.datacenter.clone());
        let Some(owned) = self.owned_jobs.get_mut(&part.job) else { return };
        let Some(known) = owned.parts.get_mut(usize::from(part.part.0)) else { return };
        if (fence, report.seq) <= known.last_seq {
            if fence < known.last_seq.0 {
                let held = known.last_seq.0;
                self.event(Event::StaleFence { from, fence, held });
            }
            return;
        }
        known.last_seq = (fence, report.seq);
        known.is_accepted = true;
        known.needs_offer |= report.needs_offer;
        known.most = (known.most.0.max(report.workers), known.most.1.max(report.cores));
        if report.steered < state.steering_version() && state.steering().is_paused {
            keep_waiting(&mut report, known.report.as_ref());
        }
        let before = known.report.replace(report.clone());
        if before.as_ref().map(|before| before.steered) != Some(report.steered) {
            known.commanded_at = None; // A newer load change may be waiting.
        }
        if let Some(job) = report.job_time {
            owned.job_time.get_or_insert(JobClock::new(now, job)).hear(now, job);
        }
        owned.queue_report(&report);
        let name_of = |node| self.datacenters.name_of(node);
        let events = changes(&owned.plan, before.as_ref(), &report, name_of);
        if events.iter().any(|(kind, _)| *kind == WORKFLOW_ENDED) {
            owned.resend_all(); // Other datacenters may depend on it.
        }
        for (kind, text) in events {
            let text = match &datacenter {
                Some(datacenter) => format!("{datacenter}: {text}"),
                None => text,
            };
            owned.add_job_event(elapsed, kind, text);
        }
        if let Some(at) = report.started
            && self.state.jobs.get(&part.job).is_some_and(|job| job.started.is_none())
        {
            let (job, fence) = (part.job, owned.fence);
            self.propose(
                now,
                ProposalSubject::Job(JobChange::Start, job, 0),
                &Entry::JobStarted { job, fence, part: part.part, at },
            );
        }
    }

    /// Stops a part that ended in the ledger while its datacenter was unreachable.
    fn stop_abandoned_part(&mut self, now: Time, leader: NodeId, part: PartId) {
        if !self.takes_part() {
            return;
        }
        let Some(state) = self.state.jobs.get(&part.job) else {
            return self.answer_after_read_barrier(
                now,
                part,
                leader,
                GateToManager::OrphanPart { part },
            );
        };
        if state.ended.is_some() {
            return self.send(leader, GateToManager::OrphanPart { part });
        }
        let end = state.parts.get(usize::from(part.part.0)).and_then(|(_, end)| end.as_ref());
        // The part may also have moved before its datacenter responded.
        let is_given_up = end.is_some_and(|end| end.is_missing) || state.is_moved(part.part);
        if is_given_up {
            let (fence, reason, mode) = (state.fence, StopReason::TimedOut, StopMode::Now);
            self.send(leader, GateToManager::StopPart { part, fence, reason, mode });
        }
    }

    /// Handles a message about an unknown job. It may be long forgotten, or this gate may be
    /// behind; then `answer`, which makes the manager forget the part, would lose a result. So the
    /// response waits for a read barrier in the ledger.
    fn answer_after_read_barrier(
        &mut self,
        now: Time,
        part: PartId,
        manager: NodeId,
        answer: GateToManager,
    ) {
        if self.takes_part() {
            self.unknown_parts.insert((part, manager), answer);
            let subject = ProposalSubject::ReadBarrier(part.job);
            self.propose(now, subject, &Entry::JobSought { job: part.job });
        }
    }

    /// The read barrier for a job is committed: responds to its managers if it is still unknown.
    pub(crate) fn on_read_barrier(&mut self, job: JobId) {
        let is_known = self.state.jobs.contains_key(&job);
        let answers: Vec<((PartId, NodeId), GateToManager)> =
            self.unknown_parts.extract_if(.., |(part, _), _| part.job == job).collect();
        for ((_, manager), answer) in answers {
            if !is_known {
                self.send(manager, answer);
            }
        }
    }

    pub(crate) fn on_part_ended(&mut self, now: Time, from: NodeId, result: PartResult) {
        let part = result.report.part;
        let Some(state) = self.state.jobs.get(&part.job) else {
            return self.answer_after_read_barrier(
                now,
                part,
                from,
                GateToManager::PartEndedAck { part },
            );
        };
        if state.ended.is_some() {
            self.send(from, GateToManager::PartEndedAck { part });
            return;
        }
        self.on_report(now, from, result.report.clone());
        let Some(owned) = self.part_progress_mut(part) else { return };
        owned.reported_end = Some((result, from));
    }

    pub(crate) fn on_delta(&mut self, now: Time, from: NodeId, delta: Box<Delta>) {
        let id = delta.attempt.shard;
        if !self.accepts_metrics_from(from, id.part_id()) {
            return;
        }
        let ended = (self.state.jobs.get(&id.job))
            .and_then(|job| job.parts.get(usize::from(id.part.0))?.1.as_ref());
        let is_beyond_end = ended.is_some_and(|end| {
            let last = end.attempts.iter().find(|(attempt, _)| *attempt == delta.attempt);
            last.is_none_or(|(_, last)| delta.seq > *last)
        });
        // What a finished result lacks must not be acknowledged.
        if let Some(owned) = self.owned_jobs.get_mut(&id.job).filter(|owned| owned.ending.is_none())
            && !is_beyond_end
            && owned.statistics.add(&delta)
        {
            owned.rates.add(now, &delta, owned.statistics.series().window());
            owned.changes.push(Change::Delta(delta));
            owned.note_advance(now, id.part);
        }
    }

    /// Whether a manager's metrics for a part count. Those of a deposed leader do not: its
    /// successor commits which deltas of an attempt count, based on an inquiry to this gate.
    fn accepts_metrics_from(&self, from: NodeId, part: PartId) -> bool {
        let index = usize::from(part.part.0);
        let target = self.state.jobs.get(&part.job).and_then(|job| job.parts.get(index));
        let leader =
            target.and_then(|(target, _)| self.datacenters.known_leader(&target.datacenter));
        let owned = self.owned_jobs.get(&part.job).and_then(|owned| owned.parts.get(index));
        match (leader, owned) {
            (Some(leader), Some(owned)) => leader.node == from && leader.fence >= owned.last_seq.0,
            (Some(_) | None, _) => false,
        }
    }

    pub(super) fn review_part(&mut self, now: Time, part: PartId) {
        if let Some(message) = self.owned_jobs.get(&part.job).and_then(|owned| owned.lost.clone()) {
            let parts = self.state.jobs.get(&part.job).map(|job| &job.parts);
            let is_open = |parts: &Vec<(_, Option<PartEnd>)>| {
                parts.get(usize::from(part.part.0)).is_some_and(|(_, end)| end.is_none())
            };
            if parts.is_some_and(is_open) {
                let cause = FailureCause::Lost { message };
                self.give_up(now, part, EndStatus::Failed { cause }, None);
            }
            return;
        }
        if let Some(facts) = self.part_facts(now, part) {
            self.carry_out(now, part, decide(&facts));
        }
    }

    /// Collects the input of [`decide`], and starts the timers for acceptance and loss.
    fn part_facts(&mut self, now: Time, part: PartId) -> Option<PartFacts> {
        let (index, loss) = (usize::from(part.part.0), self.track_loss(now, part));
        let state = self.state.jobs.get(&part.job)?;
        let (target, end) = state.parts.get(index)?;
        let datacenter = &target.datacenter;
        let (has_leader, way) = (
            self.datacenters.leader_of(datacenter).is_some(),
            self.datacenters.one_way_latency(datacenter),
        );
        // Nearer datacenters wait for the farthest one, so that all start together.
        let open = state.parts.iter().filter(|(_, end)| end.is_none());
        let farthest =
            open.map(|(target, _)| self.datacenters.one_way_latency(&target.datacenter)).max();
        let farther = farthest.unwrap_or_default().saturating_sub(way);
        let waited = self.since(now, state.waits_from);
        let stopped_for = state.stopped_at.map(|at| self.since(now, at));
        let elapsed = state.started.map(|_| self.elapsed(now, part.job));
        let (wall, has_settled) =
            (self.wall_time(now), !self.missing_workflow_results(part).is_empty());
        let sooner = self.spillover_target(now, part);
        let stop = state.stop().or_else(|| self.abort_of_script(part.job));

        let owned = self.owned_jobs.get_mut(&part.job)?;
        let run = &owned.plan.run;
        // A scheduled start shifts all time limits.
        let start_at = run.start_at.unwrap_or(0);
        let ahead = Duration::from_millis(start_at.saturating_sub(state.waits_from.0));
        let is_dispensable = run.best_effort.is_some_and(|effort| {
            // Ends that were reported to a previous owner are only in the ledger.
            let has_reported = |(known, (_, end)): &(&PartProgress, &(_, Option<PartEnd>))| {
                let is_move = end.as_ref().is_some_and(PartEnd::is_move);
                let is_recorded = end.as_ref().is_some_and(PartEnd::has_reported);
                is_recorded || (known.reported_end.is_some() && !is_move)
            };
            let reported = owned.parts.iter().zip(&state.parts).filter(has_reported).count();
            let waited = elapsed.unwrap_or(waited.saturating_sub(ahead));
            waited >= effort.deadline && reported >= usize::from(effort.min_datacenters)
        });
        let are_all_accepted = (owned.parts.iter().zip(&state.parts))
            .all(|(known, (_, end))| known.is_accepted || end.is_some());
        let known = owned.parts.get_mut(index)?;
        let asked_since = *known.asked_since.get_or_insert(now);
        // A datacenter that is fetching the plan's blobs is not late, however far away it is.
        let heard_at = known.fetched_at.map_or(asked_since, |at| at.max(asked_since));
        // Two round trips: one for the offer, one to fetch the plan.
        let resend = self.config.resend + way * 4;
        let is_answered = known.commanded_at.is_none_or(|sent| now >= sent + resend);
        let report = known.report.as_ref();
        let is_steered = known.is_steered(state.steering_version());
        Some(PartFacts {
            is_ended: end.is_some(),
            needs_statistics: known.needs_offer
                && end.as_ref().is_some_and(|end| !owned.statistics.is_complete(&end.attempts)),
            reported: known.reported_end.as_ref().map(|(result, _)| result.status.clone()),
            stopped_for,
            stop_wait: self.config.stop_wait,
            waited,
            wait_max: run.deadline + self.config.part_wait + ahead,
            loss,
            is_dispensable,
            is_accepted: known.is_accepted,
            needs_offer: known.needs_offer,
            unanswered_for: now.since(heard_at),
            dispatch_wait: self.config.dispatch_wait,
            is_named: matches!(run.datacenters, Datacenters::Named(_)),
            sooner,
            may_command: has_leader && is_answered,
            needs_update: has_settled || (known.is_accepted && stop.is_none() && !is_steered),
            are_all_accepted,
            is_starting: state.is_starting,
            has_started: report.is_some_and(|report| report.started.is_some()),
            until_start: Duration::from_millis(start_at.saturating_sub(wall.0)),
            start_margin: self.config.start_margin + farther,
            has_workflows_to_stop: state.stopped_workflows.iter().any(|(w, _)| known.runs(*w)),
            stop,
        })
    }

    fn carry_out(&mut self, now: Time, part: PartId, action: PartAction) {
        match action {
            PartAction::Wait => {}
            PartAction::End(status) => self.end_as_reported(now, part, status),
            PartAction::GiveUp(status, loss) => self.give_up(now, part, status, loss),
            PartAction::Move => {
                if let Some(known) = self.part_progress_mut(part) {
                    known.asked_since = Some(now); // Retried here if no other is left.
                }
                self.move_part(now, part.job, part.part);
            }
            PartAction::PlaceAgain => self.place_returned(now, part.job, part.part),
            PartAction::AskStart => {
                let Some(fence) = self.owned_jobs.get(&part.job).map(OwnedJob::fence) else {
                    return;
                };
                let entry = Entry::StartAsked { job: part.job, fence };
                self.propose(now, ProposalSubject::Job(JobChange::AskStart, part.job, 0), &entry);
            }
            PartAction::SendCommands(commands) => self.send_commands(now, part, commands),
        }
    }

    fn end_as_reported(&mut self, now: Time, part: PartId, status: EndStatus) {
        let known = self.part_progress_mut(part).and_then(|known| known.reported_end.as_ref());
        let Some((result, _)) = known else { return };
        let end = PartEnd {
            status,
            is_missing: false,
            loss: None,
            was_returned: false,
            gaps: result.report.gaps.clone(),
            rows: result.report.rows.clone(),
            late_requests: result.report.late_requests,
            attempts: result.attempts.clone(),
        };
        self.end_part(now, part, end);
    }

    fn send_commands(&mut self, now: Time, part: PartId, commands: Vec<Command>) {
        let Some(state) = self.state.jobs.get(&part.job) else { return };
        let Some((target, _)) = state.parts.get(usize::from(part.part.0)) else { return };
        let Some(leader) = self.datacenters.leader_of(&target.datacenter) else { return };
        let Some(owned) = self.owned_jobs.get(&part.job) else { return };
        let Some(known) = owned.parts.get(usize::from(part.part.0)) else { return };
        let fence = state.fence;
        let mut messages = Vec::new();
        let mut spilled_to = None;
        for command in commands {
            match command {
                Command::Update => {
                    let steering = state.steering();
                    let is_steered = known.is_steered(steering.version);
                    if known.is_accepted && !state.is_stopping() && !is_steered {
                        messages.push(GateToManager::SteerPart { part, fence, steering });
                    }
                    messages.extend(self.missing_workflow_results(part).into_iter().map(
                        |settled| {
                            let WorkflowResult { workflow, status, published } = settled;
                            GateToManager::SettleWorkflow {
                                part,
                                fence,
                                workflow,
                                status,
                                published,
                            }
                        },
                    ));
                }
                Command::Offer => messages.push(GateToManager::OfferPart(Box::new(PartOffer {
                    part,
                    owner: self.config.node,
                    fence,
                    plan: state.plan,
                    slice: target.slice.clone(),
                    rows: target.rows.clone(),
                    is_shared: self.is_shared(part.job),
                    window: self.config.window,
                    secrets: owned.secrets.clone(),
                    tenant: Tenant {
                        client: Some(state.key.client.clone()),
                        cores_max: self.config.allowances.cores.of(&state.key.client),
                        gates_are_current: self.peers.are_current(),
                    },
                    terms: self.terms(state, target, &owned.plan),
                    // Without a move, a start is only decided once all parts are accepted.
                    is_known: state.is_starting
                        && (known.is_accepted
                            || known.report.is_some()
                            || state.latest_parts().count() == state.parts.len()),
                    resumes: target.continues.as_ref().map(|(_, workflows)| Resumption {
                        job_time: self.elapsed(now, part.job),
                        workflows: workflows.clone(),
                    }),
                }))),
                Command::Stop(reason, mode) => {
                    messages.push(GateToManager::StopPart { part, fence, reason, mode });
                }
                Command::Start(start_in) => {
                    messages.push(GateToManager::StartPart { part, fence, start_in });
                }
                Command::StopWorkflows => {
                    let stops = state.stopped_workflows.iter().filter(|(w, _)| known.runs(*w));
                    messages.extend(stops.cloned().map(|(workflow, by)| {
                        GateToManager::StopWorkflow { part, fence, workflow, by }
                    }));
                }
                Command::GiveBack(to) => {
                    let (reason, mode) = (StopReason::Returned, StopMode::Now);
                    messages.push(GateToManager::StopPart { part, fence, reason, mode });
                    spilled_to = Some(to);
                }
            }
        }
        if let Some(known) = self.part_progress_mut(part) {
            known.commanded_at = Some(now);
        }
        if let Some(to) = spilled_to {
            self.datacenters.on_spill(now, &to);
        }
        messages.into_iter().for_each(|message| self.send(leader, message));
    }

    fn terms(&self, job: &Job, target: &Target, plan: &Plan) -> PartTerms {
        let is_known = self.peers.revision().min(self.datacenters.revision(&target.datacenter))
            >= Revision::RECOVERY;
        let shares = job.latest_parts().count();
        PartTerms {
            stocks: target.stocks.clone(),
            start_wait: if is_known && shares > 1 {
                self.config.start_wait
            } else {
                Duration::ZERO
            },
            may_move: is_known && self.datacenters.count() > shares && is_movable(plan),
        }
    }

    /// Handles a committed move, which has added a new part in another datacenter.
    pub(crate) fn on_part_moved(
        &mut self,
        now: Time,
        job: JobId,
        part: PartIndex,
        to: &DatacenterId,
        was_returned: bool,
    ) {
        let from = (self.state.jobs.get(&job))
            .and_then(|job| job.parts.get(usize::from(part.0)))
            .map_or_else(String::new, |(target, _)| target.datacenter.to_string());
        self.follow_parts(job);
        let text = match was_returned {
            true => format!("{from} has no free cores yet, trying {to} instead"),
            false => format!("{from} did not accept its part in time, trying {to} instead"),
        };
        if self.owned_jobs.contains_key(&job) {
            self.event(Event::PartMoved { job, to: to.clone() });
        }
        self.add_job_event(now, job, "part_moved", text);
    }

    pub(crate) fn on_part_end_committed(
        &mut self,
        now: Time,
        job: JobId,
        part: PartIndex,
        end: &PartEnd,
    ) {
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.statistics.close(&end.attempts);
            owned.note_advance(now, part);
        }
        let name = (self.state.jobs.get(&job))
            .and_then(|job| job.parts.get(usize::from(part.0)))
            .map_or_else(String::new, |(target, _)| target.datacenter.to_string());
        if let Some(loss) = end.loss {
            let text = format!("{name} was given up: it {}", loss.words());
            return self.add_job_event(now, job, "datacenter", text);
        }
        let text = format!("{name} finished its part: {}", end.status.as_str());
        self.add_job_event(now, job, "part_ended", text);
    }
}

/// The unique rows of a missing part: all rows not reported as sent count as possibly sent.
pub(super) fn rows_of_missing(plan: &Plan, draws: &Slice, reported: &[RowsUsed]) -> Vec<RowsUsed> {
    let mut owned: BTreeMap<DataIndex, u64> = BTreeMap::new();
    for index in 0..plan.workflows.len() {
        let index = WorkflowIndex(u16::try_from(index).unwrap_or(u16::MAX));
        for (source, rows) in UniqueRows::of(plan, index).ending(draws) {
            *owned.entry(source).or_default() += rows;
        }
    }
    let of_source = |(source, rows): (DataIndex, u64)| {
        let known = reported.iter().find(|used| used.source == source);
        let sent = known.map_or(0, |used| used.sent);
        RowsUsed { source, sent, possibly_sent: rows.saturating_sub(sent) }
    };
    owned.into_iter().map(of_source).collect()
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::expr::{Expr, Var};
    use hyperscale_plan::{DataSource, OnEnd, Pick};

    use super::*;

    #[test]
    fn dat_01_unreported_rows_of_a_missing_part_count_as_possibly_sent() {
        let mut plan = hyperscale_testkit::plan(vec![hyperscale_testkit::workflow("a")]);
        plan.data = vec![DataSource {
            name: "users".to_owned(),
            blob: hyperscale_model::BlobHash([0; 32]),
            rows: 1_000,
            columns: None,
            pick: Pick::Unique,
            on_end: OnEnd::Stop,
            per: hyperscale_plan::Per::Iteration,
        }];
        let source = DataIndex(0);
        plan.workflows[0].steps = vec![hyperscale_plan::Step {
            name: None,
            when: Some(Expr::Var(Var::Row(source))),
            action: hyperscale_plan::Action::Pause(hyperscale_plan::Pause::Constant(
                Duration::ZERO,
            )),
        }];
        let half = &Slice::whole().split_evenly(2)[1];

        let silent = rows_of_missing(&plan, half, &[]);
        let reported =
            rows_of_missing(&plan, half, &[RowsUsed { source, sent: 100, possibly_sent: 3 }]);

        assert_eq!(silent, [RowsUsed { source, sent: 0, possibly_sent: 500 }]);
        assert_eq!(reported, [RowsUsed { source, sent: 100, possibly_sent: 400 }]);
    }
}
