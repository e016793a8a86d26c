//! The events of a job that follow from the reports of its datacenters.

use std::collections::BTreeMap;

use hyperscale_analysis::GapStart;
use hyperscale_model::{AttemptId, EndStatus, NodeId, SlowWork};
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Load, Plan, Slice, Workflow};
use hyperscale_wire::{
    Extension, LoadCause, PartReport, PartScheduling, StopReason, WorkflowHistory, WorkflowState,
};

use super::WORKFLOW_ENDED;
use super::placement_notes::{describe_wait, new_interruptions, new_shortfalls, wait_reason};

/// An event of a job, before it gets its time and ID.
pub(super) struct ReportEvent {
    pub(super) kind: &'static str,
    pub(super) text: String,
    /// Set if a workflow passes through the queue without waiting.
    pub(super) is_routine: bool,
}

impl ReportEvent {
    const fn new(kind: &'static str, text: String) -> Self {
        Self { kind, text, is_routine: false }
    }
}

/// The events that follow from the difference between two reports of a part. `gaps` are those of the
/// later one.
pub(super) fn events_between(
    plan: &Plan,
    slice: &Slice,
    before: Option<&PartReport>,
    report: &PartReport,
    gaps: &[GapStart],
    name_of: impl Fn(NodeId) -> String,
) -> Vec<ReportEvent> {
    let mut events = Vec::new();

    // A `Ready` workflow waits for the resource in `lacks`, and is announced again if that changes.
    let has_new_wait_reason = report.scheduling.lacks.is_some()
        && before.is_some_and(|before| {
            wait_reason(&before.scheduling) != wait_reason(&report.scheduling)
        });
    for (index, workflow) in report.workflows.iter().enumerate() {
        // A part passes through the workflows of which it has no share, such as another's setup.
        if plan.workflows.get(index).is_some_and(|planned| runs_elsewhere(planned, slice)) {
            continue;
        }

        let previous = before.and_then(|before| before.workflows.get(index));
        let has_changed = previous.is_none_or(|previous| previous.state != workflow.state);
        if has_changed || (workflow.state == WorkflowState::Ready && has_new_wait_reason) {
            let name = plan.workflows.get(index).map_or("", |workflow| workflow.name.as_str());
            events.extend(workflow_event(report, name, &workflow.state));
        }
    }

    let histories = before.iter().flat_map(|before| &before.interrupted);
    let known: BTreeMap<AttemptId, LoadCause> =
        histories.flat_map(WorkflowHistory::early_ends).collect();
    for gap in gaps.iter().filter(|gap| !known.contains_key(&gap.attempt)) {
        events.extend(gap_event(plan, report, gap, &worker_name(gap, &name_of)));
    }

    let initial_share = PartScheduling::default();
    let previous_share = before.map_or(&initial_share, |before| &before.scheduling);
    events.extend(share_events(plan, previous_share, &report.scheduling));
    for text in new_interruptions(plan, previous_share, &report.scheduling) {
        events.push(ReportEvent::new("workflow_queued", text));
    }
    for text in new_shortfalls(plan, previous_share, &report.scheduling) {
        events.push(ReportEvent::new("fewer_workers", text));
    }
    events
}

/// Whether a workflow has ended between two reports, even one without an event. The workflows of a
/// returned part do not count, because they run in another datacenter.
pub(super) fn has_new_end(before: Option<&PartReport>, report: &PartReport) -> bool {
    report.workflows.iter().enumerate().any(|(index, workflow)| {
        let WorkflowState::Ended(status) = &workflow.state else { return false };
        let previous = before.and_then(|before| before.workflows.get(index));
        *status != StopReason::Returned.end_status()
            && previous.is_none_or(|previous| previous.state != workflow.state)
    })
}

/// Whether a load has VUs, but none of them is in this slice.
fn runs_elsewhere(workflow: &Workflow, slice: &Slice) -> bool {
    workflow.load.vus_max() > 0 && workflow.cores_max(slice) == 0
}

