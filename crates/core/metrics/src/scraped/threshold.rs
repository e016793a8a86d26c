//! Evaluates thresholds on the metrics of servers.
//!
//! A threshold must pass for each series that it selects, so its value is the worst one.

use std::ops::Range;

use super::{Measure, ObservedServer, SeriesName, ServerSeries, TargetMetrics, label_value};
use crate::{Aggregate, Comparison, Threshold, ThresholdResult, matches_any};

/// A threshold is inconclusive if scrapes are missing for more than this fraction of its time.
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

        let mut values = Vec::new();
        let mut value_count = 0;
        let mut needed: Vec<&str> = Vec::new();
        for server in self.servers.iter().filter(|server| matches_any(patterns, &server.name)) {
            for series in server.series.iter().filter(|series| is_selected(threshold, series)) {
                values.extend(series.aggregate(threshold.aggregate, slots.clone()));
                value_count = value_count.max(series.known(slots.clone()).count());
                needed.extend([&server.name].into_iter().chain(&server.source).map(String::as_str));
            }
        }

        // An endpoint that has never responded may have the metric too.
        let is_silent =
            |name: &&String| self.server(name).is_none_or(|server| server.interval_ms == 0);
        let silent = endpoints.iter().filter(|name| matches_any(patterns, name)).filter(is_silent);
        needed.extend(silent.map(String::as_str));

        let value = worst(threshold, &values);
        let passes = value.is_none_or(|value| threshold.op.passes(value, threshold.value));
        let is_certain = !passes && is_beyond_repair(threshold);
        let needs_more = matches!(threshold.aggregate, Aggregate::Mean | Aggregate::Growth);
        let is_tentative = !is_certain
            && threshold.after.is_zero()
            && (value_count < VALUES_MIN && needs_more || may_still_pass(threshold));

        // A threshold on failed scrapes is the one for which they are not missing values.
        let is_about_scrapes = threshold.metric == Measure::Up.name();
        let failed_scrapes = || needed.iter().find_map(|name| self.failed_scrapes(name, &slots));
        let doubt = match value {
            None => {
                failed_scrapes().or_else(|| Some(ServerDoubt::NoValues(threshold.metric.clone())))
            }
            Some(_) if is_certain || (is_about_scrapes && !passes) => None,
            Some(_) => failed_scrapes(),
        };
        ServerResult { result: ThresholdResult { value, passes, is_tentative }, doubt }
    }

    fn server(&self, name: &str) -> Option<&ObservedServer> {
        self.servers.iter().find(|server| server.name == name)
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is at most 100"
    )]
    #[expect(clippy::cast_precision_loss, reason = "milliseconds stay below 2^53")]
    fn failed_scrapes(&self, name: &str, slots: &Range<usize>) -> Option<ServerDoubt> {
        let server = self.server(name).filter(|server| server.interval_ms > 0);
        let missing = server.map_or(1.0, |server| {
            let up = server.measured(Measure::Up).flat_map(|up| up.known(slots.clone()));
            let (count, failed) =
                up.fold((0, 0.0), |(count, failed), (_, up)| (count + 1, failed + 1.0 - up));

            // The time after the last scrape is never covered. A pod may also come or go.
            let uncovered = self.seconds(slots.len().saturating_sub(count + 1));
            let excess = (uncovered - server.interval_ms as f64 / 1e3).max(0.0);
            let absent = if server.source.is_some() { 0.0 } else { excess };
            (absent + failed * self.seconds(1)) / self.seconds(slots.len().max(1))
        });

        let percent = (missing.min(1.0) * 100.0).round() as u8;
        (missing > MISSING_MAX)
            .then(|| ServerDoubt::FailedScrapes { server: name.to_owned(), percent })
    }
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
fn worst(threshold: &Threshold, values: &[f64]) -> Option<f64> {
    let badness = |value: f64| match threshold.op {
        Comparison::Less | Comparison::LessEqual => value,
        Comparison::Greater | Comparison::GreaterEqual => -value,
        Comparison::Equal => (value - threshold.value).abs(),
        Comparison::NotEqual => -(value - threshold.value).abs(),
    };
    values.iter().copied().max_by(|a, b| badness(*a).total_cmp(&badness(*b)))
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
