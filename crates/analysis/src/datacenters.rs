//! What a result and a live view say about each datacenter.

use std::borrow::Cow;

use hyperscale_metrics::{Histogram, Stats};
use hyperscale_model::{EndStatus, PartIndex};
use hyperscale_plan::Plan;
use hyperscale_record::{LeftOut, PartRecord, PartRole, RunRecord};
use hyperscale_results::{DatacenterFigures, job_time, millis, pluralize};
use hyperscale_wire::{WorkerShortfall, WorkflowState};

/// The status and the metrics of each datacenter that the test asked for.
pub(crate) fn datacenter_rows<'f>(
    record: &RunRecord<'_>,
    stats_of: impl Fn(PartIndex) -> Option<&'f Stats<Histogram>>,
) -> Vec<DatacenterFigures> {
    let cleanups = || record.parts.iter().filter(|part| part.role == PartRole::Cleanup);
    // A cleanup part joins the first part of its datacenter, so that each datacenter appears once.
    let listed_under = |cleanup: &PartRecord<'_>| {
        let mut parts = record.load_parts().chain(cleanups());
        parts.find(|part| part.datacenter == cleanup.datacenter).map(|part| part.index)
    };

    let mut rows = Vec::new();
    let listed_cleanups = cleanups().filter(|part| listed_under(part) == Some(part.index));
    for part in record.load_parts().chain(listed_cleanups) {
        let mut metrics = stats_of(part.index).map(Cow::Borrowed);
        let joined = cleanups()
            .filter(|other| other.index != part.index && listed_under(other) == Some(part.index));
        for cleanup in joined.filter_map(|other| stats_of(other.index)) {
            metrics.get_or_insert_default().to_mut().merge(&cleanup.to_sparse());
        }

        let peak = (part.peak_workers, part.peak_cores);
        let row = DatacenterFigures::running(part.datacenter.as_str(), peak, metrics.as_deref());
        rows.push(match &part.outcome {
            Some(end) => row.ended(&end.status, end.is_missing),
            None => row,
        });
    }

    for LeftOut { datacenter, why } in &record.left_out {
        rows.push(DatacenterFigures::left_out(datacenter.as_str(), why.clone()));
    }
    rows
}

/// Names the first datacenter that was given up and not replaced, with the reason.
pub(crate) fn describe_lost_datacenter(record: &RunRecord<'_>) -> Option<String> {
    let continued = record.parts.iter().filter_map(|next| next.continues.as_ref());
    let has_successor = |index| continued.clone().any(|(predecessor, _)| *predecessor == index);

    record.load_parts().filter(|part| !has_successor(part.index)).find_map(|part| {
        let loss = part.outcome.as_ref()?.loss?;
        Some(format!("{} was given up: it {}", part.datacenter, loss.words()))
    })
}

/// A sentence for each workflow that timed out in the queue, or ran on fewer workers than the test
/// asks for.
pub(crate) fn placement_warnings(record: &RunRecord<'_>) -> Vec<String> {
    let has_several_parts = record.load_parts().count() > 1;

    let mut warnings = Vec::new();
    for part in record.load_parts() {
        let Some(report) = &part.report else { continue };
        let place =
            if has_several_parts { format!(" (in {})", part.datacenter) } else { String::new() };

        let workflows = report.workflows.iter().zip(&record.plan.workflows);
        for (index, (workflow, planned)) in workflows.enumerate() {
            if workflow.state == WorkflowState::Ended(EndStatus::TimedOut)
                && workflow.started.is_none()
                && let Some(reason) = part.wait_reasons.get(&index)
            {
                let name = &planned.name;
                warnings.push(format!("{name} never started: it was waiting for {reason}{place}"));
            }
        }

        for shortfall in &report.worker_shortfalls {
            let text = describe_shortfall(&record.plan, shortfall, "ran");
            warnings.push(format!("{text}, from {}{place}", job_time(millis(shortfall.since))));
        }
    }
    warnings
}

/// Says that a workflow has too few workers. `verb` is "runs" or "ran".
#[must_use]
pub fn describe_shortfall(plan: &Plan, shortfall: &WorkerShortfall, verb: &str) -> String {
    let name = plan.workflow(shortfall.workflow).map_or("", |workflow| workflow.name.as_str());
    let workers = pluralize(u64::from(shortfall.workers), "worker");
    let requested = plan.run.workers.unwrap_or(0);
    format!("{name} {verb} on {workers} instead of the requested {requested}")
}
