//! The statistics of the target's servers and of their SQL statements, as a summary has them.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::ops::Range;

use hyperscale_metrics::{
    Aggregate, Measure, ObservedServer, Scraped, ServerSeries, StatementCost, TargetMetrics, Unit,
};
use serde::{Deserialize, Serialize};

use crate::format::shortened_name;
use crate::number::nine_digits;
use crate::period::PeriodStats;
use crate::result::{JobResult, SeriesPoint};

/// A summary has at most this many statements of each database.
const STATEMENTS_MAX: usize = 30;
/// In sentences, a longer statement loses its middle, which is usually a list of columns.
const STATEMENT_CHARS_MAX: usize = 110;
/// A database whose last sample was this close to the end of the load has seen all of it.
const END_MARGIN_MS: u64 = 1_500;

/// A server whose metrics were read. Its statistics cover the load, without any warm-up.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ServerSummary {
    /// The name that the test gives it, or its address.
    pub name: String,
    /// What its metrics reveal it to be, such as `Node.js` or `host`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub software: Option<String>,
    /// Its measures, and the series that the test has asked for.
    pub metrics: Vec<ServerMetric>,
    /// The statements of a database, those with the most time first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statements: Vec<StatementSummary>,
}

/// The statistics of one series of a server.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct ServerMetric {
    /// Its name with its labels, such as `server_cpu` or `rate(sent_total{path="/"})`.
    pub name: String,
    /// Its name in plain words, if it is a measure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Unit of its values; empty for plain numbers.
    pub unit: Unit,
    /// The lowest value.
    pub min: f64,
    /// The mean over time.
    pub avg: f64,
    /// The highest value.
    pub max: f64,
    /// The value at the end of the load.
    pub last: f64,
    /// The increase from the start of the load to its end, along the trend of the values.
    pub growth: f64,
}

/// What an SQL statement has cost its database during the load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct StatementSummary {
    /// Its text, without comments, and with `?` for each literal or list of literals.
    pub text: String,
    /// The executions that have finished, from any client of the database.
    pub calls: f64,
    /// The same, divided by the iterations of the test; absent if none has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls_per_iteration: Option<f64>,
    /// The total duration of the executions, including their waits.
    pub total_seconds: f64,
    /// The time for which executions have waited for locks, estimated from samples.
    pub waiting_seconds: f64,
    /// The rows that the executions have returned or changed.
    pub rows: f64,
    /// The rows that MySQL has examined. It is 0 for PostgreSQL.
    pub rows_read: f64,
    /// The pages that PostgreSQL has read from its cache or its disk. It is 0 for MySQL.
    pub pages_read: f64,
}

impl ServerSummary {
    /// All servers of a result. `series` counts each request at the time at which it was due.
    pub(crate) fn all(result: &JobResult, series: &[SeriesPoint], scraped: &Scraped) -> Vec<Self> {
        let Some(metrics) = &result.target_metrics else { return Vec::new() };
        let time_ms = load_time(result, series);
        let slots = metrics.slots(time_ms.clone());

        let summarize = |server: &ObservedServer| {
            let chosen = server.series.iter().filter(|series| series.is_chosen);
            Self {
                name: server.name.clone(),
                software: server.software.clone(),
                metrics: chosen.filter_map(|series| ServerMetric::of(series, &slots)).collect(),
                statements: statements(result, metrics, scraped, server, &time_ms),
            }
        };
        metrics.servers.iter().map(summarize).collect()
    }

    /// Its name in a sentence, as in "`app` (Node.js)".
    #[must_use]
    pub fn in_words(&self) -> String {
        server_in_words(&self.name, self.software.as_deref())
    }
}

pub(crate) fn server_in_words(name: &str, software: Option<&str>) -> String {
    let software = software.filter(|software| !software.eq_ignore_ascii_case(name));
    software.map_or_else(|| format!("`{name}`"), |software| format!("`{name}` ({software})"))
}

