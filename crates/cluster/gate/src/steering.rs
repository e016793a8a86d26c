//! Changes of running jobs: pausing, resuming, and scaling workflows.
//!
//! Any gate can propose a change, based on the latest version that it knows. The entry only applies
//! to that version. If two changes are proposed at the same time, one of them is committed first,
//! and the other is proposed again on top of it, so both take effect exactly once. The owner sends
//! all changes to each datacenter until its reports confirm the version.

use hyperscale_api::{RequestError, RequestErrorKind};
use hyperscale_model::{JobId, Time, WorkflowIndex};
use hyperscale_plan::{Plan, ScaleLevel};

use crate::Gate;
use crate::reply::{Reply, RequestId};
use crate::state::{Job, STEERS_MAX, Steer};
use crate::waiting::Awaited;

impl Gate {
    /// Validates and proposes a load change.
    pub(crate) fn steer(
        &mut self,
        now: Time,
        id: RequestId,
        by: &str,
        job: JobId,
        pause: Option<bool>,
        scale: &[(String, String)],
    ) {
        match self.validate_steer(job, scale) {
            Ok(amounts) => {
                let steer = Steer {
                    by: by.to_owned(),
                    at: self.wall_time(now),
                    elapsed: Some(self.elapsed(now, job)),
                    pause,
                    amounts,
                };
                self.waiting.add(now, id, Awaited::Steer { job, steer, base: None });
                self.review_waiting(now);
            }
            Err(error) => self.reply(id, Reply::Error(error)),
        }
    }

    /// Checks that a job's load can be changed as requested, and returns the parsed amounts.
    fn validate_steer(
        &self,
        job: JobId,
        scale: &[(String, String)],
    ) -> Result<Vec<(WorkflowIndex, ScaleLevel)>, RequestError> {
        let state = self.steerable_job(job)?;
        let plan = self.plan_to_change(state)?;
        if !scale.is_empty() && (state.direction.has_taken_over() || plan.policies.needs_director) {
            let message = "a client directs this job's load; change the load there".to_owned();
            return Err(RequestError { kind: RequestErrorKind::CannotSteer, message });
        }

        let mut amounts = Vec::new();
        for (name, text) in scale {
            amounts.push(parse_amount(&plan, name, text)?);
        }

        // The quota applies to the whole job, including workflows that were scaled earlier.
        let earlier = state.steering().amounts;
        // The share is the factor on a workflow's planned load. A new amount overrides an earlier
        // one.
        let share = |index: usize| {
            let mut all = amounts.iter().copied().chain(earlier.clone());
            let amount = all.find(|(workflow, _)| usize::from(workflow.0) == index);
            amount.map_or(1.0, |(_, amount)| amount.share())
        };
        if let Err(error) = self.config.quota.check(&plan, share) {
            return Err(RequestError {
                kind: RequestErrorKind::OverQuota,
                message: error.to_string(),
            });
        }
        Ok(amounts)
    }

    /// The plan of a job, if this gate is ready to propose a change of its load.
    pub(crate) fn plan_to_change(&self, state: &Job) -> Result<Plan, RequestError> {
        if let Some(message) = self.why_not_ready() {
            return Err(RequestError { kind: RequestErrorKind::NotReady, message });
        }
        let plan = self.blobs.get(state.plan).and_then(|bytes| Plan::from_bytes(bytes).ok());
        let Some(plan) = plan else {
            let message = "this gate has not received the test yet; try again".to_owned();
            return Err(RequestError { kind: RequestErrorKind::NotReady, message });
        };
        Ok(plan)
    }

    /// Applies a committed load change, and responds to its client with the job's status.
    pub(crate) fn on_steered(&mut self, now: Time, job: JobId, base: u64, steer: &Steer) {
        self.steer_parts(now, job);

        let done = self.waiting.take(|waiting| {
            let Awaited::Steer { job: asked_job, steer: asked, base: asked_base } =
                &waiting.awaited
            else {
                return false;
            };
            *asked_job == job && *asked_base == Some(base) && asked == steer
        });
        for waiting in done {
            self.reply_job(now, waiting.id, job);
        }
    }

    /// Fails pending load changes after a snapshot, which does not show whether they were
    /// committed. Proposing one again could undo a later change.
    pub(crate) fn forget_steers(&mut self) {
        let why = "this gate was behind and does not know the decision; check the status of the \
                   job and try again";
        let concerns = |awaited: &Awaited| matches!(awaited, Awaited::Steer { .. });
        self.fail_waiting(RequestErrorKind::NotReady, why, concerns);
    }

    /// Fails pending load changes of a job that cannot be changed anymore.
    pub(crate) fn fail_steers(&mut self, job: JobId) {
        let Err(RequestError { kind, message }) = self.steerable_job(job) else { return };
        self.fail_waiting(
            kind,
            &message,
            |awaited| matches!(awaited, Awaited::Steer { job: asked, .. } if *asked == job),
        );
    }

    /// A job whose load can still be changed, or the reason that it cannot.
    pub(crate) fn steerable_job(&self, job: JobId) -> Result<&Job, RequestError> {
        let Some(job) = self.state.jobs.get(&job) else {
            let message = "job not found".to_owned();
            return Err(RequestError { kind: RequestErrorKind::NotFound, message });
        };

        let message = if let Some(end) = &job.ended {
            format!("the job has already ended: {}", end.status.as_str())
        } else if job.is_stopping() {
            "the job is already stopping".to_owned()
        } else if job.steers.len() >= STEERS_MAX {
            format!("the job's load was changed {STEERS_MAX} times, which is the maximum")
        } else {
            return Ok(job);
        };
        Err(RequestError { kind: RequestErrorKind::CannotSteer, message })
    }
}

/// Resolves a workflow's name, and parses its new amount of load.
fn parse_amount(
    plan: &Plan,
    name: &str,
    text: &str,
) -> Result<(WorkflowIndex, ScaleLevel), RequestError> {
    let known = plan.workflows.iter().zip(0..).find(|(workflow, _)| workflow.name == name);
    let Some((workflow, index)) = known else {
        let names: Vec<&str> =
            plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect();
        let message = format!("unknown workflow `{name}`; the job has: {}", names.join(", "));
        return Err(RequestError { kind: RequestErrorKind::NotFound, message });
    };

    match ScaleLevel::parse(text, &workflow.load, workflow.ceiling) {
        Ok(amount) => Ok((WorkflowIndex(index), amount)),
        Err(error) => {
            let message = format!("cannot scale workflow `{name}`: {error}");
            Err(RequestError { kind: RequestErrorKind::CannotSteer, message })
        }
    }
}
