//! Changes of the duration of iterations, and of the custom metrics that have a threshold.

use crate::{Better, Change, Latency, MetricSummary, Mismatch, MismatchKind, Summary, count_rise};
use hyperscale_metrics::{FlowMetric, MetricKind, Unit};

use crate::compare::measured::RunLatencies;
use crate::compare::mismatches::mismatch;
use crate::compare::noise::{Percentile, Step};
use crate::compare::percentiles::judge;
use crate::compare::shares::{self, REAL, SUSPECT};

/// The series of a metric are compared one by one if it has at most this many.
const SERIES_MAX: usize = 20;

/// The least and the most tolerance.
type Bounds = (f64, f64);
/// A series in both runs.
type Pair<'a> = [&'a MetricSummary; 2];

fn value(metric: &MetricSummary, name: &str) -> f64 {
    metric.values.get(name).copied().unwrap_or(0.0)
}

fn label(metric: &MetricSummary) -> String {
    let tags: Vec<_> = metric.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let tags = if tags.is_empty() { String::new() } else { format!("{{{}}}", tags.join(", ")) };
    format!("{}{tags}", metric.name)
}

/// A metric as a whole, and then its series, as far as both runs have them.
fn pairs<'a>([before, after]: [&'a Summary; 2], name: &str) -> Vec<Pair<'a>> {
    let all = after.metrics.iter().filter(|it| it.name == name).filter_map(|new| {
        let is_same = |it: &&MetricSummary| {
            (&it.name, &it.tags, it.kind, &it.unit) == (&new.name, &new.tags, new.kind, &new.unit)
        };
        Some([before.metrics.iter().find(is_same)?, new])
    });
    let mut all: Vec<_> = all.collect();
    all.truncate(if all.len() > SERIES_MAX + 1 { 1 } else { SERIES_MAX + 1 });
    all
}