/// The event for a workflow that has entered a state, if users care about that state.
fn workflow_event(report: &PartReport, name: &str, state: &WorkflowState) -> Option<ReportEvent> {
    let (kind, text) = match state {
        WorkflowState::Waiting | WorkflowState::Placed => return None,
        WorkflowState::Ready => {
            let wait = describe_wait(report, name);
            let is_routine = wait.is_none();
            let text = wait.unwrap_or_else(|| format!("{name} is ready to start"));
            return Some(ReportEvent { kind: "workflow_queued", text, is_routine });
        }
        WorkflowState::Running => ("workflow_started", format!("{name} started")),

        // A part is returned if it has never had cores and another datacenter can run it sooner.
        // That move has its own event.
        WorkflowState::Ended(status) if *status == StopReason::Returned.end_status() => {
            return None;
        }
        WorkflowState::Ended(status) => {
            let cause = match status {
                EndStatus::Failed { cause } => format!(": {cause}"),
                EndStatus::Skipped { because } => format!(" because of {because}"),
                EndStatus::Completed | EndStatus::Cancelled { .. } | EndStatus::TimedOut => {
                    String::new()
                }
            };
            (WORKFLOW_ENDED, format!("{name} {}{cause}", status.as_str()))
        }
    };
    Some(ReportEvent::new(kind, text))
}

/// The name of the worker that a gap is due to.
pub(super) fn worker_name(gap: &GapStart, name_of: &impl Fn(NodeId) -> String) -> String {
    let worker = &gap.worker;
    if worker.name.is_empty() { name_of(worker.id) } else { worker.name.clone() }
}

/// The event for a new interruption of the load on a worker.
fn gap_event(
    plan: &Plan,
    report: &PartReport,
    gap: &GapStart,
    worker: &str,
) -> Option<ReportEvent> {
    let Workflow { name, load, .. } = plan.workflow(gap.attempt.shard.workflow)?;

    let why = format!("{} ({worker})", gap.cause.description().sentence);
    let from = gap.since_load_start.as_secs_f64();

    let (kind, text) = match (load, gap.cause) {
        (_, LoadCause::Moved) => return Some(move_event(report, name, worker)),
        // A workflow with a single iteration, such as a setup, is repeated as a whole.
        (Load::Once { .. }, _) => {
            ("repeat", format!("{why}; {name} runs again unless it had finished"))
        }
        (_, LoadCause::WorkerDrained) => {
            ("handover", format!("{worker} is draining, and stopped running {name}"))
        }
        _ if report.pauses.is_open() && report.pauses.is_paused(gap.at) => {
            ("gap", format!("{why} while {name} was paused"))
        }
        _ => ("gap", format!("{why}; {name} is missing load from +{from:.1} s")),
    };
    Some(ReportEvent::new(kind, text))
}

/// The leader moves load off its cores for two reasons: to free them while the job is paused, or to
/// spread the load over more cores.
fn move_event(report: &PartReport, name: &str, worker: &str) -> ReportEvent {
    if report.pauses.is_open() {
        let text = format!(
            "{name} is paused, and gave its cores on {worker} to another job; its VUs will restart"
        );
        return ReportEvent::new("cores_released", text);
    }

    let text = format!(
        "{name} was near the limit of its cores on {worker}, and continues on other cores with new \
         VUs"
    );
    ReportEvent::new("spread", text)
}

/// Events for new extensions, and for a part that starts waiting to resume.
fn share_events(plan: &Plan, before: &PartScheduling, share: &PartScheduling) -> Vec<ReportEvent> {
    let mut events = Vec::new();
    for extension in share.deadline_extensions.iter().skip(before.deadline_extensions.len()) {
        events.push(extension_event(plan, "the job's deadline", extension));
    }
    for extension in share.setup_extensions.iter().skip(before.setup_extensions.len()) {
        events.push(extension_event(plan, "its time limit", extension));
    }
    if share.is_resuming && !before.is_resuming {
        let text = "the load stays paused until it has cores again".to_owned();
        events.push(ReportEvent::new("workflow_queued", text));
    }
    events
}

fn extension_event(plan: &Plan, limit: &str, extension: &Extension) -> ReportEvent {
    let name = plan.workflow(extension.workflow).map_or("", |workflow| workflow.name.as_str());
    let work = match extension.work {
        SlowWork::Data => "is still loading its data",
        SlowWork::Vus => "is still initializing its VUs",
        SlowWork::Once => "is still sending requests",
    };
    let by = show_duration(extension.by);
    ReportEvent::new("extension", format!("{name} {work}; {limit} is extended by up to {by}"))
}
