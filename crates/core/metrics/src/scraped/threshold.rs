//! Evaluates thresholds on the metrics of servers.
//!
//! A threshold must pass for each series that it selects, so its value is the worst one.

use std::ops::Range;

use super::{Measure, ObservedServer, SeriesName, ServerSeries, TargetMetrics, label_value};
use crate::{Aggregate, Comparison, Threshold, ThresholdResult, matches_any};

/// A threshold is inconclusive if a series is missing for more than this fraction of its time.
const MISSING_MAX: f64 = 0.1;
/// With fewer values, a mean or a growth does not abort a job.
const VALUES_MIN: usize = 10;

/// The result of a threshold on servers.
#[derive(Debug, Clone, PartialEq)]
pub struct ServerResult {
    /// The result for the values that are known.
    pub result: ThresholdResult,
    /// Set if the values that are not known could change the result.
    pub doubt: Option<ServerDoubt>,
}

/// The reason why a threshold on servers is inconclusive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ServerDoubt {
    /// No selected server has the metric.
    #[error("no server has reported `{0}`")]
    NoValues(String),
    /// A series was not measured for a part of the time, although its server was read.
    #[error("`{series}` of `{server}` was not measured for {percent} % of the time")]
    MissingValues {
        /// Its name, with its labels.
        series: String,
        /// The name of its server.
        server: String,
        /// The part of the threshold's time, rounded.
        percent: u8,
    },
    /// The threshold's time need not contain two samples of Prometheus.
    #[error(
        "Prometheus has a sample for `{server}` only every {seconds} s, so the load must last at least {} s",
        2 * seconds
    )]
    TooShort {
        /// The name of the server.
        server: String,
        /// The time between its samples.
        seconds: u64,
    },
    /// The threshold passes only thanks to samples that also cover the time around the load.
    #[error(
        "it passes only with samples for `{0}` that reach beyond the load; run the test for longer"
    )]
    Diluted(String),
    /// A server could not be read for a part of the time.
    #[error("the metrics of `{server}` are missing for {percent} % of the time")]
    FailedScrapes {
        /// Its name.
        server: String,
        /// The part of the threshold's time, rounded.
        percent: u8,
    },
}

impl TargetMetrics {
    /// Evaluates a threshold over a range of job time. `endpoints` has the names of all servers that
    /// the test reads directly, including those that have never responded.
    #[must_use]
    pub fn evaluate(
        &self,
        threshold: &Threshold,
        endpoints: &[String],
        time_ms: Range<u64>,
    ) -> ServerResult {
        let slots = self.slots(time_ms);
        let patterns = threshold.filter.server.as_deref().unwrap_or_default();

        let mut selected = Vec::new();
        for server in self.servers.iter().filter(|server| server.is_selected_by(patterns)) {
            let series = server.series.iter().filter(|series| is_selected(threshold, series));
            selected.extend(series.map(|series| (server, series)));
        }

        let values = selected.iter().map(|(_, series)| series);
        let values =
            values.filter_map(|series| series.aggregate(threshold.aggregate, slots.clone()));
        let value = worst(threshold, values);
        let passes = value.is_none_or(|value| threshold.op.passes(value, threshold.value));
        let is_certain = !passes && is_beyond_repair(threshold);

        let counts = selected.iter().map(|(_, series)| series.known(slots.clone()).count());
        let needs_more = matches!(threshold.aggregate, Aggregate::Mean | Aggregate::Growth)
            && counts.max().unwrap_or(0) < VALUES_MIN;
        let is_tentative =
            !is_certain && threshold.after.is_zero() && (needs_more || may_still_pass(threshold));

        // A threshold on failed scrapes is the one for which they are not missing values.
        let is_settled = is_certain || (threshold.metric == Measure::Up.name() && !passes);
        let evidence = Evidence { metrics: self, threshold, selected, slots };
        let doubt = if is_settled {
            None
        } else {
            (evidence.silent_server(endpoints).or_else(|| evidence.gap()))
                .or_else(|| {
                    value.is_none().then(|| ServerDoubt::NoValues(threshold.metric.clone()))
                })
                .or_else(|| evidence.coarse_samples(passes))
        };
        ServerResult { result: ThresholdResult { value, passes, is_tentative }, doubt }
    }

    fn server(&self, name: &str) -> Option<&ObservedServer> {
        self.servers.iter().find(|server| server.name == name)
    }
}

/// The series on which a threshold is evaluated.
struct Evidence<'a> {
    metrics: &'a TargetMetrics,
    threshold: &'a Threshold,
    selected: Vec<(&'a ObservedServer, &'a ServerSeries)>,
    slots: Range<usize>,
}