/// The durations of the iterations of each workflow.
pub(crate) fn iterations(runs: &[RunLatencies<'_>; 2], bounds: Bounds) -> Vec<Change> {
    let summaries = runs.each_ref().map(|it| it.summary);
    let mut pairs = pairs(summaries, FlowMetric::IterationDuration.name());
    // The durations of several workflows together say nothing.
    if pairs.len() > 1 {
        pairs.retain(|it| !it[1].tags.is_empty());
    }
    let changes = pairs.into_iter().flat_map(|pair| {
        let workflow = pair[1].tags.get("workflow").map(|it| format!(" of {it}"));
        let name = format!("iterations{}", workflow.unwrap_or_default());
        distribution(&name, runs, pair, Better::Lower, bounds)
    });
    changes.collect()
}

/// The metrics that have a threshold in one of the runs, and those of them that one run lacks.
pub(crate) fn custom(runs: &[RunLatencies<'_>; 2], bounds: Bounds) -> (Vec<Change>, Vec<Mismatch>) {
    let summaries = runs.each_ref().map(|it| it.summary);
    let mut judged = summaries[0].judged_metrics.clone();
    judged.extend(summaries[1].judged_metrics.clone());
    let (mut changes, mut lacking) = (Vec::new(), Vec::new());
    for (name, better) in judged {
        let pairs = pairs(summaries, &name);
        for pair in &pairs {
            changes.extend(of_pair(runs, *pair, better, bounds));
        }
        let own = summaries.map(|run| run.metrics.iter().find(|it| it.name == name));
        let known = own[0].or(own[1]).filter(|_| pairs.is_empty());
        match known {
            // A counter that was never raised has no series.
            Some(known) if known.kind == MetricKind::Counter && own.contains(&None) => {
                let zero = MetricSummary { values: Default::default(), ..known.clone() };
                changes.extend(of_pair(runs, own.map(|it| it.unwrap_or(&zero)), better, bounds));
            }
            Some(_) if FlowMetric::named(&name).is_none() => {
                let verb = if own[1].is_some() { "is new" } else { "is gone" };
                lacking.push(mismatch(MismatchKind::Steps, format!("the metric {name} {verb}")));
            }
            Some(_) | None => {}
        }
    }
    (changes, lacking)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_precision_loss,
    reason = "counts are whole, and stay below 2^53"
)]
fn of_pair(
    runs: &[RunLatencies<'_>; 2],
    pair: Pair<'_>,
    better: Better,
    bounds: Bounds,
) -> Vec<Change> {
    let (name, unit) = (label(pair[1]), &pair[1].unit);
    let values = |name| pair.map(|it| value(it, name));
    let by_rise = |name, values, rise| by_rise(name, unit, values, (rise, better), bounds.0);
    match pair[1].kind {
        MetricKind::Distribution if values("med").iter().all(|it| *it > 0.0) => {
            distribution(&name, runs, pair, better, bounds)
        }
        MetricKind::Distribution => {
            let [a, b] = pair.map(|it| value(it, "sd") / value(it, "count").max(1.0).sqrt());
            let [from, to] = values("avg");
            vec![by_rise(
                format!("mean of {name}"),
                [from, to],
                (to - from) / a.hypot(b).max(1e-12),
            )]
        }
        MetricKind::Gauge => {
            // Its range spans about four standard deviations, and its values are not independent.
            let [a, b] = pair.map(|it| (value(it, "max") - value(it, "min")) / 8.0);
            let [from, to] = values("avg");
            vec![by_rise(
                format!("mean of {name}"),
                [from, to],
                (to - from) / a.hypot(b).max(1e-12),
            )]
        }
        MetricKind::Counter => {
            let [of_a, of_b] = runs.each_ref().map(|it| it.summary.totals.iterations.max(1) as f64);
            let [a, b] = values("count");
            let rise = count_rise((a.abs(), of_a), (b.abs(), of_b));
            vec![by_rise(format!("{name} per iteration"), [a / of_a, b / of_b], rise)]
        }
        MetricKind::Rate => {
            let [before, after] = pair.map(|it| {
                let all = value(it, "count");
                ((value(it, "share") * all).round() as u64, all as u64)
            });
            let found =
                oriented(better, [before, after], |[a, b]| shares::change(name.clone(), a, b));
            Vec::from_iter(found)
        }
    }
}

/// Applies a comparison for which less is better in the direction that a metric needs.
fn oriented<T: Copy>(
    better: Better,
    [before, after]: [T; 2],
    compare: impl Fn([T; 2]) -> Option<Change>,
) -> Option<Change> {
    let up = compare([before, after])?;
    if better == Better::Lower || (better == Better::Same && up.is_worse) {
        return Some(up);
    }
    let down = compare([after, before])?;
    Some(Change { before: down.after, after: down.before, ..down })
}

/// The change of a value that rose by `rise` standard deviations.
fn by_rise(
    name: String,
    unit: &Unit,
    [before, after]: [f64; 2],
    (rise, better): (f64, Better),
    tolerance: f64,
) -> Change {
    let is_worse = match better {
        Better::Lower => after > before,
        Better::Higher => after < before,
        Better::Same => true,
    };
    let is_large = (after - before).abs() > tolerance * before.abs();
    let is_real = is_large && rise.abs() > REAL;
    let noise = REAL * ((after - before) / rise / before).abs();
    Change {
        name,
        unit: unit.clone(),
        before,
        after,
        noise: if noise.is_nan() {
            tolerance
        } else {
            noise.clamp(tolerance, Change::NOISE_UNKNOWN)
        },
        is_real,
        is_worse,
        is_uncertain: is_large && !is_real && is_worse,
        is_suspect: is_large && !is_real && is_worse && rise.abs() > SUSPECT,
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count is whole")]
fn distribution(
    name: &str,
    runs: &[RunLatencies<'_>; 2],
    pair: Pair<'_>,
    better: Better,
    bounds: Bounds,
) -> Vec<Change> {
    let unit = &pair[1].unit;
    // Other values than times are scaled up, so that the allowances in seconds do not matter.
    let scale = if *unit == Unit::SECONDS { 1.0 } else { 1e4 / value(pair[0], "med") };
    let latencies = pair.map(|metric| {
        let us = |name| value(metric, name).max(0.0) * scale * 1e6;
        let (count, min, mean, max) =
            (value(metric, "count") as u64, us("min"), us("avg"), us("max"));
        let [p50, p90, p95, p99, p99_9] = ["med", "p90", "p95", "p99", "p99.9"].map(us);
        Latency { count, min, mean, p50, p90, p95, p99, p99_9, max }
    });
    let steps = [0, 1].map(|side| Step { run: &runs[side], latency: &latencies[side] });
    let has_values =
        latencies.iter().all(|it| it.p50 > 0.0 && it.p95 >= it.p50 && it.p95.is_finite());
    let changes = [Percentile::P50, Percentile::P95].into_iter().filter(|_| has_values);
    let changes = changes.filter_map(|percentile| {
        let change = oriented(better, steps, |steps| {
            let judged = judge(name, percentile, steps, bounds);
            (judged.has_enough_requests || percentile == Percentile::P50).then_some(judged.change)
        })?;
        let (before, after) = (change.before / scale, change.after / scale);
        Some(Change { unit: unit.clone(), before, after, ..change })
    });
    changes.collect()
}
