//! The target's metrics whose trend changed when a rise began.
//!
//! Many metrics move all the time: with the clock, with the request rate, or with the number of
//! requests so far. A metric is named only if none of these explains its values after the onset.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use hyperscale_metrics::TargetMetrics;

use super::rises::Rise;
use crate::breakdown::NAMED_MAX;
use crate::format::{bytes, decimal};
use crate::result::SeriesPoint;
use crate::statistics::median;

/// Minimum number of values before and after the onset.
const VALUES_MIN: usize = 3;
/// The values after the onset must be this many standard deviations from the expected ones, and
/// this share of them.
const DEVIATIONS: f64 = 4.0;
const SHARE_MIN: f64 = 0.25;
/// The change must show within this time after the first high period began.
const SHOWS_WITHIN_MS: u64 = 2_000;

/// A metric, with its typical value before and after.
pub(crate) type Moved<'a> = (&'a String, f64, f64);

/// A clause about these metrics, if there are any. Gauges come before rates, and then the largest
/// changes first.
pub(crate) fn clause(moved: &[Moved<'_>]) -> Option<String> {
    let size = |(_, from, to): &Moved<'_>| (to - from).abs() / (to.abs() + from.abs());
    let is_rate = |it: &Moved<'_>| it.0.starts_with("rate(");
    let mut moved = moved.to_vec();
    moved.sort_by(|a, b| is_rate(a).cmp(&is_rate(b)).then(size(b).total_cmp(&size(a))));
    let clause = |(name, from, to): &Moved<'_>| {
        format!("`{name}` went from {} to {}", shown(name, *from), shown(name, *to))
    };
    let clauses: Vec<String> = moved.iter().take(NAMED_MAX).map(clause).collect();
    (!clauses.is_empty()).then(|| format!("the target's metrics, {}", clauses.join(", and ")))
}

/// A value with three digits. By Prometheus's convention, the name has the unit.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
fn shown(name: &str, value: f64) -> String {
    let rounded: f64 = format!("{value:.2e}").parse().unwrap_or(value);
    match name.split('{').next().is_some_and(|it| it.contains("_bytes")) {
        true if value >= 0.0 => bytes(value as u64),
        _ if rounded.abs() >= 1.0 => decimal(rounded),
        _ => rounded.to_string(),
    }
}

/// A value of a metric, with what might explain it.
#[derive(Clone, Copy)]
struct Reading {
    value: f64,
    slot: f64,
    requests: f64,
    so_far: f64,
}

/// The metrics that changed their trend with a rise.
pub(super) fn moved<'m>(
    metrics: &'m TargetMetrics,
    rise: &Rise,
    series: &[SeriesPoint],
) -> Vec<Moved<'m>> {
    let step = metrics.step_ms.max(1);
    let slot_of = |ms: u64| usize::try_from(ms / step).unwrap_or(usize::MAX);
    let slots = metrics.series.values().map(Vec::len).max().unwrap_or(0);
    let mut requests = vec![0.0; slots];
    for point in series {
        let spanned = slot_of(point.length_ms).max(1);
        let share = point.figures.requests() as f64 / spanned as f64;
        requests.iter_mut().skip(slot_of(point.at_ms)).take(spanned).for_each(|it| *it += share);
    }
    let so_far = requests.iter().scan(0.0, |sum, more| {
        *sum += more;
        Some(*sum)
    });
    let so_far: Vec<f64> = so_far.collect();
    let moved = metrics.series.iter().filter_map(|(name, values)| {
        let within = |(from, to): (u64, u64)| {
            let (requests, so_far) = (&requests, &so_far);
            (slot_of(from)..slot_of(to).min(values.len())).filter_map(move |at| {
                let (value, slot) = (values[at]?, at as f64);
                Some(Reading { value, slot, requests: requests[at], so_far: so_far[at] })
            })
        };
        let mut before: Vec<_> = rise.normal.iter().flat_map(|it| within(*it)).collect();
        // The last value may already have the change, since a slot has that of its end.
        before.truncate(before.len().saturating_sub(1).max(VALUES_MIN));
        let after: Vec<_> = within((rise.onset.0, rise.onset.0 + rise.length_ms)).collect();
        let early = slot_of(rise.onset.1 + SHOWS_WITHIN_MS.max(step)) as f64;
        let early = after.partition_point(|it| it.slot < early);
        (before.len().min(after.len()) >= VALUES_MIN && has_changed(&before, &after, early))
            .then(|| Some((name, typical(&before)?, typical(&after)?)))?
    });
    moved.collect()
}

