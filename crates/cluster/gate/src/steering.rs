//! Changes of running jobs: pausing, resuming, and scaling workflows.
//!
//! Any gate can propose a change, based on the latest version that it knows. The entry only applies
//! to that version. If two changes are proposed at the same time, one of them is committed first,
//! and the other is proposed again on top of it, so both take effect exactly once. The owner sends
//! all changes to each datacenter until its reports confirm the version.

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{JobId, Time, WorkflowIndex};
use hyperscale_plan::{Amount, Plan};

use crate::Gate;
use crate::reply::RequestId;
use crate::state::{Applied, Entry, Job, STEERS_MAX, Steer};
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
        let Some(state) = self.state.jobs.get(&job) else {
            self.reply_error(id, RequestErrorKind::NotFound, "job not found");
            return;
        };
        if let Err((kind, message)) = why_not(state) {
            return self.reply_error(id, kind, &message);
        }
        if let Some(message) = self.why_not_ready() {
            return self.reply_error(id, RequestErrorKind::NotReady, &message);
        }
        let plan = self.blobs.get(state.plan).and_then(|bytes| Plan::from_bytes(bytes).ok());
        let Some(plan) = plan else {
            let message = "this gate has not received the test yet; try again";
            return self.reply_error(id, RequestErrorKind::NotReady, message);
        };
        let mut amounts = Vec::new();
        for (name, text) in scale {
            match amount(&plan, name, text) {
                Ok(amount) => amounts.push(amount),
                Err((kind, message)) => return self.reply_error(id, kind, &message),
            }
        }
        let earlier = state.steering().amounts;
        let share = |index: usize| {
            let mut all = amounts.iter().copied().chain(earlier.clone());
            let amount = all.find(|(workflow, _)| usize::from(workflow.0) == index);
            amount.map_or(1.0, |(_, amount)| amount.share())
        };
        if let Err(message) = self.config.quota.check(&plan, share) {
            return self.reply_error(id, RequestErrorKind::OverQuota, &message);
        }
        let steer = Steer { by: by.to_owned(), at: self.wall_time(now), pause, amounts };
        self.waiting.add(now, id, Awaited::Steer { job, steer, base: None });
        self.review_waiting(now);
    }

    /// Applies a committed load change, and responds to its client with the job's status.
    pub(crate) fn on_steered(&mut self, now: Time, entry: &Entry, applied: Applied) {
        let Entry::Steered { job, base, steer } = entry else { return };
        if applied == Applied::Changed {
            self.steer_parts(now, *job);
            let done = self.waiting.take(|waiting| {
                matches!(&waiting.awaited, Awaited::Steer { job: of, steer: asked, base: onto }
                    if (*of, *onto) == (*job, Some(*base)) && asked == steer)
            });
            done.into_iter().for_each(|waiting| self.reply_job(waiting.id, *job));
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
        let why = match self.state.jobs.get(&job).map(why_not) {
            Some(Ok(())) => return,
            Some(Err(why)) => why,
            None => (RequestErrorKind::NotFound, "job not found".to_owned()),
        };
        self.fail_waiting(
            why.0,
            &why.1,
            |awaited| matches!(awaited, Awaited::Steer { job: of, .. } if *of == job),
        );
    }
}

/// The reason why a job's load cannot be changed, if any.
fn why_not(job: &Job) -> Result<(), (RequestErrorKind, String)> {
    let message = if let Some(end) = &job.ended {
        format!("the job has already ended: {}", end.status.as_str())
    } else if job.is_stopping() {
        "the job is already stopping".to_owned()
    } else if job.steers.len() >= STEERS_MAX {
        format!("the job's load was changed {STEERS_MAX} times, which is the maximum")
    } else {
        return Ok(());
    };
    Err((RequestErrorKind::CannotSteer, message))
}

/// Resolves a workflow's name, and parses its new amount of load.
fn amount(
    plan: &Plan,
    name: &str,
    text: &str,
) -> Result<(WorkflowIndex, Amount), (RequestErrorKind, String)> {
    let known = plan.workflows.iter().zip(0..).find(|(workflow, _)| workflow.name == name);
    let Some((workflow, index)) = known else {
        let names: Vec<&str> = plan.workflows.iter().map(|w| w.name.as_str()).collect();
        let message = format!("unknown workflow `{name}`; the job has: {}", names.join(", "));
        return Err((RequestErrorKind::NotFound, message));
    };
    match Amount::parse(text, &workflow.load, workflow.ceiling) {
        Ok(amount) => Ok((WorkflowIndex(index), amount)),
        Err(error) => {
            let message = format!("cannot scale workflow `{name}`: {error}");
            Err((RequestErrorKind::CannotSteer, message))
        }
    }
}
