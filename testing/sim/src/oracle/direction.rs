//! Checks that a job follows the commands of its director.
//!
//! The contents of the commands come from the client. The gates' ledger only tells which of them
//! were committed, and when. A command may apply from the time at which it was first sent, and must
//! apply soon after its commit, so the checks allow both the old and the new VUs in between.

mod account;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_api::Directive;
use hyperscale_gate::state::{DirectionEnd, Job};
use hyperscale_model::{JobId, PartIndex, Time, WorkflowIndex};
use hyperscale_plan::{DIRECTOR_SILENCE_MAX, Workflow};

use self::account::PartClock;
use super::Oracle;
use crate::engine::SentLoad;
use crate::invariant::{CheckResult, violation};

/// Time for a committed command to reach all workers, without faults.
const DELIVERY_TIME: Duration = Duration::from_millis(500);
/// Time for the owner to notice a silent director, and to commit the stop.
const SILENCE_SLACK: Duration = Duration::from_secs(3);
const NEVER: Time = Time::from_secs(1_000_000);

/// The ground truth about a job's director.
#[derive(Debug, Default)]
pub(super) struct DirectionTruth {
    /// Each command by its number, with the time at which it was first sent.
    sent: BTreeMap<u64, (Time, Directive)>,
    committed: Vec<CommittedCommand>,
    /// The time of the job's acceptance, or of the last commit of a command.
    silent_since: Option<Time>,
    /// The times at which single workflows were cancelled.
    cancelled_at: BTreeMap<WorkflowIndex, Time>,
    clocks: BTreeMap<PartIndex, PartClock>,
}

#[derive(Debug)]
struct CommittedCommand {
    directive: Directive,
    sent_at: Time,
    committed_at: Time,
}

/// A workflow's number of VUs, and the time in which it may apply.
#[derive(Debug)]
struct Level {
    /// `None` for the planned load.
    vus: Option<u32>,
    period: Range<Time>,
}

impl DirectionTruth {
    fn last_sequence(&self) -> u64 {
        self.committed.last().map_or(0, |command| command.directive.sequence)
    }

    /// Records and checks the job's state after an entry of the gates.
    pub(super) fn on_job(&mut self, now: Time, id: JobId, job: &Job) -> CheckResult {
        for (workflow, _) in &job.stopped_workflows {
            self.cancelled_at.entry(*workflow).or_insert(now);
        }

        let silent_since = *self.silent_since.get_or_insert(now);
        let is_given_up = job.direction.end == Some(DirectionEnd::Lost);
        if is_given_up && now + DELIVERY_TIME < silent_since + DIRECTOR_SILENCE_MAX {
            return Err(violation!(
                DirectedJobEnds,
                "{id} has given up its director, which was alive at {silent_since}"
            ));
        }

        let last = self.last_sequence();
        let sequence = job.direction.sequence;
        if sequence == last {
            return Ok(());
        }
        let Some((sent_at, directive)) = self.sent.remove(&sequence).filter(|_| sequence > last)
        else {
            return Err(violation!(LoadAsDirected, "{id} obeys command {sequence} after {last}"));
        };
        if directive.finish && !job.is_stopping() {
            return Err(violation!(DirectedJobEnds, "{id} ignores the command to finish"));
        }

        self.committed.push(CommittedCommand { directive, sent_at, committed_at: now });
        self.silent_since = Some(now);
        Ok(())
    }

    /// INV-12: a command that a gate has confirmed is committed.
    pub(super) fn check_confirmed(&self, id: JobId, sequence: u64) -> CheckResult {
        if sequence > self.last_sequence() {
            return Err(violation!(
                Durability,
                "command {sequence} of {id} was confirmed but not committed"
            ));
        }
        Ok(())
    }
}

impl Oracle {
    pub(crate) fn on_command_sent(&mut self, now: Time, job: JobId, directive: &Directive) {
        let sent = &mut self.jobs.entry(job).or_default().direction.sent;
        sent.entry(directive.sequence).or_insert_with(|| (now, directive.clone()));
    }

    /// DIR-1: in the step that begins `at`, an attempt runs at most its share of the directed VUs.
    pub(super) fn check_directed_load(
        &self,
        at: Time,
        sent: &SentLoad,
        workflow: &Workflow,
    ) -> CheckResult {
        let SentLoad { attempt, vus, .. } = *sent;
        let planned = workflow.load.vus_at(sent.load_time.start).unwrap_or(0);
        let levels = self.levels_of(attempt.shard.job, workflow);
        let current = levels.iter().filter(|level| level.period.contains(&at));
        let directed = current.map(|level| level.vus.unwrap_or(planned)).max().unwrap_or(0);

        let allowed = self.attempts[&attempt].slice.count(directed.into());
        if vus > allowed {
            return Err(violation!(
                LoadAsDirected,
                "{attempt} runs {vus} VUs at {at}, but its share of {directed} is {allowed}"
            ));
        }
        Ok(())
    }

    /// DIR-3: a job that needs its director stops once that has been silent for too long.
    pub(super) fn check_silent_directors(&self, now: Time, excused_until: Time) -> CheckResult {
        for (id, job) in &self.gates.jobs {
            let needs_director = self.plan_of(*id).is_some_and(|plan| plan.policies.needs_director);
            let is_running = !job.is_stopping() && job.parts.iter().any(|(_, end)| end.is_none());

            if needs_director
                && is_running
                && let Some(since) = self.jobs[id].direction.silent_since
                && now > since.max(excused_until) + DIRECTOR_SILENCE_MAX + SILENCE_SLACK
            {
                return Err(violation!(
                    DirectedJobEnds,
                    "{id} still runs, although its director has been silent since {since}"
                ));
            }
        }
        Ok(())
    }

    /// The levels of a workflow in order. Their periods overlap while a command is on its way.
    fn levels_of(&self, job: JobId, workflow: &Workflow) -> Vec<Level> {
        let mut levels = Vec::new();
        let mut current = Level { vus: None, period: Time::ZERO..NEVER };

        for command in &self.jobs[&job].direction.committed {
            let Directive { vus, finish, .. } = &command.directive;
            let vus = if *finish { Some(0) } else { vus.get(&workflow.name).copied() };
            if vus.is_some() {
                current.period.end = self.faults.delivered_by(command.committed_at, DELIVERY_TIME);
                levels.push(current);
                current = Level { vus, period: command.sent_at..NEVER };
            }
        }

        levels.push(current);
        levels
    }
}
