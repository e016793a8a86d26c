//! Results of workflows that others depend on, if several datacenters run a share of them.
//!
//! A dependent workflow starts after the first one has ended in all datacenters, and receives the
//! values published in any of them. A job therefore behaves the same in one datacenter and in five.
//! Each datacenter commits its own result, which never changes, and the overall result is derived
//! from them. Any owner therefore comes to the same result, and nothing needs to be stored here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{Abort, EndStatus, FailureCause, JobId, PartId, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Attachment, Context, Plan, Split};
use hyperscale_wire::{PartReport, StopMode, StopReason, WorkflowState, enforce_publish_limit};

use crate::Gate;
use crate::state::PartEnd;

/// A workflow that has ended in all datacenters of its job.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct WorkflowResult {
    pub(crate) workflow: WorkflowIndex,
    pub(crate) status: EndStatus,
    pub(crate) published: BTreeMap<String, Value>,
}

/// How a workflow ended in one datacenter.
#[derive(Debug)]
struct End<'a> {
    status: &'a EndStatus,
    at: Duration,
    published: Option<&'a BTreeMap<String, Value>>,
}

impl Gate {
    /// Whether the parts of a job have shares of the same load.
    pub(crate) fn is_shared(&self, job: JobId) -> bool {
        let (Some(state), Some(owned)) = (self.state.jobs.get(&job), self.owned_jobs.get(&job))
        else {
            return false;
        };
        owned.plan().run.split != Split::Each && state.latest_parts().count() > 1
    }

    /// The stop for all datacenters, if a script has called `exec.test.abort()` in one of them.
    pub(super) fn abort_of_script(&self, job: JobId) -> Option<(StopReason, StopMode)> {
        let state = self.state.jobs.get(&job)?;
        let owned = self.owned_jobs.get(&job)?;
        if owned.plan().scripts.is_empty() || !self.is_shared(job) {
            return None;
        }

        let mut ends = state.parts.iter().enumerate().flat_map(|(index, (_, end))| {
            let workflows = (0..).map(WorkflowIndex).take(owned.plan().workflows.len());
            workflows.filter_map(move |workflow| {
                workflow_end(workflow, owned.report(index), end.as_ref())
            })
        });
        ends.find_map(|end| {
            let EndStatus::Failed { cause: FailureCause::Test { message, abort } } = end.status
            else {
                return None;
            };
            let reason = StopReason::Test { message: message.clone(), abort: *abort };
            (*abort == Some(Abort::Script)).then_some((reason, StopMode::Graceful))
        })
    }

    /// The workflows that have ended in all datacenters, and whose result this part still lacks.
    pub(crate) fn missing_workflow_results(&self, part: PartId) -> Vec<WorkflowResult> {
        let job = part.job;
        let (Some(state), Some(owned)) = (self.state.jobs.get(&job), self.owned_jobs.get(&job))
        else {
            return Vec::new();
        };
        let Some(report) = owned.report(usize::from(part.part.0)) else { return Vec::new() };
        if !self.is_shared(job) || state.is_cleaning_up() {
            return Vec::new();
        }

        let parts: Vec<(Option<&PartReport>, Option<&PartEnd>)> = state
            .latest_parts()
            .map(|part| usize::from(part.0))
            .map(|index| (owned.report(index), state.parts[index].1.as_ref()))
            .collect();
        let is_unknown_to_part = |workflow: &WorkflowIndex| !report.settled.contains(workflow);
        let waited_for = waited_for(owned.plan());
        let lacking = waited_for.into_iter().filter(is_unknown_to_part);
        let results = lacking.filter_map(|workflow| combine_ends(owned.plan(), workflow, &parts));

        // The datacenters fetch attachments from this gate, so it needs them first.
        let is_complete = |result: &WorkflowResult| {
            Attachment::blobs_in(&result.published).all(|hash| self.blobs.get(hash).is_some())
        };
        results.filter(is_complete).collect()
    }
}

/// Workflows that others wait for.
fn waited_for(plan: &Plan) -> BTreeSet<WorkflowIndex> {
    plan.workflows.iter().flat_map(|workflow| workflow.after.workflows.iter().copied()).collect()
}

/// The combined result of a workflow; `None` until its end in all datacenters is known.
pub(crate) fn combine_ends(
    plan: &Plan,
    workflow: WorkflowIndex,
    parts: &[(Option<&PartReport>, Option<&PartEnd>)],
) -> Option<WorkflowResult> {
    let ends: Vec<End<'_>> = parts
        .iter()
        .map(|(report, end)| workflow_end(workflow, *report, *end))
        .collect::<Option<_>>()?;

    let is_skipped = |end: &&End<'_>| matches!(end.status, EndStatus::Skipped { .. });
    // `combine` picks the status with the highest precedence. It is made for whole jobs, so it
    // never returns `Skipped`.
    let mut status = EndStatus::combine(ends.iter().map(|end| end.status));
    if status == EndStatus::Completed
        && let Some(skipped) = ends.iter().find(is_skipped)
    {
        status = skipped.status.clone(); // Its dependents are skipped too.
    }

    // Published values are joined in the order in which the datacenters ended the workflow.
    let publish = plan.all_published(plan.workflow(workflow)?).into_iter();
    let mut layers: Vec<&End<'_>> = ends.iter().collect();
    layers.sort_by_key(|end| end.at);
    let published: BTreeMap<String, Value> = publish
        .filter_map(|publish| {
            let values = layers.iter().filter_map(|end| end.published?.get(&publish.name));
            Some((publish.name.clone(), publish.join(values)?))
        })
        .collect();

    // The joined values can exceed the size limit, in which case the workflow fails without values.
    let (status, published) = enforce_publish_limit(status, &Context::default(), published);
    Some(WorkflowResult { workflow, status, published })
}

/// How a workflow has ended in one datacenter, if that is known.
fn workflow_end<'a>(
    workflow: WorkflowIndex,
    report: Option<&'a PartReport>,
    end: Option<&'a PartEnd>,
) -> Option<End<'a>> {
    let reported = report.and_then(|report| {
        let known = report.workflows.get(usize::from(workflow.0))?;
        let WorkflowState::Ended(status) = &known.state else { return None };
        let published = report.published.layers.get(&workflow);
        Some(End { status, at: known.ended.unwrap_or_default(), published })
    });

    // A part that ended without reporting this workflow. If it completed, its published values are
    // still to come.
    let silent = end.filter(|end| end.status != EndStatus::Completed);
    let silent = silent.map(|end| End { status: &end.status, at: Duration::MAX, published: None });
    reported.or(silent)
}