fn typical(readings: &[Reading]) -> Option<f64> {
    median(readings.iter().map(|it| it.value))
}

/// Whether the values are on the same side of all trends, also the last of the `early` ones.
fn has_changed(before: &[Reading], after: &[Reading], early: usize) -> bool {
    let recent = &before[before.len() - (before.len() / 3).max(VALUES_MIN)..];
    let trends = [
        Trend::constant(before, typical(recent).unwrap_or_default()),
        Trend::line(before, |it| it.slot),
        Trend::line(before, |it| it.so_far),
        Trend::proportional(before, |it| it.requests),
    ];
    let early = &after[early.saturating_sub(VALUES_MIN)..early];
    [1.0, -1.0].into_iter().any(|side: f64| {
        trends.iter().all(|trend| {
            let is_off = |readings: &[Reading], deviations: f64, share: f64| {
                let off = readings.iter().filter(|it| {
                    let (expected, error) = trend.at(it);
                    let least = (deviations * error).max(share * expected.abs());
                    side * (it.value - expected) > least.max(1e-9)
                });
                off.count() * 2 > readings.len()
            };
            is_off(after, DEVIATIONS, SHARE_MIN) && is_off(early, DEVIATIONS / 2.0, SHARE_MIN / 5.0)
        })
    })
}

/// A line through the earlier values of a metric.
struct Trend {
    x: fn(&Reading) -> f64,
    /// A point on the line.
    center: (f64, f64),
    slope: f64,
    /// The standard deviation of the values around it.
    spread: f64,
    /// The variance of the slope, in units of that of the values.
    leverage: f64,
    /// For a metric that wanders: the deviation of one step, the last slot, and the number of values.
    walk: Option<(f64, f64, f64)>,
}

fn mean(readings: &[Reading], of: impl Fn(&Reading) -> f64) -> f64 {
    readings.iter().map(of).sum::<f64>() / readings.len().max(1) as f64
}

impl Trend {
    fn constant(before: &[Reading], value: f64) -> Self {
        Self::through(before, |_| 0.0, (0.0, value))
    }

    fn line(before: &[Reading], x: fn(&Reading) -> f64) -> Self {
        Self::through(before, x, (mean(before, x), mean(before, |it| it.value)))
    }

    fn proportional(before: &[Reading], x: fn(&Reading) -> f64) -> Self {
        Self::through(before, x, (0.0, 0.0))
    }

    fn through(before: &[Reading], x: fn(&Reading) -> f64, center: (f64, f64)) -> Self {
        let squares = mean(before, |it| (x(it) - center.0).powi(2));
        let products = mean(before, |it| (x(it) - center.0) * (it.value - center.1));
        let count = before.len() as f64;
        let (slope, leverage) =
            if squares > 0.0 { (products / squares, 1.0 / (squares * count)) } else { (0.0, 0.0) };
        let rest = |it: &Reading| it.value - center.1 - slope * (x(it) - center.0);
        let spread = (mean(before, |it| rest(it).powi(2)) * count / (count - 2.0).max(1.0)).sqrt();
        let steps = before.windows(2).map(|it| (rest(&it[1]) - rest(&it[0])).powi(2));
        let step = (steps.sum::<f64>() / (count - 1.0)).sqrt();
        // Independent values differ from their neighbors by 1.41 standard deviations.
        let last = before.last().filter(|_| step < 1.1 * spread);
        Self { x, center, slope, spread, leverage, walk: last.map(|it| (step, it.slot, count)) }
    }

    /// The expected value, with its standard deviation.
    fn at(&self, reading: &Reading) -> (f64, f64) {
        let distance = (self.x)(reading) - self.center.0;
        let error = self.spread * (1.0 + self.leverage * distance.powi(2)).sqrt();
        let walked = self.walk.map_or(0.0, |(step, last, count)| {
            let ahead = (reading.slot - last).max(0.0);
            step * (ahead * (1.0 + ahead / count)).sqrt()
        });
        (self.center.1 + self.slope * distance, error.max(walked))
    }
}
