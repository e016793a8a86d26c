//! Divides a run with two builds into time slices, and collects the times of each build in them.

use std::collections::BTreeMap;

use hyperscale_metrics::{FlowMetric, Histogram, StepStats, Values};
use hyperscale_results::{JobResult, SeriesPoint};

use super::measured::SLICES;
use super::metrics::iterations_name;

/// The times of one build in one slice, by the name of what has taken them.
pub(super) type Times = BTreeMap<String, Histogram>;

/// Returns the points of the old and of the new build for each slice. Both series have the same times.
pub(super) fn slices([old, new]: [&JobResult; 2]) -> Vec<[Vec<&SeriesPoint>; 2]> {
    let warmup_end_ms = new.warmup_end_ms();
    let is_measured =
        |point: &SeriesPoint| point.at_ms >= warmup_end_ms && point.stats.requests() > 0;
    let both: Vec<[&SeriesPoint; 2]> = std::iter::zip(&old.series, &new.series)
        .map(<[_; 2]>::from)
        .filter(|points| points.iter().any(|point| is_measured(point)))
        .collect();

    // One build may end before the other, and the later points would make up empty slices.
    let end = both.iter().rposition(|points| points.iter().all(|point| is_measured(point)));
    let both = &both[..end.map_or(0, |last| last + 1)];

    let slice = |number: usize| {
        let points = &both[number * both.len() / SLICES..(number + 1) * both.len() / SLICES];
        [0, 1].map(|side| points.iter().map(|pair| pair[side]).collect())
    };
    (0..SLICES).map(slice).collect()
}

/// The latencies of each step's successful requests. `renames` gives steps their common names.
pub(super) fn step_latencies(
    run: &JobResult,
    points: &[&SeriesPoint],
    renames: &BTreeMap<String, String>,
) -> Times {
    let mut steps = BTreeMap::<String, StepStats<Histogram>>::new();
    for (step, part, stats) in points.iter().flat_map(|point| point.stats.steps_and_parts()) {
        let name = run.plan.names().step_or_part(step, part);
        let name = renames.get(&name).cloned().unwrap_or(name);
        steps.entry(name).or_default().merge(stats);
    }
    steps.into_iter().map(|(name, stats)| (name, stats.success_latency())).collect()
}

/// The durations of all iterations, and of those of each workflow.
pub(super) fn iteration_durations(points: &[&SeriesPoint]) -> Times {
    let mut durations = Times::new();
    for (key, values) in points.iter().flat_map(|point| &point.stats.series) {
        let Values::Distribution(values) = values else { continue };
        if key.metric != FlowMetric::IterationDuration.name() {
            continue;
        }

        durations.entry(iterations_name(None)).or_default().merge(values);
        if let Some(workflow) = key.tags.get("workflow") {
            durations.entry(iterations_name(Some(workflow))).or_default().merge(values);
        }
    }
    durations
}
