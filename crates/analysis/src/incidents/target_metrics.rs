//! The application's own metrics whose trend changed when an incident began. They are the only clue if
//! no known resource has filled up.
//!
//! Many metrics move all the time: with the clock, with the request rate, or with the number of
//! requests so far. A metric is named only if none of these explains its values after the onset.

use std::ops::Range;

use hyperscale_metrics::{SeriesName, TargetMetrics};
use hyperscale_results::{MetricChange, SeriesPoint};

use crate::causes::IncidentTimes;
use crate::statistics::median;
use crate::timings::NAMED_MAX;

/// Minimum number of values before and after the onset.
const VALUES_MIN: usize = 3;
/// How far the values during an incident must be from the expected ones.
const CLEAR_MARGIN: Margin = Margin { deviations: 4.0, fraction: 0.25 };
/// The same for the values right after the onset, where a gradual change is still small.
const EARLY_MARGIN: Margin = Margin { deviations: 2.0, fraction: 0.05 };
/// The change must show within this time after the start of the incident.
const SHOWS_WITHIN_MS: u64 = 3_000;

/// Words in the names of metrics that grow when requests compete for a resource.
const CONTENTION_WORDS: [&str; 10] = [
    "lock",
    "locks",
    "deadlocks",
    "blocked",
    "wait",
    "waiting",
    "waiters",
    "queue",
    "queued",
    "pending",
];
/// Prefixes of the metrics of common exporters and libraries. What they say about resources is among
/// the measures, and the rest rises with any slowdown.
const STANDARD_PREFIXES: [&str; 20] = [
    "node_",
    "container_",
    "pg_",
    "mysql_",
    "redis_",
    "nginx_",
    "go_",
    "process_",
    "promhttp_",
    "python_",
    "nodejs_",
    "jvm_",
    "system_",
    "hikaricp_",
    "tomcat_",
    "jetty_",
    "flask_",
    "django_",
    "http_server_",
    "http_request",
];
/// Parts of the names of metrics that count open requests or time them, and so restate the incident.
const SYMPTOM_WORDS: [&str; 8] = [
    "in_flight",
    "inflight",
    "in_progress",
    "inprogress",
    "active_requests",
    "requests_active",
    "request_duration",
    "request_latency",
];

/// Selects the changes that say most about a slowdown. Contention comes first. Then gauges come before
/// rates, and larger changes before smaller ones.
pub(crate) fn most_telling(mut changes: Vec<MetricChange>) -> Vec<MetricChange> {
    // Less contention explains no slowdown, and would suggest that locks are not the problem.
    changes.retain(|change| change.to > change.from || !is_about_contention(&change.name));
    changes.retain(|change| !is_symptom(&change.name));

    let rank = |change: &MetricChange| {
        (!is_about_contention(&change.name), change.name.starts_with("rate("))
    };
    changes
        .sort_by(|a, b| rank(a).cmp(&rank(b)).then(relative_size(b).total_cmp(&relative_size(a))));
    changes.truncate(NAMED_MAX);
    changes
}

fn is_about_contention(series: &str) -> bool {
    let without_labels = series.split('{').next().unwrap_or_default();
    without_labels.split(['_', '(', ')']).any(|word| CONTENTION_WORDS.contains(&word))
}

fn is_symptom(series: &str) -> bool {
    let metric = SeriesName::of(series).metric;
    STANDARD_PREFIXES.iter().any(|prefix| metric.starts_with(prefix))
        || SYMPTOM_WORDS.iter().any(|word| metric.contains(word))
}

fn relative_size(change: &MetricChange) -> f64 {
    (change.to - change.from).abs() / (change.to.abs() + change.from.abs())
}

