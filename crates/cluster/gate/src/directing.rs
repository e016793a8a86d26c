//! Commands of a job's *director*: the client that sets its VUs while it runs, and may end it.
//!
//! Any gate can propose a command. Changed VUs reach the datacenters as part of the job's steering.
//! Unlike other load changes, commands are not kept one by one, and cause no events.

use hyperscale_api::{Directive, RequestError, RequestErrorKind};
use hyperscale_model::{JobId, Time};
use hyperscale_plan::Plan;
use hyperscale_plan::limits::VUS_MAX;

use crate::Gate;
use crate::reply::{Reply, RequestId};
use crate::state::{DirectorCommand, Entry};
use crate::waiting::Awaited;

impl Gate {
    /// Validates and proposes a command.
    pub(crate) fn direct(
        &mut self,
        now: Time,
        id: RequestId,
        by: &str,
        job: JobId,
        directive: &Directive,
    ) {
        if self.has_applied_command(job, directive.sequence) {
            return self.reply_job(now, id, job);
        }
        let vus = match self.validate_directive(job, directive) {
            Ok(vus) => vus,
            Err(error) => return self.reply(id, Reply::Error(error)),
        };

        let command = DirectorCommand {
            sequence: directive.sequence,
            by: by.to_owned(),
            at: self.wall_time(now),
            job_time: self.elapsed(now, job),
            vus,
            finishes: directive.finish,
        };
        self.waiting.add(now, id, Awaited::Command { job, command });
        self.review_waiting(now);
    }

    /// Checks a command, and returns its VUs in the order of the workflows.
    fn validate_directive(
        &self,
        job: JobId,
        directive: &Directive,
    ) -> Result<Vec<u32>, RequestError> {
        let state = self.steerable_job(job)?;
        let plan = self.plan_to_change(state)?;
        if !plan.is_directed() {
            return Err(refusal("the job's plan is not directed; scale or cancel the job instead"));
        }

        let vus = vus_by_workflow(&plan, directive)?;
        if let Err(error) = self.config.quota.check_vus(vus.iter().copied().map(f64::from).sum()) {
            return Err(RequestError {
                kind: RequestErrorKind::OverQuota,
                message: error.to_string(),
            });
        }
        Ok(vus)
    }

    /// Responds to the directors whose commands were applied, or never can be.
    pub(crate) fn answer_directors(&mut self, now: Time) {
        let mut outcomes = Vec::new();
        for waiting in self.waiting.iter() {
            let Awaited::Command { job, command } = &waiting.awaited else { continue };
            if self.has_applied_command(*job, command.sequence) {
                outcomes.push((waiting.id, Ok(*job)));
            } else if let Err(error) = self.steerable_job(*job) {
                outcomes.push((waiting.id, Err(error)));
            }
        }

        for (id, outcome) in outcomes {
            self.waiting.take(|waiting| waiting.id == id);
            match outcome {
                Ok(job) => self.reply_job(now, id, job),
                Err(error) => self.reply(id, Reply::Error(error)),
            }
        }
    }

    /// Whether an entry that is about to be applied is a command other than the first or the last.
    /// Such commands would flood the audit trail.
    pub(crate) fn is_routine_command(&self, entry: &Entry) -> bool {
        let Entry::Directed { job, command } = entry else { return false };
        !command.finishes && self.has_applied_command(*job, 1)
    }

    /// Whether the command with this number, or a later one, has taken effect.
    fn has_applied_command(&self, job: JobId, sequence: u64) -> bool {
        self.state.jobs.get(&job).is_some_and(|state| state.direction.sequence >= sequence)
    }
}

fn vus_by_workflow(plan: &Plan, directive: &Directive) -> Result<Vec<u32>, RequestError> {
    if directive.vus.is_empty() {
        return Ok(Vec::new());
    }

    let names: Vec<&str> = plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect();
    let vus: Vec<u32> = names.iter().filter_map(|name| directive.vus.get(*name)).copied().collect();
    if vus.len() != names.len() || directive.vus.len() != names.len() {
        return Err(refusal(format!(
            "`vus` must name exactly these workflows: {}",
            names.join(", ")
        )));
    }
    if vus.iter().any(|count| *count > VUS_MAX) {
        return Err(refusal(format!("a workflow can have at most {VUS_MAX} VUs")));
    }
    Ok(vus)
}

fn refusal(message: impl Into<String>) -> RequestError {
    RequestError { kind: RequestErrorKind::CannotSteer, message: message.into() }
}
