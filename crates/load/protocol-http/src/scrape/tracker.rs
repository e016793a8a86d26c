//! Turns successive scrapes into the series that are worth a chart.
//!
//! An endpoint has many series that never change. Unless the test selects metrics by name, a series
//! is held back until its value changes. All times are measured from the start of the job.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use hyperscale_metrics::{Reading, matches_any};
use hyperscale_plan::{Scrape, Secrets};

use crate::scrape::exposition::{Kind, Sample, is_malformed, samples};

/// Maximum number of reported series per endpoint.
const REPORTED_MAX: usize = 100;
/// Longer names of series are left out.
const SERIES_BYTES_MAX: usize = 400;

/// The state from earlier scrapes of an endpoint.
#[derive(Debug)]
pub(super) struct Tracker {
    scrape: Scrape,
    /// The counters of the last successful scrape.
    last: Option<Counters>,
    /// The series that are held back because they have not changed yet.
    steady: HashMap<String, SteadyValue>,
    /// The series that are reported with every scrape.
    reported: HashSet<String>,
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
}

impl Tracker {
    pub(super) fn new(scrape: &Scrape) -> Self {
        Self {
            scrape: scrape.clone(),
            last: None,
            steady: HashMap::new(),
            reported: HashSet::new(),
        }
    }

    /// Returns the values and the problems to report for a scrape that was fetched at time `at`.
    pub(super) fn read(&mut self, at: Duration, text: &str, secrets: &Secrets) -> Vec<Reading> {
        // This parses the Prometheus text, and skips malformed lines and non-finite values.
        let mut samples = samples(text);
        if samples.is_empty() {
            return vec![self.problem("has no metrics in the text format of Prometheus")];
        }

        let mut readings = Vec::new();
        self.select_samples(&mut samples, &mut readings);
        if text.lines().any(is_malformed) {
            readings.push(self.problem("has malformed lines, which are left out"));
        }

        let from = self.interval_start(at);
        let values = self.derive_values(at, &samples);
        self.report_values(values, from, at, &mut readings);
        // Each series beyond the limit has added the same problem. Copies that are not adjacent
        // remain until `Scraped::add` collects the problems in a set.
        readings.dedup();

        // Only names are masked: the digits of a value may equal a secret by chance.
        for reading in &mut readings {
            if let Reading::Value { series, .. } = reading {
                *series = secrets.mask(series);
            }
        }
        readings
    }

    fn problem(&self, description: &str) -> Reading {
        Reading::Problem(format!("{} {description}", self.scrape.url))
    }

    /// Removes the samples that the test has not selected, and those with overlong names.
    fn select_samples(&self, samples: &mut Vec<Sample<'_>>, problems: &mut Vec<Reading>) {
        // A pattern without a match may be a typo, which is worth one warning.
        if self.last.is_none() {
            for pattern in &self.scrape.metrics {
                if !samples.iter().any(|sample| is_selected(std::slice::from_ref(pattern), sample))
                {
                    problems.push(self.problem(&format!("had no metric `{pattern}` at first")));
                }
            }
        }
        samples.retain(|sample| is_selected(&self.scrape.metrics, sample));

        let selected = samples.len();
        samples.retain(|sample| sample.name.len() + sample.labels.len() <= SERIES_BYTES_MAX);
        if samples.len() < selected {
            problems.push(self.problem(&format!(
                "has names of more than {SERIES_BYTES_MAX} bytes, which are left out"
            )));
        }
    }

    /// The start of the time span that a scrape at `at` stands for.
    fn interval_start(&self, at: Duration) -> Duration {
        let previous = self.last.as_ref().map_or(at, |last| last.at);

        // Nothing is known about the time of failed scrapes, so the chart gets a gap.
        let has_missed_scrapes = at.saturating_sub(previous) >= self.scrape.every * 2;
        if has_missed_scrapes { at.saturating_sub(self.scrape.every) } else { previous }
    }

