//! Turns successive scrapes of an exporter into measures, and into the series that are worth a chart.
//!
//! An endpoint has many series that never change. Unless the test has chosen a series, it is held
//! back until its value changes. All times are measured from the start of the job.

mod counters;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use hyperscale_metrics::{Period, Reading, matches_any};
use hyperscale_plan::Scrape;
use hyperscale_protocol::ScrapeError;

use self::counters::Counters;
use crate::exposition::{Kind, Sample, is_malformed, samples};
use crate::measures::{Observed, START_TIME, Snapshot, known_metrics, lost_server};

/// Maximum number of chosen series per endpoint, and also of the others.
const REPORTED_MAX: usize = 100;
/// Longer names of series are left out.
const SERIES_BYTES_MAX: usize = 400;
/// An exporter's own process has metrics that match these patterns.
const AGENT_METRICS: [&str; 6] =
    ["go_*", "process_*", "promhttp_*", "*_scrape_*", "*_scrapes_*", "*exporter_*"];

/// The state from earlier scrapes of an endpoint.
#[derive(Debug)]
pub(crate) struct Tracker {
    scrape: Scrape,
    server: String,
    known_metrics: BTreeSet<&'static str>,
    counters: Counters,
    /// When the process that has responded last was started, if it says so.
    process_start: Option<f64>,
    is_first: bool,
    /// The series that are held back because they have not changed yet.
    steady: HashMap<String, SteadyValue>,
    /// The series that are reported with every scrape.
    chosen: HashSet<String>,
    changing: HashSet<String>,
}

#[derive(Debug)]
struct SteadyValue {
    since: Duration,
    value: f64,
}

/// One value to chart, such as that of `rate(sent_total{path="/"})`.
struct SeriesValue {
    series: String,
    value: f64,
    is_chosen: bool,
}

impl Tracker {
    pub(crate) fn new(scrape: &Scrape, server: &str) -> Self {
        Self {
            scrape: scrape.clone(),
            server: server.to_owned(),
            known_metrics: known_metrics(),
            counters: Counters::default(),
            process_start: None,
            is_first: true,
            steady: HashMap::new(),
            chosen: HashSet::new(),
            changing: HashSet::new(),
        }
    }

    /// Returns the values and the problems to report for a scrape that stands for a time.
    pub(crate) fn read(&mut self, during: Period, text: &str) -> Result<Vec<Reading>, ScrapeError> {
        let mut samples = samples(text);
        if samples.is_empty() {
            return Err(ScrapeError::NoMetrics);
        }
        if let Some(gauge) =
            samples.iter().find_map(|sample| lost_server(sample.name, sample.value))
        {
            return Err(ScrapeError::ServerLost(gauge));
        }
        self.check_process(&samples)?;

        let mut readings = self.problems(text, &samples);
        samples.retain(|sample| sample.name.len() + sample.labels.len() <= SERIES_BYTES_MAX);
        let observed = self.counters.observe(during.1, &samples);

        let is_known = |series: &&Observed<'_>| self.known_metrics.contains(series.metric);
        let snapshot = Snapshot::of(observed.iter().filter(is_known).copied());
        let mut measures = snapshot.readings(&self.server, None, during);
        let has_measures = measures.len() > 1;
        // The time of the first scrape is empty.
        measures.retain(|reading| during.0 < during.1 || matches!(reading, Reading::Server { .. }));
        readings.extend(measures);

        let values = self.series_values(&samples, &observed, snapshot.is_agent());
        let is_complete = self.report_values(values, during, &mut readings);
        // A common exporter may exceed the limit, because its important series are among the measures.
        if !is_complete && (!has_measures || self.chosen.len() == REPORTED_MAX) {
            let problem =
                format!("has more than {REPORTED_MAX} series; choose some with `metrics`");
            readings.push(self.problem(&problem));
        }
        Ok(readings)
    }