/// The metrics that changed their trend with an incident.
pub(super) fn changed_metrics(
    metrics: &TargetMetrics,
    IncidentTimes { normal_ms, high_ms }: &IncidentTimes,
    series: &[SeriesPoint],
) -> Vec<MetricChange> {
    let slots = Slots::new(metrics, series);
    let early_end = slots.index(high_ms.start + SHOWS_WITHIN_MS.max(2 * slots.length_ms)) as f64;

    let changes = metrics.series.iter().filter_map(|(name, values)| {
        // A gradual change begins before requests count as slow, so the last values are left out.
        let mut before: Vec<_> = slots.readings(values, normal_ms.clone()).collect();
        before.truncate((before.len() * 4 / 5).max(VALUES_MIN));
        let after: Vec<_> = slots.readings(values, high_ms.clone()).collect();
        if before.len().min(after.len()) < VALUES_MIN {
            return None;
        }

        // The early values are the last few before the time by which the change must show.
        let early_count = after.partition_point(|reading| reading.slot < early_end);
        let early = &after[early_count.saturating_sub(VALUES_MIN)..early_count];
        // A metric that stays constant follows a trend too, so it is left out here.
        if !leaves_all_trends(&before, &after, early) {
            return None;
        }
        Some(MetricChange {
            name: name.clone(),
            from: median_value(&before)?,
            to: median_value(&after)?,
        })
    });
    changes.collect()
}

/// A value of a metric, with what might explain it.
#[derive(Clone, Copy)]
struct Reading {
    value: f64,
    /// The index of its time slot.
    slot: f64,
    /// The requests in its slot.
    requests: f64,
    /// The requests up to the end of its slot.
    requests_so_far: f64,
}

/// The job's requests in the time slots for which the target's metrics have one value each.
struct Slots {
    length_ms: u64,
    requests: Vec<f64>,
    requests_so_far: Vec<f64>,
}

impl Slots {
    fn new(metrics: &TargetMetrics, series: &[SeriesPoint]) -> Self {
        let count = metrics.series.values().map(Vec::len).max().unwrap_or(0);
        let mut slots = Self {
            length_ms: metrics.step_ms.max(1),
            requests: vec![0.0; count],
            requests_so_far: Vec::with_capacity(count),
        };

        // The requests of a long point are spread evenly over the slots that it spans.
        for point in series {
            let first = slots.index(point.at_ms);
            let spanned = slots.index(point.length_ms).max(1);
            let per_slot = point.stats.requests() as f64 / spanned as f64;
            for requests in slots.requests.iter_mut().skip(first).take(spanned) {
                *requests += per_slot;
            }
        }

        let mut total = 0.0;
        for requests in &slots.requests {
            total += requests;
            slots.requests_so_far.push(total);
        }
        slots
    }

    fn index(&self, at_ms: u64) -> usize {
        usize::try_from(at_ms / self.length_ms).unwrap_or(usize::MAX)
    }

    /// The values of a metric that were scraped in a range of job time.
    fn readings(
        &self,
        values: &[Option<f64>],
        time_ms: Range<u64>,
    ) -> impl Iterator<Item = Reading> {
        let slots = self.index(time_ms.start)..self.index(time_ms.end).min(values.len());
        slots.filter_map(|slot| {
            Some(Reading {
                value: values[slot]?,
                slot: slot as f64,
                requests: self.requests[slot],
                requests_so_far: self.requests_so_far[slot],
            })
        })
    }
}

fn median_value(readings: &[Reading]) -> Option<f64> {
    median(readings.iter().map(|reading| reading.value))
}

fn mean(readings: &[Reading], of: impl Fn(&Reading) -> f64) -> f64 {
    readings.iter().map(of).sum::<f64>() / readings.len().max(1) as f64
}

/// Whether the values `after` the onset lie above all trends of the values `before` it, or below
/// all of them. The `early` values must already do so, or the change did not come with the incident.
fn leaves_all_trends(before: &[Reading], after: &[Reading], early: &[Reading]) -> bool {
    let recent_count = (before.len() / 3).max(VALUES_MIN);
    let recent = &before[before.len() - recent_count..];
    let trends = [
        Trend::constant(before, median_value(recent).unwrap_or_default()),
        Trend::line(before, |reading| reading.slot),
        Trend::line(before, |reading| reading.requests_so_far),
        Trend::proportional(before, |reading| reading.requests),
    ];

    [Direction::Above, Direction::Below].into_iter().any(|direction| {
        trends.iter().all(|trend| {
            trend.most_deviate(after, direction, CLEAR_MARGIN)
                && trend.most_deviate(early, direction, EARLY_MARGIN)
        })
    })
}

#[derive(Clone, Copy)]
enum Direction {
    Above,
    Below,
}

/// The distance from an expected value beyond which a value deviates. Both limits must be exceeded.
#[derive(Clone, Copy)]
struct Margin {
    /// In standard deviations of the prediction.
    deviations: f64,
    /// As a fraction of the expected value.
    fraction: f64,
}

