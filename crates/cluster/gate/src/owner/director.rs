//! Passes on the commands of a job's director, and stops a job whose director is silent.
//! Afterwards, the commands stand in for the stages of a ramp.

use std::time::Duration;

use hyperscale_model::{JobId, Time};
use hyperscale_plan::{DIRECTOR_SILENCE_MAX, Load, Plan, Rounding, Slice, Stage, VuRecord};

use crate::owner::OwnedJob;
use crate::state::{DirectionEnd, Entry, Job};
use crate::{Gate, JobChange, ProposalSubject};

impl Gate {
    pub(crate) fn on_directed(&mut self, now: Time, job: JobId) {
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.director_silent_since = now;
            owned.resend_all();
        }
    }

    pub(crate) fn on_direction_ended(&mut self, now: Time, job: JobId, end: DirectionEnd) {
        self.add_job_event(now, job, "stopping", end.in_words());
        self.fail_steers(job);
        if let Some(owned) = self.owned_jobs.get_mut(&job) {
            owned.resend_all();
        }
    }

    /// Proposes to stop a job that needs its director, once that has been silent for too long.
    pub(super) fn review_director(&mut self, now: Time, job: JobId) {
        if !self.owned_jobs.get(&job).is_some_and(|owned| owned.plan.policies().needs_director) {
            return;
        }
        let accepts_commands = self.why_not_ready().is_none();
        let Some(state) = self.state.jobs.get(&job) else { return };
        let Some(owned) = self.owned_jobs.get_mut(&job) else { return };

        // The director is not to blame while the gates cannot commit its commands.
        if !accepts_commands {
            owned.director_silent_since = now;
        }
        let is_silent = now.since(owned.director_silent_since) >= DIRECTOR_SILENCE_MAX;
        if is_silent && !state.is_stopping() && state.has_open_parts() {
            let fence = owned.fence;
            let sequence = state.direction.sequence;
            let entry = Entry::DirectorLost { job, fence, sequence, at: self.wall_time(now) };
            self.propose(now, ProposalSubject::Job(JobChange::LoseDirector, job, 0), &entry);
        }
    }
}

impl OwnedJob {
    /// Gives a result's plan the stages that the director has set. A planned load that it has only
    /// taken over gets none, because such a job is like a scaled one.
    pub(super) fn with_directed_stages(&self, mut plan: Plan, state: &Job) -> Plan {
        let mut loads = self.plan.workflows.iter().map(|workflow| &workflow.load);
        if !loads.all(|load| matches!(load, Load::ExternallyControlled { .. })) {
            return plan;
        }

        let workflows = plan.workflows.iter_mut().zip(&state.direction.records);
        for (index, (workflow, record)) in workflows.enumerate() {
            if let Some(start) = self.workflow_start(index) {
                workflow.load = directed_ramp(&workflow.load, record, start);
            }
        }
        plan
    }
}

/// The ramp that commands have made of a constant load, which began at the job time `start`. This
/// ignores pauses, because the ramp of a paused job is not analyzed.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs fit in a u32")]
fn directed_ramp(load: &Load, record: &VuRecord, start: Duration) -> Load {
    let start_vus = load.vus_at(Duration::ZERO).unwrap_or(0);
    let periods = record.periods(&Slice::whole(), load.duration(), |at| at.saturating_sub(start));
    let first_command = periods.first().map_or(load.duration(), |period| period.time.start);

    let mut stages = vec![Stage { to: start_vus, over: first_command }];
    for period in periods {
        let to = period.vus.round() as u32;
        stages.push(Stage { to, over: Duration::ZERO });
        stages.push(Stage { to, over: period.time.end.saturating_sub(period.time.start) });
    }
    Load::RampingVus {
        start_vus,
        stages,
        graceful_ramp_down: Duration::ZERO,
        rounding: Rounding::Nearest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn commands_become_steps_that_count_from_the_start_of_the_load() {
        let load = Load::ExternallyControlled { vus: 0, max_vus: 1, duration: 6 * SECOND };
        let mut record = VuRecord::default();
        for (second, vus) in [(11_u32, 5), (13, 20), (14, 2)] {
            record.push(second * SECOND, vus, &[]);
        }

        let ramp = directed_ramp(&load, &record, 10 * SECOND);

        let middles = (0..6_u32).map(|second| second * SECOND + SECOND / 2);
        let vus: Vec<u32> = middles.filter_map(|at| ramp.vus_at(at)).collect();
        assert_eq!(vus, [0, 5, 5, 20, 2, 2]);
        assert_eq!(ramp.duration(), load.duration());
    }
}
