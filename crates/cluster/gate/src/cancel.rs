//! Cancellation of jobs and workflows by clients.

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{JobId, Time, WorkflowIndex};
use hyperscale_plan::Plan;
use hyperscale_wire::StopMode;

use crate::Gate;
use crate::reply::RequestId;
use crate::waiting::Awaited;

impl Gate {
    /// Proposes to stop a job, or only the named workflow. The client waits for the commit.
    pub(crate) fn cancel(
        &mut self,
        now: Time,
        id: RequestId,
        by: &str,
        job: JobId,
        workflow: Option<String>,
        mode: StopMode,
    ) {
        let Some(state) = self.state.jobs.get(&job) else {
            self.reply_error(id, RequestErrorKind::NotFound, "job not found");
            return;
        };
        if state.ended.is_some() {
            self.reply_job(now, id, job); // The response has the final status.
            return;
        }
        if let Some(message) = self.why_not_ready() {
            self.reply_error(id, RequestErrorKind::NotReady, &message);
            return;
        }

        let workflow = match workflow {
            None => None,
            Some(name) => {
                let Some(workflow) = self.workflow_index(job, &name) else {
                    let message = format!("the job has no workflow `{name}`");
                    self.reply_error(id, RequestErrorKind::NotFound, &message);
                    return;
                };
                Some(workflow)
            }
        };

        let by = by.to_owned();
        let at = self.wall_time(now);
        // `review_waiting` proposes the entry until it is committed or times out. After the commit,
        // `on_cancel_committed` responds to the client.
        self.waiting.add(now, id, Awaited::Stop { job, workflow, by, mode, at });
        self.review_waiting(now);
    }

    /// Responds with the job's status to clients whose cancel was committed or came too late.
    pub(crate) fn on_cancel_committed(
        &mut self,
        now: Time,
        job: JobId,
        workflow: Option<WorkflowIndex>,
    ) {
        let decided = self.state.jobs.get(&job);
        // A client that wants an immediate stop keeps waiting if only a graceful one is committed.
        let is_fulfilled = |asked: StopMode| {
            decided.is_none_or(|job| {
                job.ended.is_some()
                    || workflow.is_some()
                    || job.cancel.as_ref().is_some_and(|(_, mode)| *mode >= asked)
            })
        };

        let done = self.waiting.take(|waiting| {
            matches!(&waiting.awaited, Awaited::Stop { job: asked_job, workflow: asked, mode, .. }
                if *asked_job == job && *asked == workflow && is_fulfilled(*mode))
        });
        for waiting in done {
            self.reply_job(now, waiting.id, job);
        }
    }

    fn workflow_index(&self, job: JobId, name: &str) -> Option<WorkflowIndex> {
        let plan = Plan::from_bytes(self.blobs.get(self.state.jobs.get(&job)?.plan)?).ok()?;
        let index = plan.workflows.iter().position(|workflow| workflow.name == name)?;
        u16::try_from(index).ok().map(WorkflowIndex)
    }
}
