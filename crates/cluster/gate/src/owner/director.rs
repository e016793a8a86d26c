//! Passes on the commands of a job's director, and stops a job whose director is silent.
//! Afterwards, the commands stand in for the stages of a ramp.

use std::time::Duration;

use hyperscale_model::{JobId, Time, WorkflowIndex};
use hyperscale_plan::{DIRECTOR_SILENCE_MAX, Load, Plan, PlannedLoad, Rounding, Stage};
use hyperscale_results::timeline::Timeline;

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
        if !self.owned_jobs.get(&job).is_some_and(|owned| owned.plan.policies.needs_director) {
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
    pub(super) fn with_directed_stages(
        &self,
        mut plan: Plan,
        state: &Job,
        timeline: &Timeline<'_>,
    ) -> Plan {
        let mut loads = self.plan.workflows.iter().map(|workflow| &workflow.load);
        if !state.direction.has_taken_over()
            || !loads.all(|load| matches!(load, Load::ExternallyControlled { .. }))
        {
            return plan;
        }

        for (workflow, index) in plan.workflows.iter_mut().zip((0..).map(WorkflowIndex)) {
            if let Some(planned) = timeline.planned_load(index) {
                workflow.load = directed_ramp(&planned);
            }
        }
        plan
    }
}

/// The ramp that commands have made of a constant load.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs fit in a u32")]
fn directed_ramp(planned: &PlannedLoad<'_>) -> Load {
    let mut stages = Vec::new();
    for segment in planned.segments(Duration::ZERO..Duration::MAX) {
        let to = segment.to.round() as u32;
        stages.push(Stage { to, over: Duration::ZERO });
        stages.push(Stage { to, over: segment.time.end.saturating_sub(segment.time.start) });
    }

    Load::RampingVus {
        start_vus: planned.schedule().vus_at(Duration::ZERO).unwrap_or(0),
        stages,
        graceful_ramp_down: Duration::ZERO,
        rounding: Rounding::Nearest,
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::ScaleLevel;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn commands_become_steps_that_count_from_the_start_of_the_load() {
        let load = Load::ExternallyControlled { vus: 0, max_vus: 1, duration: 6 * SECOND };
        let mut planned = PlannedLoad::new(&load, 10 * SECOND);
        for (second, vus) in [(11_u32, 5), (13, 20), (14, 2)] {
            planned.change_level(second * SECOND, Some(ScaleLevel::Directed(vus)).into());
        }

        let ramp = directed_ramp(&planned);

        let middles = (0..6_u32).map(|second| second * SECOND + SECOND / 2);
        let vus: Vec<u32> = middles.filter_map(|at| ramp.vus_at(at)).collect();
        assert_eq!(vus, [0, 5, 5, 20, 2, 2]);
        assert_eq!(ramp.duration(), load.duration());
    }
}
