//! Changes of the duration of iterations, and of the other series that thresholds name.
//!
//! An array of two has the baseline first. A change is *real* if it exceeds both the tolerance and
//! chance, and *uncertain* if chance could hide such a change. An uncertain change is also
//! *suspect* if it is for the worse by more than chance usually explains.

use hyperscale_metrics::{FlowMetric, MetricKind, Unit};
use hyperscale_results::{
    Better, Change, Latency, MetricSummary, MismatchKind, Summary, is_script_request_metric,
};

use crate::compare::Differences;
use crate::compare::measured::RunLatencies;
use crate::compare::mismatches::mismatch;
use crate::compare::noise::{Percentile, Step};
use crate::compare::percentiles::compare_percentile;
use crate::compare::shares::{Proportion, REAL_DEVIATIONS, SUSPECT_DEVIATIONS, proportion_change};
use crate::compare::tolerance::ToleranceRange;
use crate::statistics::count_rise;

/// The series of a metric are compared one by one if it has at most this many.
const SERIES_MAX: usize = 20;

/// A series in the baseline and in the new run.
type Pair<'a> = [&'a MetricSummary; 2];

/// The name of the iterations of one workflow, or of all.
pub(super) fn iterations_name(workflow: Option<&str>) -> String {
    workflow.map_or_else(|| "iterations".to_owned(), |name| format!("iterations of {name}"))
}

/// Each request of an iteration may use up the absolute tolerance.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
pub(super) fn iteration_tolerance(baseline: &Summary, tolerance: ToleranceRange) -> ToleranceRange {
    let totals = &baseline.totals;
    let requests = (totals.requests as f64 / totals.iterations.max(1) as f64).max(1.0);
    ToleranceRange { seconds: tolerance.seconds * requests, ..tolerance }
}

/// Compares the durations of the iterations of each workflow.
pub(super) fn iteration_changes(
    runs: &[RunLatencies<'_>; 2],
    tolerance: ToleranceRange,
) -> Vec<Change> {
    let summaries = runs.each_ref().map(|run| run.summary);
    let mut pairs = common_series(summaries, FlowMetric::IterationDuration.name());
    // The durations of several workflows together say nothing.
    if pairs.len() > 1 {
        pairs.retain(|[_, new]| !new.tags.is_empty());
    }

    let tolerance = iteration_tolerance(summaries[0], tolerance);

    let mut changes = Vec::new();
    for [old, new] in pairs {
        let name = iterations_name(new.tags.get("workflow").map(String::as_str));
        let series = ComparedSeries { name, runs, old, new, better: Better::Lower, tolerance };
        changes.extend(series.percentile_changes());
    }
    changes
}

/// Compares the custom metrics that have a threshold in either run. A metric that only one run has
/// is a mismatch.
pub(super) fn custom_metric_differences(
    runs: &[RunLatencies<'_>; 2],
    tolerance: ToleranceRange,
) -> Differences {
    let summaries = runs.each_ref().map(|run| run.summary);
    // `judged_metrics` has each custom metric with a threshold, and the direction in which it gets
    // better. If the runs disagree about that direction, the new run decides.
    let mut directions = summaries[0].judged_metrics.clone();
    directions.extend(summaries[1].judged_metrics.clone());

    let mut changes = Vec::new();
    let mut mismatches = Vec::new();
    for (name, better) in directions {
        let compare = |[old, new]: Pair<'_>| {
            let tolerance =
                if new.unit == Unit::SECONDS { tolerance } else { tolerance.without_time() };
            ComparedSeries { name: label(new), runs, old, new, better, tolerance }.changes()
        };

        let pairs = common_series(summaries, &name);
        if !pairs.is_empty() {
            changes.extend(pairs.into_iter().flat_map(compare));
            continue;
        }

        let [old, new] = summaries.map(|run| run.metrics.iter().find(|metric| metric.name == name));
        let Some(known) = old.or(new) else { continue };
        if known.kind == MetricKind::Counter && (old.is_none() || new.is_none()) {
            // A counter that was never incremented has no series, and counts as zero.
            let zero = MetricSummary { values: Default::default(), ..known.clone() };
            changes.extend(compare([old.unwrap_or(&zero), new.unwrap_or(&zero)]));
        } else if FlowMetric::named(&name).is_none() && !is_script_request_metric(&name) {
            // Hyperscale itself records the exempt metrics, so the test still does the same.
            let verb = if new.is_some() { "is new" } else { "is gone" };
            mismatches.push(mismatch(MismatchKind::Steps, format!("the metric {name} {verb}")));
        }
    }
    Differences { changes, mismatches }
}

/// A metric as a whole, and then its series unless there are too many, as far as both runs have
/// them.
fn common_series<'a>([before, after]: [&'a Summary; 2], name: &str) -> Vec<Pair<'a>> {
    let mut pairs = Vec::new();
    for new in after.metrics.iter().filter(|metric| metric.name == name) {
        let old = before.metrics.iter().find(|old| {
            old.name == new.name
                && old.tags == new.tags
                && old.kind == new.kind
                && old.unit == new.unit
        });
        pairs.extend(old.map(|old| [old, new]));
    }

    if pairs.len() > SERIES_MAX + 1 {
        pairs.truncate(1);
    }
    pairs
}