impl ServerMetric {
    fn of(series: &ServerSeries, slots: &Range<usize>) -> Option<Self> {
        let value = |aggregate| series.aggregate(aggregate, slots.clone()).map(nine_digits);
        Some(Self {
            name: series.name.clone(),
            title: series.title.clone(),
            unit: series.unit.clone(),
            min: value(Aggregate::Min)?,
            avg: value(Aggregate::Mean)?,
            max: value(Aggregate::Max)?,
            last: value(Aggregate::Last)?,
            growth: value(Aggregate::Growth).unwrap_or(0.0),
        })
    }

    /// The measure, unless the server has published this series itself.
    #[must_use]
    pub fn measure(&self) -> Option<Measure> {
        self.title.as_ref().and_then(|_| Measure::named(self.name.split('{').next()?))
    }
}

impl StatementSummary {
    fn of(text: &str, cost: StatementCost, iterations: u64) -> Self {
        let whole = cost.zip_with(cost, |value, _| value.round());
        Self {
            text: text.to_owned(),
            calls: whole.calls,
            calls_per_iteration: (iterations > 0)
                .then(|| nine_digits(cost.calls / iterations as f64)),
            total_seconds: nine_digits(cost.seconds),
            waiting_seconds: nine_digits(cost.waiting_seconds),
            rows: whole.rows,
            rows_read: whole.rows_read,
            pages_read: whole.pages_read,
        }
    }

    /// The mean duration of an execution.
    #[must_use]
    pub fn mean_seconds(&self) -> f64 {
        self.total_seconds / self.calls.max(1.0)
    }

    /// What one execution reads on average, and the name of that unit: `row` or `page`.
    #[must_use]
    pub fn read_per_call(&self) -> (f64, &'static str) {
        let (read, unit) =
            if self.pages_read > 0.0 { (self.pages_read, "page") } else { (self.rows_read, "row") };
        (read / self.calls.max(1.0), unit)
    }
}

/// A statement's text, short enough for a sentence.
pub(crate) fn statement_in_words(text: &str) -> String {
    format!("`{}`", shortened_name(text, STATEMENT_CHARS_MAX))
}

/// The job time from the end of the setup and the warm-up to the last request of the load.
pub(crate) fn load_time(result: &JobResult, series: &[SeriesPoint]) -> Range<u64> {
    let from = result.warmup_end_ms().max(result.summary.load_started_ms);
    let last = series.iter().rfind(|point| point.stats.requests() > 0);
    from..last.map_or(from, SeriesPoint::end_ms).max(from)
}

fn statements(
    result: &JobResult,
    metrics: &TargetMetrics,
    scraped: &Scraped,
    server: &ObservedServer,
    load_ms: &Range<u64>,
) -> Vec<StatementSummary> {
    // Only the iterations between the first and the last sample can have caused the calls.
    let sampled = server.measured(Measure::Up).flat_map(|up| up.known(0..usize::MAX));
    let sampled: Vec<usize> = sampled.filter(|(_, up)| *up > 0.0).map(|(slot, _)| slot).collect();
    let (Some(&first), Some(&last)) = (sampled.first(), sampled.last()) else { return Vec::new() };

    let first = first.max(metrics.slots(load_ms.clone()).start);
    let [from_ms, to_ms] = [first, last + 1].map(|slot| slot as u64 * metrics.step_ms);
    let to_ms = if to_ms + END_MARGIN_MS >= load_ms.end { u64::MAX } else { to_ms };
    let iterations = PeriodStats::in_range(&result.series, from_ms, to_ms).stats.iterations;

    let mut costs: Vec<_> = scraped.statements(&server.name, first..usize::MAX).collect();
    costs.retain(|(_, cost)| cost.calls >= 0.5 || cost.waiting_seconds > 0.0);
    costs.sort_by(|(_, a), (_, b)| b.busy_seconds().total_cmp(&a.busy_seconds()));
    costs.truncate(STATEMENTS_MAX);
    costs.into_iter().map(|(text, cost)| StatementSummary::of(text, cost, iterations)).collect()
}
