//! The events of a job that follow from the reports of its datacenters.

use hyperscale_model::{EndStatus, NodeId, SlowWork};
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::{
    Extension, Gap, Lack, LoadCause, PartReport, PartShare, StopReason, WorkflowState,
};

use super::WORKFLOW_ENDED;
use super::account::worker_of;

/// The events, as kind and text, that follow from the difference between two reports.
pub(super) fn changes(
    plan: &Plan,
    before: Option<&PartReport>,
    report: &PartReport,
    name_of: impl Fn(NodeId) -> String,
) -> Vec<(&'static str, String)> {
    let mut events = Vec::new();
    for (index, workflow) in report.workflows.iter().enumerate() {
        let known = before.and_then(|before| before.workflows.get(index)).map(|w| &w.state);
        let lacks_other = workflow.state == WorkflowState::Ready
            && before.is_some_and(|before| before.share.lacks != report.share.lacks)
            && report.share.lacks.is_some();
        if known == Some(&workflow.state) && !lacks_other {
            continue;
        }
        let name = plan.workflows.get(index).map_or("", |workflow| workflow.name.as_str());
        match &workflow.state {
            WorkflowState::Waiting | WorkflowState::Placed => {}
            WorkflowState::Ready => {
                let seconds = report.wait.map_or(0, |wait| wait.as_secs());
                let workers = plan.run.workers.unwrap_or(1);
                let text = match (report.share.lacks, seconds) {
                    _ if report.share.lacks_release => format!(
                        "{name} is waiting for cores: the free ones are on workers of an earlier \
                         release, which cannot run it"
                    ),
                    (Some(Lack::Workers), _) => {
                        format!("{name} is waiting for {workers} workers with a free core")
                    }
                    (Some(Lack::Allowance), _) => {
                        format!(
                            "{name} is waiting for cores: its client holds all that it may (--max-cores)"
                        )
                    }
                    (Some(Lack::Cores), 0) => format!("{name} is waiting for cores"),
                    // The workflow only passes through this state.
                    (None, 0) => format!("{name} is ready to start"),
                    _ => format!("{name} is waiting for cores, for about {seconds} s"),
                };
                events.push(("workflow_queued", text));
            }
            // The move has its own event.
            WorkflowState::Ended(status) if *status == StopReason::Returned.end_status() => {}
            WorkflowState::Running => events.push(("workflow_started", format!("{name} started"))),
            WorkflowState::Ended(status) => {
                let cause = match status {
                    EndStatus::Failed { cause } => format!(": {cause}"),
                    EndStatus::Skipped { because } => format!(" because of {because}"),
                    EndStatus::Completed | EndStatus::Cancelled { .. } | EndStatus::TimedOut => {
                        String::new()
                    }
                };
                events.push((WORKFLOW_ENDED, format!("{name} {}{cause}", status.as_str())));
            }
        }
    }
    // Gaps are ordered by shard, not by time, so new ones can be anywhere.
    let key = |gap: &Gap| (gap.shard, gap.worker, gap.stretch.map(|stretch| stretch.attempt));
    let is_known =
        |gap: &&Gap| before.is_some_and(|it| it.gaps.iter().any(|old| key(old) == key(gap)));
    for gap in report.gaps.iter().filter(|gap| !is_known(gap)) {
        let (worker, from) = (worker_of(gap, &name_of), gap.from.as_secs_f64());
        let (name, load) = match plan.workflow(gap.shard.workflow) {
            Some(workflow) => (workflow.name.as_str(), &workflow.load),
            None => continue,
        };
        let why = format!("{} ({worker})", gap.cause.words().sentence);
        // Shards that result from a split have a gap before their first attempt.
        if gap.stretch.is_some_and(|stretch| stretch.attempt.0 == 0) {
            continue;
        }
        events.push(match (load, gap.cause) {
            (_, LoadCause::Moved) if report.pauses.is_open() => (
                "cores_released",
                format!("{name} is paused, and gave its cores on {worker} to another job; its VUs will start anew"),
            ),
            (_, LoadCause::Moved) => (
                "spread",
                format!("{name} was near the limit of its cores on {worker}, and continues on others with new VUs"),
            ),
            (Load::Once { .. }, _) => {
                ("repeat", format!("{why}; {name} runs again unless it had finished"))
            }
            (_, LoadCause::WorkerDrained) => {
                ("handover", format!("{worker} handed its load of {name} back"))
            }
            _ => ("gap", format!("{why}; load of {name} is missing from +{from:.1} s")),
        });
    }
    let nothing = PartShare::default();
    events.extend(changes_of_share(plan, before.map_or(&nothing, |it| &it.share), &report.share));
    events
}

/// Events for new extensions, and for a part that starts waiting to resume.
fn changes_of_share(
    plan: &Plan,
    before: &PartShare,
    share: &PartShare,
) -> Vec<(&'static str, String)> {
    let extended = |limit: &str, extension: &Extension| {
        let name = plan.workflow(extension.workflow).map_or("", |workflow| workflow.name.as_str());
        let work = match extension.work {
            SlowWork::Data => "is still loading its data",
            SlowWork::Vus => "is still initializing its VUs",
            SlowWork::Once => "is still sending requests",
        };
        let by = show_duration(extension.by);
        ("extension", format!("{name} {work}; {limit} is extended by up to {by}"))
    };
    let deadlines = share.deadline_extensions.iter().skip(before.deadline_extensions.len());
    let setups = share.setup_extensions.iter().skip(before.setup_extensions.len());
    let resuming = (share.is_resuming && !before.is_resuming)
        .then(|| ("workflow_queued", "the load stays paused until it has cores again".to_owned()));
    (deadlines.map(|it| extended("the job's deadline", it)))
        .chain(setups.map(|it| extended("its time limit", it)))
        .chain(resuming)
        .collect()
}