/// A series in both runs, with the rules for its comparison.
struct ComparedSeries<'a> {
    name: String,
    runs: &'a [RunLatencies<'a>; 2],
    old: &'a MetricSummary,
    new: &'a MetricSummary,
    better: Better,
    tolerance: ToleranceRange,
}

impl ComparedSeries<'_> {
    fn changes(&self) -> Vec<Change> {
        // Percentiles are compared by their ratio, which needs positive values.
        let is_positive = self.aggregates("med").iter().all(|median| *median > 0.0);

        match self.new.kind {
            MetricKind::Distribution if is_positive => self.percentile_changes(),
            MetricKind::Distribution => vec![self.mean_change(distribution_error)],
            MetricKind::Gauge => vec![self.mean_change(gauge_error)],
            MetricKind::Counter => vec![self.counter_change()],
            MetricKind::Rate => Vec::from_iter(self.rate_change()),
        }
    }

    fn aggregates(&self, name: &str) -> [f64; 2] {
        [aggregate(self.old, name), aggregate(self.new, name)]
    }

    fn mean_change(&self, standard_error: fn(&MetricSummary) -> f64) -> Change {
        let [from, to] = self.aggregates("avg");
        let error = libm::hypot(standard_error(self.old), standard_error(self.new)).max(1e-12);
        self.classify(format!("mean of {}", self.name), [from, to], (to - from) / error)
    }

    /// Counters are compared per iteration, because the runs can have different numbers of those.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn counter_change(&self) -> Change {
        let [old_iterations, new_iterations] =
            self.runs.each_ref().map(|run| run.summary.totals.iterations.max(1) as f64);
        let [old, new] = self.aggregates("count");

        let deviations = count_rise((old.abs(), old_iterations), (new.abs(), new_iterations));
        let per_iteration = [old / old_iterations, new / new_iterations];
        self.classify(format!("{} per iteration", self.name), per_iteration, deviations)
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "counts are whole")]
    fn rate_change(&self) -> Option<Change> {
        let proportions = [self.old, self.new].map(|metric| {
            let total = aggregate(metric, "count");
            let part = (aggregate(metric, "share") * total).round();
            Proportion { part: part as u64, total: total as u64 }
        });
        self.compare_in_direction(proportions, |[from, to]| {
            proportion_change(self.name.clone(), from, to)
        })
    }

    /// Compares the median and the p95 of a distribution by the rules for latencies.
    fn percentile_changes(&self) -> Vec<Change> {
        let unit = &self.new.unit;
        // Those rules have allowances in seconds, such as for stalls. Values that are not times are
        // scaled to a median of 10,000 s, where the allowances do not matter.
        let scale = if *unit == Unit::SECONDS { 1.0 } else { 1e4 / aggregate(self.old, "med") };
        let latencies = [self.old, self.new].map(|metric| as_latency(metric, scale));
        let is_valid = |latency: &Latency| {
            latency.p50 > 0.0 && latency.p95 >= latency.p50 && latency.p95.is_finite()
        };
        if !latencies.iter().all(is_valid) {
            return Vec::new();
        }

        let steps = [0, 1].map(|side| Step { run: &self.runs[side], latency: &latencies[side] });
        let changes = [Percentile::P50, Percentile::P95].into_iter().filter_map(|percentile| {
            let scaled = self.compare_in_direction(steps, |steps| {
                let result = compare_percentile(&self.name, percentile, steps, self.tolerance);
                // The median is always reported, and the p95 only if it has enough samples.
                result.is_reported().then_some(result.change)
            })?;
            Some(Change {
                unit: unit.clone(),
                before: scaled.before / scale,
                after: scaled.after / scale,
                ..scaled
            })
        });
        changes.collect()
    }

    /// Applies `compare`, which takes an increase to be worse. Where a decrease is worse, the runs
    /// are swapped for the comparison, and its values are swapped back.
    fn compare_in_direction<T: Copy>(
        &self,
        [before, after]: [T; 2],
        compare: impl Fn([T; 2]) -> Option<Change>,
    ) -> Option<Change> {
        let forward = compare([before, after])?;
        if self.better == Better::Lower || (self.better == Better::Same && forward.is_worse) {
            return Some(forward);
        }

        let swapped = compare([after, before])?;
        Some(Change { before: swapped.after, after: swapped.before, ..swapped })
    }

    /// Classifies the change of a value that rose by this number of standard deviations.
    fn classify(&self, name: String, [before, after]: [f64; 2], deviations: f64) -> Change {
        let tolerance = self.tolerance.min;
        let is_worse = match self.better {
            Better::Lower => after > before,
            Better::Higher => after < before,
            // The thresholds limit the metric in both directions.
            Better::Same => true,
        };
        let absolute = if self.new.unit == Unit::SECONDS { self.tolerance.seconds } else { 0.0 };
        let is_large = (after - before).abs() > (tolerance * before.abs()).max(absolute);
        let is_real = is_large && deviations.abs() > REAL_DEVIATIONS;
        let is_uncertain = is_large && !is_real && is_worse;

        // `noise` is the largest relative change that would not be real; `NOISE_UNKNOWN` is shown
        // as too few requests. The standard error cannot be recovered from a value that did not
        // change: 0 / 0 is NaN.
        let standard_error = (after - before) / deviations;
        let noise = REAL_DEVIATIONS * (standard_error / before).abs();
        let noise =
            if noise.is_nan() { tolerance } else { noise.clamp(tolerance, Change::NOISE_UNKNOWN) };

        Change {
            name,
            unit: self.new.unit.clone(),
            before,
            after,
            noise,
            is_real,
            is_worse,
            is_uncertain,
            is_suspect: is_uncertain && deviations.abs() > SUSPECT_DEVIATIONS,
            interval: None,
        }
    }
}

