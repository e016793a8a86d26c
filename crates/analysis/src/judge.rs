//! From the record of a run to its result.

mod assembly;
mod directed;

use std::borrow::Cow;
use std::time::Duration;

use hyperscale_metrics::RenameParts;
use hyperscale_model::{EndStatus, WorkflowIndex};
use hyperscale_record::{PartOutcome, RunEnd, RunRecord};
use hyperscale_results::{
    Charts, EventRecord, JobResult, Objection, SeriesPoint, ThresholdView, millis,
};
use hyperscale_wording::objection_text;

use self::assembly::FinishedRun;
use self::directed::plan_with_directed_stages;
use crate::final_metrics::FinalMetrics;
use crate::thresholds::periods::KeptPeriods;
use crate::thresholds::{Evaluator, FinalEvaluation, is_interrupted};
use crate::timeline::{JobProgress, Timeline};
use crate::verdict::EndedRun;
use crate::verdict::expected::ExpectedFailures;

/// Evaluates a run. The result depends on nothing but the record.
///
/// The result of a job that is still running is what remains if its gate is lost. It never passes.
#[must_use]
pub fn judge(record: &RunRecord<'_>) -> JobResult {
    let mut record = record.borrowed();
    let renames = record.statistics.folded_names();
    if !renames.is_empty() {
        record.statistics.to_mut().rename_parts(&renames);
    }

    let cut_short = record.end.is_none().then(|| end_open_parts(&mut record));
    let end = record.end.clone().unwrap_or(RunEnd {
        status: EndStatus::Completed,
        is_over_deadline: false,
        cleanup_warnings: Vec::new(),
    });

    let progress = if cut_short.is_some() { JobProgress::CutShort } else { JobProgress::Ended };
    let timeline = Timeline::of(&record, progress);
    let gaps = timeline.gaps(&|worker| record.node_name(worker));
    let unreported = timeline.workflows_with_lost_metrics();
    let clock = timeline.clock().clone();
    let load_end = timeline.load_end();
    let skew = timeline.largest_skew();
    let metrics = FinalMetrics::of(&record, &timeline);
    let accounts = timeline.account_views(&metrics.sent);
    let charts = all_charts(&record, &timeline);
    let workflows = (0..).map(WorkflowIndex).take(record.plan.workflows.len());
    let workflow_starts = workflows.map(|index| timeline.start_of(index)).collect();
    let analyzed_plan = plan_with_directed_stages(&record, &timeline);
    drop(timeline);

    // The periods have shifted if the job waited after their last update.
    let KeptPeriods { periods, is_by_part } = KeptPeriods::of(&record.plan, &clock);
    if record.statistics.series().periods() != periods {
        record.statistics.to_mut().keep_periods(&periods, is_by_part);
    }

    let evaluator = Evaluator::of(&record);
    let status = &end.status;
    let evaluation = FinalEvaluation { status, metrics: &metrics, clock: &clock, load_end };
    let round = evaluator.at_end(evaluation);
    let mut thresholds = round.views;

    // The verdict, findings, and stages count each request at the time at which it was due.
    let by_due =
        SeriesPoint::all(record.statistics.series(), |point| metrics.with_overdue(point.due()));

    let was_stopped_before_load = !clock.has_begun() && is_interrupted(status);
    let is_evaluated =
        cut_short.is_some() || (record.started.is_some() && !was_stopped_before_load);
    let objections = if let Some(gate_lost) = &cut_short {
        for threshold in &mut thresholds {
            threshold.passed = false;
            threshold.not_judged = Some("the gate was lost".to_owned());
        }
        vec![gate_lost.clone()]
    } else if is_evaluated {
        let measured = evaluator.measured(evaluation);
        let run = EndedRun {
            record: &record,
            plan: &record.plan,
            status,
            thresholds: &thresholds,
            accounts: &accounts,
            gaps: &gaps,
            skew: skew.as_ref(),
            unreported: &unreported,
            totals: &metrics.totals,
            measured: &measured,
            allowances: &evaluator.allowances(&measured, evaluation),
            expected: ExpectedFailures::of(&record.plan, &metrics.totals),
            by_due: &by_due,
            load_started_ms: millis(clock.origin()),
        };
        run.objections()
    } else {
        Vec::new()
    };

    // Reports list each failure among the thresholds.
    let failures = objections.iter().filter(|objection| objection.is_failure());
    thresholds.extend(failures.map(objection_text).map(ThresholdView::of_load));

    let run = FinishedRun {
        record: &record,
        plan: &record.plan,
        end: &end,
        is_evaluated,
        is_partial: cut_short.is_some()
            || !gaps.is_empty()
            || !unreported.is_empty()
            || lacks_parts(&record),
        events: all_events(&record, cut_short.as_ref(), round.events, clock.elapsed),
        thresholds,
        objections,
        accounts,
        gaps,
        clock,
        metrics,
        skew,
        workflow_starts,
        analyzed_plan,
    };
    run.result(&by_due, charts)
}

/// Ends the open parts of a running job, because a result needs an end for each part. Returns the
/// reason why that result is inconclusive.
fn end_open_parts(record: &mut RunRecord<'_>) -> Objection {
    for part in &mut record.parts {
        part.outcome.get_or_insert(PartOutcome {
            status: EndStatus::Completed,
            is_missing: false,
            loss: None,
            last_deltas: Cow::Borrowed(&[]),
            late_requests: 0,
        });
    }

    let origin = Timeline::live(record).clock().origin();
    Objection::GateLost { at_ms: millis(record.now.saturating_sub(origin)) }
}

/// Whether a datacenter was left out or given up, or some of its metrics have not arrived.
fn lacks_parts(record: &RunRecord<'_>) -> bool {
    let is_incomplete =
        |end: &PartOutcome<'_>| end.is_missing || !record.statistics.is_complete(&end.last_deltas);
    !record.left_out.is_empty() || record.outcomes().any(is_incomplete)
}

fn all_charts(record: &RunRecord<'_>, timeline: &Timeline<'_>) -> Charts {
    let schedule = timeline.schedule();
    let points = record.statistics.charts().iter();
    let windows = points.map(|(at, length, point)| schedule.window(at, length, point)).collect();
    Charts { windows, datacenters: schedule.datacenters().to_vec() }
}

/// The record's events, followed by those of the final evaluation at the job time `end`.
fn all_events(
    record: &RunRecord<'_>,
    cut_short: Option<&Objection>,
    failed_thresholds: Vec<String>,
    end: Duration,
) -> Vec<EventRecord> {
    let early_end = cut_short.map(|reason| (record.now, "ended", objection_text(reason)));
    let failures = failed_thresholds.into_iter().map(|text| (end, "threshold", text));

    let mut events = Vec::from_iter(record.events.iter().cloned());
    for ((at, kind, text), id) in early_end.into_iter().chain(failures).zip(record.last_event + 1..)
    {
        events.push(EventRecord::new(id, millis(at), kind, text));
    }
    events
}
