//! The review of a part, which is the share of a job that runs in one datacenter.
//!
//! The review collects the facts about the part, lets [`decide`] choose an action, and carries the
//! action out. This module also handles the committed moves and ends of parts.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{
    DatacenterId, EndStatus, FailureCause, JobId, PartId, PartIndex, Time, WorkflowIndex,
};
use hyperscale_plan::{DataIndex, Datacenters, Plan, Slice, UniqueRows};
use hyperscale_wire::RowsUsed;

use crate::io::Event;
use crate::owner::OwnedJob;
use crate::owner::cleanup::{CLEANUP_WAIT, cleanup_status};
use crate::owner::decide::{PartAction, PartFacts, decide};
use crate::state::{Entry, Job, PartEnd};
use crate::{Gate, JobChange, ProposalSubject};

impl Gate {
    pub(super) fn end_part(&mut self, now: Time, part: PartId, end: PartEnd) {
        let PartId { job, part: index } = part;
        let Some(fence) = self.owned_jobs.get(&job).map(OwnedJob::fence) else { return };
        let subject = ProposalSubject::Job(JobChange::EndPart, job, u64::from(index.0));
        self.propose(now, subject, &Entry::PartEnded { job, fence, part: index, end });
    }

    pub(super) fn review_part(&mut self, now: Time, part: PartId) {
        // Without a plan, the owner can only end the job.
        if let Some(error) =
            self.owned_jobs.get(&part.job).and_then(|owned| owned.plan_error.as_ref())
        {
            if self.state.jobs.get(&part.job).is_some_and(|job| job.is_open(part.part)) {
                let cause = FailureCause::Lost { message: error.to_string() };
                self.give_up(now, part, EndStatus::Failed { cause }, None);
            }
            return;
        }

        if let Some(facts) = self.part_facts(now, part) {
            self.carry_out(now, part, decide(&facts));
        }
    }

    /// Collects the input of [`decide`], and starts the timers for acceptance, silence, and loss.
    fn part_facts(&mut self, now: Time, part: PartId) -> Option<PartFacts> {
        let loss = self.track_loss(now, part);
        let silence = self.track_silence(now, part);
        let index = usize::from(part.part.0);
        let state = self.state.jobs.get(&part.job)?;
        let (target, end) = state.parts.get(index)?;
        let progress = self.owned_jobs.get_mut(&part.job)?.parts.get_mut(index)?;
        let asked_since = *progress.asked_since.get_or_insert(now);

        let owned = self.owned_jobs.get(&part.job)?;
        let progress = owned.parts.get(index)?;
        let run = &owned.plan.run;
        let stop = self
            .stop_for_lost_attachment(now, part)
            .or_else(|| state.stop())
            .or_else(|| self.abort_of_script(part.job));

        // Nearer datacenters wait for the farthest one, so that all start together.
        let latency = self.datacenters.one_way_latency(&target.datacenter);
        let start_delay = self.farthest_latency(state).saturating_sub(latency);

        // A scheduled start shifts all time limits. Without a schedule, 0 is a wall-clock time in
        // the past, which results in no delay. `waits_from` is when the job was accepted, or last
        // returned by a datacenter.
        let start_at = run.start_at.unwrap_or(0);
        let scheduled_delay = Duration::from_millis(start_at.saturating_sub(state.waits_from.0));
        let waited = self.since(now, state.waits_from);

        let are_all_accepted = owned
            .parts
            .iter()
            .zip(&state.parts)
            .all(|(progress, (_, end))| progress.is_accepted || end.is_some());
        // A datacenter that is fetching the plan's blobs is not late, however far away it is.
        let heard_at = progress.fetched_at.map_or(asked_since, |at| at.max(asked_since));

        // A response can take two round trips: one for the offer, and one to fetch the plan.
        let resend = self.config.resend + latency * 4;
        let is_command_due = progress.commanded_at.is_none_or(|sent| now >= sent + resend)
            && progress.next_offer_at.is_none_or(|earliest| now >= earliest);
        let report = progress.report.as_ref();
        // A part is steered once it has confirmed the latest pause, resume, or scaling.
        let is_steered = progress.is_steered(state.steering_version());
        let lacks_workflow_results = !self.missing_workflow_results(part).is_empty();

        let is_dispensable = match target.cleanup {
            Some(_) => report.is_none() && now.since(heard_at) >= CLEANUP_WAIT,
            None => silence.is_some_and(|time| self.is_best_effort_met_without(now, part, time)),
        };

        Some(PartFacts {
            is_ended: end.is_some(),
            // After a change of leader or owner, only another offer tells the datacenter where to
            // send the remaining metrics.
            needs_statistics: progress.needs_offer
                && end.as_ref().is_some_and(|end| !owned.statistics.is_complete(&end.attempts)),
            reported: progress.reported_end.as_ref().map(|(result, _)| result.status.clone()),
            stopped_for: state.stopped_at.map(|at| self.since(now, at)),
            stop_wait: self.config.stop_wait,
            waited,
            // Extensions of the deadline add up to less than a minute, which the five minutes of
            // `part_wait` cover.
            wait_max: run.deadline + self.config.part_wait + scheduled_delay,
            loss,
            is_dispensable,
            is_accepted: progress.is_accepted,
            is_refused: progress.next_offer_at.is_some(),
            needs_offer: progress.needs_offer,
            unanswered_for: now.since(heard_at),
            dispatch_wait: self.config.dispatch_wait,
            is_named: matches!(run.datacenters, Datacenters::Named(_)),
            // If the part is waiting for cores, another datacenter may be able to start it sooner.
            sooner: self.spillover_target(now, part),
            may_command: self.datacenters.leader_of(&target.datacenter).is_some() && is_command_due,
            needs_update: lacks_workflow_results
                || (progress.is_accepted && stop.is_none() && !is_steered),
            are_all_accepted,
            is_starting: state.is_starting,
            has_started: report.is_some_and(|report| report.started.is_some()),
            until_start: Duration::from_millis(start_at.saturating_sub(self.wall_time(now).0)),
            start_margin: self.config.start_margin + start_delay,
            has_workflows_to_stop: state
                .stopped_workflows
                .iter()
                .any(|(workflow, _)| progress.runs(*workflow)),
            stop,
        })
    }