impl Evidence<'_> {
    /// A server that has never responded may have the metric too.
    fn silent_server(&self, endpoints: &[String]) -> Option<ServerDoubt> {
        let patterns = self.threshold.filter.server.as_deref().unwrap_or_default();
        let has_responded = |server: &ObservedServer| server.interval_ms > 0;

        let mut endpoints = endpoints.iter().filter(|name| matches_any(patterns, name));
        if let Some(name) =
            endpoints.find(|name| !self.metrics.server(name).is_some_and(has_responded))
        {
            return failed_scrapes(name, 1.0);
        }

        // The selected targets of Prometheus have nothing but measures.
        Measure::named(&self.threshold.metric)?;
        let targets = self.metrics.servers.iter().filter(|server| server.is_selected_by(patterns));
        targets.filter(|server| !has_responded(server)).find_map(|server| self.gap_of(server))
    }

    fn gap(&self) -> Option<ServerDoubt> {
        for &(server, series) in &self.selected {
            let source = server.source.as_ref().and_then(|name| self.metrics.server(name));
            if let Some(gap) = source.into_iter().chain([server]).find_map(|one| self.gap_of(one)) {
                return Some(gap);
            }

            let missing = self.metrics.missing_values(server, series, &self.slots);
            if let Some(percent) = excessive_percent(missing) {
                let (series, server) = (series.name.clone(), server.name.clone());
                return Some(ServerDoubt::MissingValues { series, server, percent });
            }
        }

        let servers: Vec<_> = self.selected.iter().map(|(server, _)| *server).collect();
        failed_scrapes(&servers.first()?.name, self.metrics.missing_servers(&servers, &self.slots))
    }

    fn gap_of(&self, server: &ObservedServer) -> Option<ServerDoubt> {
        failed_scrapes(&server.name, self.metrics.missing_scrapes(server, &self.slots))
    }

    fn coarse_samples(&self, passes: bool) -> Option<ServerDoubt> {
        let Threshold { aggregate, op, value: limit, .. } = *self.threshold;
        self.selected.iter().find_map(|(server, series)| {
            let pace_ms = server.pace_ms?;
            let server_name = server.name.clone();
            let Some(inner) = self.metrics.inner_slots(server, &self.slots) else {
                let seconds = pace_ms.saturating_add(500) / 1_000;
                return Some(ServerDoubt::TooShort { server: server_name, seconds });
            };

            // One sample proves that an extreme was reached, and a part of the time has less growth.
            let is_proven = may_still_pass(self.threshold) || aggregate == Aggregate::Growth;
            let value = series.aggregate(aggregate, inner).filter(|_| passes && !is_proven)?;
            (!op.passes(value, limit)).then_some(ServerDoubt::Diluted(server_name))
        })
    }
}

fn failed_scrapes(server: &str, missing: f64) -> Option<ServerDoubt> {
    let percent = excessive_percent(missing)?;
    Some(ServerDoubt::FailedScrapes { server: server.to_owned(), percent })
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is at most 100")]
fn excessive_percent(missing: f64) -> Option<u8> {
    (missing > MISSING_MAX).then(|| (missing.min(1.0) * 100.0).round() as u8)
}

fn is_selected(threshold: &Threshold, series: &ServerSeries) -> bool {
    let SeriesName { metric, labels, .. } = SeriesName::of(&series.name);
    let mut filters = threshold.filter.tags.iter();
    metric == threshold.metric
        && filters.all(|(label, patterns)| {
            matches_any(patterns, label_value(labels, label).unwrap_or_default())
        })
}

/// The value that fails by the most, or else the one that is closest to failing.
fn worst(threshold: &Threshold, values: impl Iterator<Item = f64>) -> Option<f64> {
    let badness = |value: f64| match threshold.op {
        Comparison::Less | Comparison::LessEqual => value,
        Comparison::Greater | Comparison::GreaterEqual => -value,
        Comparison::Equal => (value - threshold.value).abs(),
        Comparison::NotEqual => -(value - threshold.value).abs(),
    };
    values.max_by(|a, b| badness(*a).total_cmp(&badness(*b)))
}

/// Whether further values cannot make a failed threshold pass.
const fn is_beyond_repair(threshold: &Threshold) -> bool {
    matches!(
        (threshold.aggregate, threshold.op),
        (Aggregate::Max, Comparison::Less | Comparison::LessEqual)
            | (Aggregate::Min, Comparison::Greater | Comparison::GreaterEqual)
    )
}

/// Whether a threshold asks for an extreme that the test may reach only later.
const fn may_still_pass(threshold: &Threshold) -> bool {
    matches!(
        (threshold.aggregate, threshold.op),
        (Aggregate::Max, Comparison::Greater | Comparison::GreaterEqual)
            | (Aggregate::Min, Comparison::Less | Comparison::LessEqual)
    )
}
