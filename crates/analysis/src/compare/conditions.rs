//! Circumstances in which two runs differ. They help the reader to interpret a comparison, and do
//! not affect its result.

use std::collections::BTreeSet;

use hyperscale_model::Verdict;
use hyperscale_results::{IDLE_SHOWN_MS, Summary, count};

use crate::compare::aborted::describe_aborted_runs;
use crate::compare::measured::{ComparedRun, RunLatencies};
use crate::compare::step_names::Renames;
use crate::compare::test_differences::test_differences;

/// Maximum number of renamed steps that are mentioned for each run.
const RENAMES_SHOWN: usize = 3;

/// One clause for each circumstance that differs, or that is unusual in one of the runs.
///
/// Each array has the baseline first. `runs` are the same runs without their warm-ups, and
/// `renames` map the names of their steps to those under which they are compared.
pub(super) fn differing_conditions(
    [before, after]: [ComparedRun<'_>; 2],
    runs: &[RunLatencies<'_>; 2],
    renames: &[Renames; 2],
) -> Vec<String> {
    let [first, second] = runs.each_ref().map(|run| run.summary);
    let mut clauses = Vec::new();

    for (old, new) in renames.iter().flat_map(|names| names.iter().take(RENAMES_SHOWN)) {
        clauses.push(format!("{old} is compared as {new}"));
    }
    clauses.extend(test_differences([before, after]));
    clauses.extend(differing_labels(first, second));
    clauses.extend(differing_sizes(runs));

    for (run, which) in [(first, "first"), (second, "second")] {
        let idle_ms = run.waited_ms.saturating_add(run.paused_ms);
        if idle_ms >= IDLE_SHOWN_MS {
            clauses.push(format!("the {which} run waited or was paused for {} s", idle_ms / 1_000));
        }
        // A result is partial if load or metrics are missing.
        if run.partial {
            clauses.push(format!("the result of the {which} run is partial"));
        }
    }
    // The first run is the baseline. If it failed, being no worse than it says little.
    if first.verdict == Verdict::Failed {
        clauses.push("the first run failed".to_owned());
    }
    clauses.extend(describe_aborted_runs([before.summary(), after.summary()]));
    clauses
}

fn differing_labels(first: &Summary, second: &Summary) -> Vec<String> {
    let names: BTreeSet<&String> = first.labels.keys().chain(second.labels.keys()).collect();

    let mut clauses = Vec::new();
    for name in names {
        let old = first.labels.get(name).map(String::as_str);
        let new = second.labels.get(name).map(String::as_str);
        if old != new {
            clauses.push(format!(
                "{name}: {} and {}",
                old.unwrap_or("none"),
                new.unwrap_or("none")
            ));
        }
    }
    clauses
}

/// Mentions the cores if they differ, and the duration and requests if they do by over about 5 %.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn differing_sizes(runs: &[RunLatencies<'_>; 2]) -> Vec<String> {
    let differ = |old: f64, new: f64| (old / new).ln().abs() > 0.05;
    let mut clauses = Vec::new();

    let [old_cores, new_cores] = runs.each_ref().map(|run| -> u64 {
        run.summary.datacenters.iter().map(|datacenter| u64::from(datacenter.cores)).sum()
    });
    // Without datacenters, the number is unknown.
    if old_cores != new_cores && old_cores > 0 && new_cores > 0 {
        clauses.push(format!("cores: {old_cores} and {new_cores}"));
    }

    let [old_seconds, new_seconds] = runs.each_ref().map(RunLatencies::seconds);
    if differ(old_seconds, new_seconds) {
        clauses.push(format!("duration: {old_seconds:.0} s and {new_seconds:.0} s"));
    }

    let [old_requests, new_requests] = runs.each_ref().map(|run| run.summary.totals.requests);
    if differ(old_requests.max(1) as f64, new_requests.max(1) as f64) {
        clauses.push(format!("requests: {} and {}", count(old_requests), count(new_requests)));
    }
    clauses
}