/// A least-squares line through the earlier values of a metric.
struct Trend {
    /// The variable from which the line predicts a value.
    x: fn(&Reading) -> f64,
    /// The point through which the line was fitted.
    anchor_x: f64,
    anchor_value: f64,
    slope: f64,
    /// The standard deviation of the values around the line.
    spread: f64,
    /// The variance of the slope, in units of the variance of the values.
    leverage: f64,
    /// Set if the metric wanders away from the line, instead of scattering around it.
    walk: Option<RandomWalk>,
}

struct RandomWalk {
    /// The standard deviation of the change from one slot to the next.
    step: f64,
    /// The slot of the last value that the trend was fitted to.
    last_slot: f64,
    /// The number of values that the trend was fitted to.
    count: f64,
}

impl Trend {
    fn constant(before: &[Reading], value: f64) -> Self {
        Self::fit(before, |_| 0.0, 0.0, value)
    }

    fn line(before: &[Reading], x: fn(&Reading) -> f64) -> Self {
        Self::fit(before, x, mean(before, x), mean(before, |reading| reading.value))
    }

    fn proportional(before: &[Reading], x: fn(&Reading) -> f64) -> Self {
        Self::fit(before, x, 0.0, 0.0)
    }

    /// Fits the slope of a line that passes through a given point.
    fn fit(before: &[Reading], x: fn(&Reading) -> f64, anchor_x: f64, anchor_value: f64) -> Self {
        let count = before.len() as f64;
        let dx = |reading: &Reading| x(reading) - anchor_x;
        let dy = |reading: &Reading| reading.value - anchor_value;

        let x_variance = mean(before, |reading| dx(reading).powi(2));
        let covariance = mean(before, |reading| dx(reading) * dy(reading));
        let slope = if x_variance > 0.0 { covariance / x_variance } else { 0.0 };
        let leverage = if x_variance > 0.0 { 1.0 / (x_variance * count) } else { 0.0 };

        // Fitting a line uses up two degrees of freedom.
        let residual = |reading: &Reading| dy(reading) - slope * dx(reading);
        let squared_residuals = mean(before, |reading| residual(reading).powi(2)) * count;
        let spread = (squared_residuals / (count - 2.0).max(1.0)).sqrt();

        // Independent values differ from their neighbors by 1.41 standard deviations. Clearly
        // smaller steps mean that each value builds on the previous one.
        let squared_steps =
            before.windows(2).map(|pair| (residual(&pair[1]) - residual(&pair[0])).powi(2));
        let step = (squared_steps.sum::<f64>() / (count - 1.0)).sqrt();
        let walk = match before.last() {
            Some(last) if step < 1.1 * spread => {
                Some(RandomWalk { step, last_slot: last.slot, count })
            }
            Some(_) | None => None,
        };

        Self { x, anchor_x, anchor_value, slope, spread, leverage, walk }
    }

    /// Whether more than half of these readings deviate from the line in one direction.
    fn most_deviate(&self, readings: &[Reading], direction: Direction, margin: Margin) -> bool {
        let deviating = readings.iter().filter(|reading| {
            let expected = self.anchor_value + self.slope * self.distance(reading);
            let deviation = match direction {
                Direction::Above => reading.value - expected,
                Direction::Below => expected - reading.value,
            };

            let by_chance = margin.deviations * self.prediction_error(reading);
            deviation > by_chance.max(margin.fraction * expected.abs()).max(1e-9)
        });
        deviating.count() * 2 > readings.len()
    }

    fn distance(&self, reading: &Reading) -> f64 {
        (self.x)(reading) - self.anchor_x
    }

    /// The standard deviation of the prediction for a reading, which grows with its distance.
    fn prediction_error(&self, reading: &Reading) -> f64 {
        let of_line = self.spread * (1.0 + self.leverage * self.distance(reading).powi(2)).sqrt();
        let of_walk = self.walk.as_ref().map_or(0.0, |walk| {
            let slots_ahead = (reading.slot - walk.last_slot).max(0.0);
            walk.step * (slots_ahead * (1.0 + slots_ahead / walk.count)).sqrt()
        });
        of_line.max(of_walk)
    }
}
