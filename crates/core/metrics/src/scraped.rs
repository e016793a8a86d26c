//! The metrics of the target's servers over the time of a job, in bounded memory.
//!
//! A worker turns each scrape into [`Reading`]s, the gate adds them to [`Scraped`], and a result
//! keeps them as [`TargetMetrics`]. Every series belongs to one server, and servers are never merged.
//!
//! Besides the series that a server publishes, there are [`Measure`]s such as its CPU usage, which the
//! worker derives from them.

mod coverage;
mod measure;
mod series_name;
mod slots;
mod statements;
mod target_metrics;
#[cfg(test)]
mod tests;
mod threshold;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::measure::Measure;
pub use self::series_name::{SeriesName, label_value};
use self::slots::{Resolution, Slot};
pub use self::statements::StatementCost;
use self::statements::StatementRecord;
pub use self::target_metrics::{ObservedServer, ServerSeries, TargetMetrics};
pub use self::threshold::{ServerDoubt, ServerResult};
use crate::Period;

const SERVERS_MAX: usize = 60;
/// Maximum number of series per job that are measures, or that the test has asked for.
const CHOSEN_SERIES_MAX: usize = 1_000;
/// Maximum number of all other series. They cannot take the place of a chosen one.
const OTHER_SERIES_MAX: usize = 300;
/// Maximum number of distinct problem messages per job.
const PROBLEMS_MAX: usize = 20;
/// Values of this magnitude or more are ignored, so that sums stay finite.
const MAGNITUDE_MAX: f64 = 1e100;

/// One result of a scrape.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    /// The value of a series.
    Value {
        /// The server that has the series.
        server: String,
        /// Its name, with its labels.
        series: String,
        /// The interval of job time in which it had the value.
        during: Period,
        /// The scraped value.
        value: f64,
        /// Whether it is a measure, or the test has asked for it.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_chosen: bool,
    },
    /// What kind of server a name stands for.
    Server {
        /// Its name.
        server: String,
        /// The software that its metrics reveal, such as `Node.js`.
        software: Option<String>,
        /// The Prometheus through which it is read, unless it is scraped directly.
        source: Option<String>,
    },
    /// How often Prometheus samples a server, or the targets of its named queries.
    Pace {
        /// The server.
        server: String,
        /// The time between two samples.
        every: Duration,
    },
    /// What the executions of an SQL statement have cost its database.
    Statement {
        /// The database.
        server: String,
        /// The text, without comments and literals.
        text: String,
        /// The interval of job time.
        during: Period,
        /// The cost in that interval.
        cost: StatementCost,
    },
    /// A message that explains missing values.
    Problem(String),
}

impl Reading {
    /// The value of a measure for a whole server.
    #[must_use]
    pub fn of_measure(server: &str, measure: Measure, during: Period, value: f64) -> Self {
        let series = measure.name().to_owned();
        Self::Value { server: server.to_owned(), series, during, value, is_chosen: true }
    }

    /// Reduces readings to the limit of one delta, and adds a problem if any were dropped.
    pub fn trim_to_limit(all: &mut Vec<Self>) {
        const PER_DELTA_MAX: usize = 4_000;
        if all.len() <= PER_DELTA_MAX {
            return;
        }

        all.sort_by_key(|reading| matches!(reading, Self::Value { is_chosen: false, .. }));
        all.truncate(PER_DELTA_MAX - 1);
        all.push(Self::Problem(
            "some scraped values were left out, because too many came at once".to_owned(),
        ));
    }
}

/// All readings of a job. Checkpoints store it, so its fields are part of the data format.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Scraped {
    resolution: Resolution,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    servers: BTreeMap<String, ServerRecord>,
    problems: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
struct ServerRecord {
    software: Option<String>,
    source: Option<String>,
    /// The longest time that one successful scrape has covered.
    interval: Duration,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pace: Option<Duration>,
    chosen: BTreeMap<String, SeriesRecord>,
    others: BTreeMap<String, SeriesRecord>,
    statements: BTreeMap<String, StatementRecord>,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
struct SeriesRecord {
    /// From the start of the job.
    slots: Vec<Slot>,
    /// The latest value, which a long slot would otherwise hide in its mean.
    last: f64,
}

impl Scraped {
    /// Adds a reading. If several workers read one server at the same time, their values are averaged.
    pub fn add(&mut self, reading: &Reading) {
        match reading {
            Reading::Problem(text) => self.add_problem(text),
            Reading::Server { server, software, source } => {
                if let Some(record) = self.server_mut(server) {
                    record.software = software.clone().or(record.software.take());
                    record.source.clone_from(source);
                }
            }
            Reading::Pace { server, every } => {
                if let Some(record) = self.server_mut(server) {
                    record.pace = Some(*every);
                }
            }
            Reading::Value { server, series, during, value, is_chosen } => {
                if value.abs() < MAGNITUDE_MAX {
                    self.add_value(server, series, *is_chosen, *during, *value);
                }
            }
            Reading::Statement { server, text, during, cost } => {
                let resolution = self.resolution_for(*during);
                if let Some(record) = self.server_mut(server) {
                    statements::add(&mut record.statements, text, resolution, *during, *cost);
                }
            }
        }
    }