/// An aggregate of a metric, such as `p95`, or 0 if the metric lacks it.
fn aggregate(metric: &MetricSummary, name: &str) -> f64 {
    metric.values.get(name).copied().unwrap_or(0.0)
}

/// The name of a series with its tags, such as `cart{country=de}`.
fn label(metric: &MetricSummary) -> String {
    if metric.tags.is_empty() {
        return metric.name.clone();
    }
    let tags: Vec<_> = metric.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("{}{{{}}}", metric.name, tags.join(", "))
}

/// The standard error of the mean of a distribution.
fn distribution_error(metric: &MetricSummary) -> f64 {
    aggregate(metric, "sd") / aggregate(metric, "count").max(1.0).sqrt()
}

/// The standard error of the mean of a gauge. Its range spans about four standard deviations. Its
/// values are not independent, so the error is taken as half of one, however many there are.
fn gauge_error(metric: &MetricSummary) -> f64 {
    (aggregate(metric, "max") - aggregate(metric, "min")) / 8.0
}

/// Reads a distribution as latencies, where a value of 1 is `scale` seconds.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count is whole")]
fn as_latency(metric: &MetricSummary, scale: f64) -> Latency {
    let us = |name| aggregate(metric, name).max(0.0) * scale * 1e6;
    Latency {
        count: aggregate(metric, "count") as u64,
        min: us("min"),
        mean: us("avg"),
        p50: us("med"),
        p90: us("p90"),
        p95: us("p95"),
        p99: us("p99"),
        p99_9: us("p99.9"),
        max: us("max"),
    }
}