    /// The highest one-way latency to the datacenters of a job's open parts.
    fn farthest_latency(&self, job: &Job) -> Duration {
        let open_parts = job.parts.iter().filter(|(_, end)| end.is_none());
        let latencies =
            open_parts.map(|(target, _)| self.datacenters.one_way_latency(&target.datacenter));
        latencies.max().unwrap_or_default()
    }

    fn carry_out(&mut self, now: Time, part: PartId, action: PartAction) {
        match action {
            PartAction::Wait => {}
            PartAction::End(status) => self.end_as_reported(now, part, status),
            PartAction::Withdraw(status) => self.end_part(now, part, PartEnd::new(status)),
            PartAction::GiveUp(status, loss) => self.give_up(now, part, status, loss),
            PartAction::Move => {
                if let Some(progress) = self.part_progress_mut(part) {
                    // If no other datacenter is left, this one gets another full wait.
                    progress.asked_since = Some(now);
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
        let Some(owned) = self.owned_jobs.get(&part.job) else { return };
        let Some(progress) = owned.parts.get(usize::from(part.part.0)) else { return };
        let Some((result, _)) = &progress.reported_end else { return };

        let cleanup = self.state.jobs.get(&part.job).and_then(|job| job.cleanup(part.part));
        let end = PartEnd {
            status: cleanup.map_or(status, |cleanup| cleanup_status(cleanup, &result.report)),
            is_missing: false,
            loss: None,
            was_returned: false,
            interrupted: result.report.interrupted.clone(),
            rows: result.report.rows.clone(),
            late_requests: result.report.late_requests,
            attempts: result.attempts.clone(),
        };
        self.end_part(now, part, end);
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
        let from = self
            .state
            .jobs
            .get(&job)
            .and_then(|job| job.parts.get(usize::from(part.0)))
            .map_or_else(String::new, |(target, _)| target.datacenter.to_string());
        self.follow_parts(job);
        let text = if was_returned {
            format!("{from} has no free cores yet, trying {to} instead")
        } else {
            format!("{from} did not accept its part in time, trying {to} instead")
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

        let name = self
            .state
            .jobs
            .get(&job)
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
        for (source, rows) in UniqueRows::of(plan, index).finite_sources(draws) {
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
            batch: None,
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
