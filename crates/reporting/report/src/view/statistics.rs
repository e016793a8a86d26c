//! The tables of requests and latencies by step, datacenter, and worker.
//!
//! Error rates leave out cancelled requests, whose outcome is unknown.

use hyperscale_results::{
    DatacenterFigures, JobResult, Latency, StepSummary, Summary, is_failed_by_step,
};

use crate::view::measured::INCLUDES_WARMUP;
use crate::view::table::ColumnKind::{ExtraNumber, Label, Number};
use crate::view::table::{Cell, Table};

const MANY_ERRORS_ONE_IN: u64 = 20;

/// The requests, error rate, and latencies of each step. A narrow view omits each `ExtraNumber`.
pub(super) fn step_table(result: &JobResult, title: &'static str, steps: &[&StepSummary]) -> Table {
    let columns = [
        ("Step", Label),
        ("Requests", Number),
        ("Errors", Number),
        ("Min", ExtraNumber),
        ("Mean", ExtraNumber),
        ("p50", Number),
        ("p90", ExtraNumber),
        ("p95", Number),
        ("p99", Number),
        ("Max", Number),
    ];
    let mut table = Table::new(title, &columns);

    for step in steps {
        let StepSummary { name, totals, latency_us, .. } = step;
        let Latency { min, mean, p50, p90, p95, p99, max, .. } = *latency_us;
        let mut row = vec![
            Cell::text(name).failing_if(is_failing(result, step)),
            Cell::count(totals.requests),
            Cell::percentage(totals.failed, totals.ended()),
        ];
        // `Cell::latency` takes `latency_us` only to show a placeholder if it has no samples.
        row.extend(
            [min, mean, p50, p90, p95, p99, max].map(|time| Cell::latency(latency_us, time)),
        );
        table.rows.push(row);
    }
    table
}

/// Whether a step has a part in a failed threshold, has ended a ramp, or has many errors anyway.
fn is_failing(JobResult { plan, summary, .. }: &JobResult, step: &StepSummary) -> bool {
    let has_failed = |expression: &str| {
        summary.thresholds.iter().any(|view| view.has_failed() && view.expression == expression)
    };
    let mut failed = plan.thresholds.iter().filter(|threshold| has_failed(&threshold.expression));

    step.totals.failed * MANY_ERRORS_ONE_IN > step.totals.ended()
        || failed.any(|threshold| is_failed_by_step(threshold, step))
        || summary.ramp.as_ref().is_some_and(|ramp| ramp.step.as_ref() == Some(&step.name))
}

/// The table has rows only if there were several datacenters, or one was lost.
pub(super) fn datacenter_table(summary: &Summary) -> Table {
    let columns = [
        ("Datacenter", Label),
        ("Status", Label),
        ("Requests", Number),
        ("Errors", Number),
        ("p50", Number),
        ("p95", Number),
        ("p99", Number),
        ("Workers", Number),
    ];
    let mut table = Table::new("Datacenters", &columns);

    // A `missing` datacenter was left out, or its part of the job ended without a report. A silent
    // one has stopped reporting.
    let is_lost = |row: &DatacenterFigures| row.missing || row.silent_for_ms.is_some();
    if summary.datacenters.len() < 2 && !summary.datacenters.iter().any(is_lost) {
        return table;
    }

    let after_warmup = summary.after_warmup.as_ref().map(|after| &after.datacenters[..]);
    for datacenter in without_warmup(&summary.datacenters, after_warmup, &mut table) {
        let DatacenterFigures { requests, failed, cancelled, .. } = *datacenter;
        let mut row = vec![
            Cell::text(&datacenter.name),
            Cell::text(&datacenter.status_text()),
            Cell::count(requests),
            Cell::percentage(failed, requests.saturating_sub(cancelled)),
        ];
        row.extend(percentiles(&datacenter.latency_us));
        row.push(Cell::count(datacenter.workers.into()));
        table.rows.push(row);
    }
    table
}

/// The table has rows only if there were several workers.
pub(super) fn worker_table(summary: &Summary) -> Table {
    let columns = [
        ("Worker", Label),
        ("Requests", Number),
        ("Errors", Number),
        ("p50", Number),
        ("p95", Number),
        ("p99", Number),
        ("CPU", Number),
    ];
    let mut table = Table::new("Workers", &columns);
    if summary.workers.len() < 2 {
        return table;
    }

    let after_warmup = summary.after_warmup.as_ref().map(|after| &after.workers[..]);
    for worker in without_warmup(&summary.workers, after_warmup, &mut table) {
        let mut name = worker.name.clone();
        // In a large cluster, the last row combines all unlisted workers. Its `datacenter` is empty
        // if they are in several.
        if summary.datacenters.len() > 1 && !worker.datacenter.is_empty() {
            name += &format!(" ({})", worker.datacenter);
        }

        let completed = worker.requests.saturating_sub(worker.cancelled);
        let mut row = vec![
            Cell::text(&name),
            Cell::count(worker.requests),
            Cell::percentage(worker.failed, completed),
        ];
        row.extend(percentiles(&worker.latency_us));
        // The CPU column shows the mean utilization of the worker's busiest core.
        row.push(Cell::fraction(worker.busy_share));
        table.rows.push(row);
    }
    table
}

/// Prefers the rows after the warm-up. Older results lack them, which the caption then says.
fn without_warmup<'a, Row>(
    whole_test: &'a [Row],
    after_warmup: Option<&'a [Row]>,
    table: &mut Table,
) -> &'a [Row] {
    match after_warmup {
        None => whole_test,
        Some([]) => {
            INCLUDES_WARMUP.clone_into(&mut table.caption);
            whole_test
        }
        Some(rows) => rows,
    }
}

pub(super) fn percentiles(latency: &Latency) -> [Cell; 3] {
    [latency.p50, latency.p95, latency.p99].map(|time| Cell::latency(latency, time))
}