    /// Fails if an older process responds after a newer one. Their counters have nothing in common.
    fn check_process(&mut self, samples: &[Sample<'_>]) -> Result<(), ScrapeError> {
        let start =
            samples.iter().find(|sample| sample.name == START_TIME).map(|sample| sample.value);
        let Some((start, previous)) =
            start.map(|start| (start, *self.process_start.get_or_insert(start)))
        else {
            return Ok(());
        };

        if start < previous {
            return Err(ScrapeError::SeveralProcesses);
        }
        if start > previous {
            self.process_start = Some(start);
            self.counters = Counters::default();
        }
        Ok(())
    }

    fn problem(&self, description: &str) -> Reading {
        Reading::Problem(format!("{} {description}", self.scrape.url))
    }

    fn problems(&mut self, text: &str, samples: &[Sample<'_>]) -> Vec<Reading> {
        let mut problems = Vec::new();

        // A pattern without a match may be a typo, which is worth one warning.
        if std::mem::take(&mut self.is_first) {
            for pattern in &self.scrape.metrics {
                if !samples.iter().any(|sample| matches(std::slice::from_ref(pattern), sample)) {
                    problems.push(self.problem(&format!("had no metric `{pattern}` at first")));
                }
            }
        }

        let is_too_long =
            |sample: &Sample<'_>| sample.name.len() + sample.labels.len() > SERIES_BYTES_MAX;
        if samples.iter().any(|sample| is_too_long(sample) && matches(&self.scrape.metrics, sample))
        {
            let problem =
                format!("has names of more than {SERIES_BYTES_MAX} bytes, which are left out");
            problems.push(self.problem(&problem));
        }
        if text.lines().any(is_malformed) {
            problems.push(self.problem("has malformed lines, which are left out"));
        }
        problems
    }

    /// Returns each gauge unchanged, each counter as a rate per second, and the sum of each histogram
    /// as the mean of the values that were observed since the previous scrape.
    fn series_values(
        &self,
        samples: &[Sample<'_>],
        observed: &[Observed<'_>],
        is_agent: bool,
    ) -> Vec<SeriesValue> {
        let Scrape { metrics, required, .. } = &self.scrape;
        let agent_metrics = AGENT_METRICS.map(str::to_owned);

        let mut values = Vec::new();
        for (sample, &Observed { metric, labels, value, rate }) in samples.iter().zip(observed) {
            let is_chosen =
                [metrics, required].iter().any(|all| !all.is_empty() && matches(all, sample));
            let is_noise = is_agent && matches_any(&agent_metrics, metric);
            if !is_chosen && (!metrics.is_empty() || is_noise) {
                continue;
            }

            let derived = match sample.kind {
                Kind::Gauge => Some((format!("{metric}{labels}"), value)),
                // `Count` is the number of observations in a histogram or summary.
                Kind::Counter | Kind::Count => {
                    rate.map(|rate| (format!("rate({metric}{labels})"), rate))
                }
                Kind::Sum => metric.strip_suffix("_sum").and_then(|family| {
                    let count = self.counters.rate(&format!("{family}_count{labels}"));
                    Some((
                        format!("mean({family}{labels})"),
                        rate? / count.filter(|count| *count > 0.0)?,
                    ))
                }),
                // Histogram buckets and creation times are not charted.
                Kind::Other => None,
            };
            values.extend(derived.map(|(series, value)| SeriesValue { series, value, is_chosen }));
        }
        values
    }

    /// Adds a reading for each series that is not held back. Returns false if some had no room.
    fn report_values(
        &mut self,
        values: Vec<SeriesValue>,
        (from, to): Period,
        readings: &mut Vec<Reading>,
    ) -> bool {
        // Rebuilding the map forgets the series that have disappeared from the endpoint.
        let mut previously_steady = std::mem::take(&mut self.steady);
        let mut is_complete = true;

        for SeriesValue { series, value, is_chosen } in values {
            let reading = |series: &str, during, value| {
                let (server, series) = (self.server.clone(), series.to_owned());
                Reading::Value { server, series, during, value, is_chosen }
            };
            let reported = if is_chosen { &mut self.chosen } else { &mut self.changing };

            if !reported.contains(&series) {
                let steady =
                    previously_steady.remove(&series).unwrap_or(SteadyValue { since: from, value });
                if !is_chosen && steady.value.total_cmp(&value).is_eq() {
                    self.steady.insert(series, steady);
                    continue;
                }
                if reported.len() == REPORTED_MAX {
                    is_complete = false;
                    continue;
                }

                // Start reporting the series, and fill in the time during which it was held back.
                reported.insert(series.clone());
                if steady.since < from {
                    readings.push(reading(&series, (steady.since, from), steady.value));
                }
            }

            if from < to {
                readings.push(reading(&series, (from, to), value));
            }
        }
        is_complete
    }
}

/// Whether a pattern matches the sample's name or its family (`wait` for `wait_sum`), with or
/// without the labels. An empty list matches every sample.
fn matches(patterns: &[String], Sample { name, labels, kind, .. }: &Sample<'_>) -> bool {
    let family = match kind {
        Kind::Sum | Kind::Count => name.rsplit_once('_').map_or(*name, |(family, _)| family),
        Kind::Gauge | Kind::Counter | Kind::Other => name,
    };
    let is_chosen = |name: &str| {
        matches_any(patterns, name) || matches_any(patterns, &format!("{name}{labels}"))
    };
    is_chosen(name) || is_chosen(family)
}