    fn add_value(
        &mut self,
        server: &str,
        series: &str,
        is_chosen: bool,
        during: Period,
        value: f64,
    ) {
        let resolution = self.resolution_for(during);
        let series_max = if is_chosen { CHOSEN_SERIES_MAX } else { OTHER_SERIES_MAX };
        let count: usize = (self.servers.values())
            .map(|record| if is_chosen { record.chosen.len() } else { record.others.len() })
            .sum();

        let Some(record) = self.server_mut(server) else { return };
        let is_up = series == Measure::Up.name();
        if is_up && value > 0.0 {
            record.interval = record.interval.max(during.1.saturating_sub(during.0));
        }

        // Thresholds rely on knowing which scrapes have failed, so that series always has room.
        let all = if is_chosen { &mut record.chosen } else { &mut record.others };
        if count >= series_max && !is_up && !all.contains_key(series) {
            let kind = if is_chosen { "chosen" } else { "other" };
            return self.add_problem(&format!(
                "only {series_max} {kind} series of all servers are kept; select fewer with `metrics`"
            ));
        }

        let series = all.entry(series.to_owned()).or_default();
        series.last = value;
        for (slot, seconds) in resolution.slots_mut(&mut series.slots, during) {
            slot.add(value, seconds);
        }
    }

    fn server_mut(&mut self, name: &str) -> Option<&mut ServerRecord> {
        if self.servers.len() >= SERVERS_MAX && !self.servers.contains_key(name) {
            self.add_problem(&format!("only the metrics of {SERVERS_MAX} servers are kept"));
            return None;
        }
        Some(self.servers.entry(name.to_owned()).or_default())
    }

    fn add_problem(&mut self, problem: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.insert(problem.to_owned());
        }
    }

    /// Merges slots in pairs until there is room for a time.
    fn resolution_for(&mut self, during: Period) -> Resolution {
        while !self.resolution.has_room_for(during) {
            self.resolution = self.resolution.halved();

            for server in self.servers.values_mut() {
                let series = server.chosen.values_mut().chain(server.others.values_mut());
                series.for_each(|series| Slot::merge_pairs(&mut series.slots));
                server.statements.values_mut().for_each(StatementRecord::merge_pairs);
            }
        }
        self.resolution
    }

    /// Messages that explain missing values.
    pub fn problems(&self) -> impl Iterator<Item = &String> {
        self.problems.iter()
    }

    /// The text and the cost of each statement of a server, in the slots of [`Self::values`].
    pub fn statements(
        &self,
        server: &str,
        slots: Range<usize>,
    ) -> impl Iterator<Item = (&str, StatementCost)> {
        let all = self.servers.get(server).into_iter().flat_map(|record| &record.statements);
        all.map(move |(text, record)| (text.as_str(), record.cost_in(slots.clone())))
    }

    /// The values, if there are any.
    #[must_use]
    pub fn values(&self) -> Option<TargetMetrics> {
        let servers: Vec<_> =
            self.servers.iter().map(|(name, record)| record.values(name)).collect();
        (!servers.is_empty()).then(|| TargetMetrics::of(self.resolution.slot_ms(), servers))
    }
}

impl ServerRecord {
    fn values(&self, name: &str) -> ObservedServer {
        let chosen = self.chosen.iter().map(|(name, series)| series.values(name, true));
        let others = self.others.iter().map(|(name, series)| series.values(name, false));

        // Measures come first, in the order of their table.
        let mut series: Vec<ServerSeries> = chosen.chain(others).collect();
        series
            .sort_by_key(|series| series.measure().map_or(usize::MAX, |measure| measure as usize));

        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        ObservedServer {
            name: name.to_owned(),
            software: self.software.clone(),
            source: self.source.clone(),
            interval_ms: millis(self.interval),
            pace_ms: self.pace.map(millis),
            series,
        }
    }
}

impl SeriesRecord {
    fn values(&self, name: &str, is_chosen: bool) -> ServerSeries {
        let values = self.slots.iter().map(Slot::mean).collect();
        let mut series = ServerSeries::new(name, is_chosen, values);

        if is_chosen && self.slots.iter().any(Slot::varies) {
            series.extremes = self.slots.iter().map(Slot::extremes).collect();
            series.last = Some(self.last);
        }
        series
    }
}
