//! Compares the gaps of a result with the holes in the log, after the loss of one node.

use std::collections::BTreeSet;

use super::holes::find_holes;
use super::outputs::Evidence;
use super::review::{Review, Rule};
use super::span::Span;
use crate::case::{Hit, Load, Role, Workflow};
use crate::log::{Entry, Log, Performed};

const NAMED: Rule = Rule::strict("timeline: a gap names the worker that was hit");
const REAL: Rule = Rule::strict("timeline: each gap is a hole in the log");
const REPORTED: Rule = Rule::strict("timeline: each hole in the log is a gap");

/// The seconds by which the start and the length of a gap may be off.
const TOLERANCE: f64 = 1.0;

pub(super) fn check(evidence: &Evidence<'_>, hit: Hit, fault: &Performed, review: &mut Review) {
    let Evidence { case, log, summary, .. } = evidence;
    for gap in &summary.gaps {
        // A worker that is cut off from its managers stops by itself, so that gap can name any.
        let is_cut_off =
            hit.role == Role::Manager && ["no_leader", "rows_late"].contains(&&*gap.cause);
        let lost_worker =
            fault.victim.as_deref().filter(|_| hit.role == Role::Worker).unwrap_or("");
        review.expect(NAMED, is_cut_off || gap.worker == lost_worker, || {
            format!("{gap:?}, {fault:?}")
        });
    }

    // The setup and the teardown can have gaps too.
    let workflows = case.test.workflows.iter().map(|workflow| &workflow.name);
    let names: BTreeSet<&String> =
        workflows.chain(summary.gaps.iter().map(|gap| &gap.workflow)).collect();
    for name in names {
        let workflow = case.test.workflows.iter().find(|workflow| workflow.name == *name);
        let holes = workflow.map_or(Vec::new(), |workflow| find_holes(workflow, log, fault.began));
        let handover = handover(workflow, name, log, fault);

        // The log cannot tell shards apart, so gaps that touch count as one.
        let gaps = (summary.gaps.iter().filter(|gap| gap.workflow == *name))
            .map(|gap| Span::new(evidence.log_time(gap.from_ms), evidence.log_time(gap.to_ms)));
        let gaps = Span::merge(gaps, 0.0);

        for gap in &gaps {
            let is_real = holes.iter().chain([&handover]).any(|hole| matches(*gap, *hole));
            review.expect(REAL, is_real, || {
                format!("{name} has {gap}, and the log {holes:?}, {handover}")
            });
        }

        // A hole in fixed iterations begins with a think time, in which no load was due.
        let with_count =
            workflow.filter(|workflow| matches!(workflow.load, Load::Iterations { .. }));
        let shortest = TOLERANCE + with_count.map_or(0.0, |workflow| workflow.pause);
        for hole in holes.iter().filter(|hole| hole.length() > shortest) {
            let is_reported = gaps.iter().any(|gap| matches(*gap, *hole));
            review.expect(REPORTED, is_reported, || {
                format!("{name} has {gaps:?}, and the log {hole}")
            });
        }
    }
}

fn matches(gap: Span, hole: Span) -> bool {
    (gap.low - hole.low).abs() <= TOLERANCE && (gap.length() - hole.length()).abs() <= TOLERANCE
}

/// The period in which the victim's work changed hands. A gap can be right there without a hole.
fn handover(workflow: Option<&Workflow>, path: &str, log: &Log, fault: &Performed) -> Span {
    let entries: Vec<&Entry> = log.of(path).collect();
    let restarted = fault.restarted.unwrap_or(f64::INFINITY);
    let victims_last =
        entries.iter().rfind(|it| it.worker == fault.victim && it.arrival < restarted);

    // Load with a schedule has a hole, unless it has moved without a delay.
    if workflow.is_some_and(|workflow| workflow.load.profile().is_some())
        && let Some(moved) = victims_last.or(entries.first())
    {
        return Span::at(moved.arrival);
    }

    // Other work waits until a new VU continues it, or until the remaining VUs have finished it.
    let start = victims_last.map_or(fault.began, |entry| entry.arrival);
    let (earlier, later): (Vec<&Entry>, Vec<&Entry>) =
        entries.iter().partition(|it| it.arrival <= start);
    let is_new = |entry: &&&Entry| earlier.iter().all(|old| old.connection != entry.connection);
    let resumed = later.iter().find(is_new).or(later.last());
    Span::new(start, resumed.map_or(start, |entry| entry.arrival))
}