    /// Computes the values to chart, and remembers the counters for the next scrape.
    fn derive_values(&mut self, at: Duration, samples: &[Sample<'_>]) -> Vec<SeriesValue> {
        let current = Counters::new(at, samples);
        let previous = self.last.take().unwrap_or_else(|| Counters::new(at, &[]));

        let values =
            samples.iter().filter_map(|sample| derive_value(sample, &previous, &current)).collect();
        self.last = Some(current);
        values
    }

    /// Adds a reading for the span from `from` to `to` for each series that is not held back.
    fn report_values(
        &mut self,
        values: Vec<SeriesValue>,
        from: Duration,
        to: Duration,
        readings: &mut Vec<Reading>,
    ) {
        // Rebuilding the map forgets the series that have disappeared from the endpoint.
        let mut previously_steady = std::mem::take(&mut self.steady);

        for SeriesValue { series, value } in values {
            if !self.reported.contains(&series) {
                let steady =
                    previously_steady.remove(&series).unwrap_or(SteadyValue { since: from, value });
                // `metrics` has the patterns with which the test selects series.
                if self.scrape.metrics.is_empty() && steady.value.total_cmp(&value).is_eq() {
                    self.steady.insert(series, steady);
                    continue;
                }
                if self.reported.len() == REPORTED_MAX {
                    readings.push(self.problem(&format!(
                        "has more than {REPORTED_MAX} series; choose some with `metrics`"
                    )));
                    continue;
                }

                // Start reporting the series, and fill in the time during which it was held back.
                self.reported.insert(series.clone());
                if steady.since < from {
                    readings.push(Reading::Value {
                        series: series.clone(),
                        during: (steady.since, from),
                        value: steady.value,
                    });
                }
            }

            // The span of the first scrape is empty.
            if from < to {
                readings.push(Reading::Value { series, during: (from, to), value });
            }
        }
    }
}

/// The cumulative values in one scrape.
#[derive(Debug)]
struct Counters {
    at: Duration,
    totals: HashMap<String, f64>,
}

impl Counters {
    fn new(at: Duration, samples: &[Sample<'_>]) -> Self {
        let totals = samples
            .iter()
            .filter(|sample| matches!(sample.kind, Kind::Counter | Kind::Sum | Kind::Count))
            .map(|sample| (series_name(sample), sample.value))
            .collect();
        Self { at, totals }
    }

    /// Returns `None` if no time has passed, or if the counter has decreased because it was reset.
    /// A new counter is assumed to have started at zero.
    fn increase_since(&self, previous: &Self, series: &str) -> Option<f64> {
        let increase = self.totals.get(series)? - previous.totals.get(series).unwrap_or(&0.0);
        (increase >= 0.0 && self.at > previous.at).then_some(increase)
    }
}

/// Returns a gauge unchanged, a counter as a rate per second, and the sum of a histogram as the
/// mean of the values that were observed since the previous scrape.
fn derive_value(
    sample: &Sample<'_>,
    previous: &Counters,
    current: &Counters,
) -> Option<SeriesValue> {
    match sample.kind {
        Kind::Gauge => Some(SeriesValue { series: series_name(sample), value: sample.value }),
        // `Count` is the number of observations in a histogram or summary.
        Kind::Counter | Kind::Count => {
            let name = series_name(sample);
            let seconds = current.at.saturating_sub(previous.at).as_secs_f64();
            let rate = current.increase_since(previous, &name)? / seconds;
            Some(SeriesValue { series: format!("rate({name})"), value: rate })
        }
        Kind::Sum => {
            let family = sample.name.strip_suffix("_sum")?;
            // The labels include their braces, or are empty.
            let labels = sample.labels;
            let count = current
                .increase_since(previous, &format!("{family}_count{labels}"))
                .filter(|count| *count > 0.0)?;

            let sum = current.increase_since(previous, &series_name(sample))?;
            Some(SeriesValue { series: format!("mean({family}{labels})"), value: sum / count })
        }
        // Histogram buckets and creation times are not charted.
        Kind::Other => None,
    }
}

fn series_name(sample: &Sample<'_>) -> String {
    format!("{}{}", sample.name, sample.labels)
}

/// Whether a pattern matches the sample's name or its family (`wait` for `wait_sum`), with or
/// without the labels. An empty list selects every sample.
fn is_selected(patterns: &[String], Sample { name, labels, kind, .. }: &Sample<'_>) -> bool {
    let family = match kind {
        Kind::Sum | Kind::Count => name.rsplit_once('_').map_or(*name, |(family, _)| family),
        Kind::Gauge | Kind::Counter | Kind::Other => name,
    };
    let is_chosen = |name: &str| {
        matches_any(patterns, name) || matches_any(patterns, &format!("{name}{labels}"))
    };
    is_chosen(name) || is_chosen(family)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings(metrics: &[&str], scrapes: &[&str]) -> Vec<String> {
        let metrics = metrics.iter().map(|name| (*name).to_owned()).collect();
        let every = Duration::from_secs(2);
        let mut tracker =
            Tracker::new(&Scrape { url: "URL".to_owned(), metrics, every, bearer: None });
        let secrets = Secrets([("pin".to_owned(), "7351".to_owned())].into());
        let all = scrapes.iter().zip(0..);
        let all = all.flat_map(|(text, number)| tracker.read(every * number, text, &secrets));
        let text = |reading| match reading {
            Reading::Value { series, during, value } => format!("{series} {during:?} {value}"),
            Reading::Problem(text) => text,
        };
        all.map(text).collect()
    }

    #[test]
    fn a_series_is_reported_with_its_past_once_it_changes() {
        let scrapes = ["up 1\nqueue 0", "up 1\nqueue 0", "up 1\nqueue 9"];

        assert_eq!(readings(&[], &scrapes), ["queue (0ns, 2s) 0", "queue (2s, 4s) 9"]);
    }

    #[test]
    fn a_secret_is_masked_in_a_label_and_not_in_a_value() {
        let scrapes = ["queue{pin=\"7351\"} 1", "queue{pin=\"7351\"} 73510"];

        assert_eq!(readings(&[], &scrapes), ["queue{pin=\"***\"} (0ns, 2s) 73510"]);
    }

    #[test]
    fn lines_that_are_left_out_are_reported() {
        let long = format!("up 1\nmean NaN\nqueue{{a=\"{}\"}} 1", "x".repeat(SERIES_BYTES_MAX));

        assert_eq!(
            readings(&[], &["up 1\nqueue many"]),
            ["URL has malformed lines, which are left out"]
        );
        assert_eq!(
            readings(&[], &[&long]),
            ["URL has names of more than 400 bytes, which are left out"]
        );
    }

    #[test]
    fn counters_become_rates_and_a_restart_gives_none() {
        let scrapes = ["sent_total 100", "sent_total 110", "sent_total 4", "sent_total 8"];

        let expected = ["rate(sent_total) (0ns, 2s) 5", "rate(sent_total) (4s, 6s) 2"];
        assert_eq!(readings(&["sent*"], &scrapes), expected);
    }

    #[test]
    fn a_histogram_gives_its_mean_and_a_wrong_name_a_problem() {
        let scrape = |sum, count| {
            format!(
                "# TYPE wait histogram\nwait_sum{{a=\"b\"}} {sum}\nwait_count{{a=\"b\"}} {count}\nup 1"
            )
        };

        let read = readings(&["wait", "wiat"], &[&scrape(50, 10), &scrape(51, 14)]);

        assert_eq!(
            read,
            [
                "URL had no metric `wiat` at first",
                "mean(wait{a=\"b\"}) (0ns, 2s) 0.25",
                "rate(wait_count{a=\"b\"}) (0ns, 2s) 2",
            ]
        );
    }
}
