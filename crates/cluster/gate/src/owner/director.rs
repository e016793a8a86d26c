//! Passes on the commands of a job's director, and stops a job whose director is silent.

use hyperscale_model::{JobId, Time};
use hyperscale_plan::DIRECTOR_SILENCE_MAX;

use crate::state::{DirectionEnd, Entry};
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
