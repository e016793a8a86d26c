//! Turns successive scrapes into the series that are worth a chart.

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
    /// The time of the last scrape, and its counters.
    last: Option<(Duration, HashMap<String, f64>)>,
    /// Series that have been constant so far: since when, and their value.
    steady: HashMap<String, (Duration, f64)>,
    reported: HashSet<String>,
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

    /// Processes a scrape. Unless the test names metrics, a series is reported only once it
    /// changes.
    pub(super) fn read(&mut self, at: Duration, text: &str, secrets: &Secrets) -> Vec<Reading> {
        let Scrape { url, metrics, every, .. } = self.scrape.clone();
        let problem = |what: &str| Reading::Problem(format!("{url} {what}"));
        let mut samples = samples(text);
        if samples.is_empty() {
            return vec![problem("has no metrics in the text format of Prometheus")];
        }
        let lacks =
            |it: &&String| !samples.iter().any(|sample| is_named(std::slice::from_ref(it), sample));
        let lacking = metrics.iter().filter(|_| self.last.is_none()).filter(lacks);
        let mut readings: Vec<_> =
            lacking.map(|it| problem(&format!("had no metric `{it}` at first"))).collect();
        samples.retain(|it| is_named(&metrics, it));
        let named = samples.len();
        samples.retain(|it| it.name.len() + it.labels.len() <= SERIES_BYTES_MAX);
        if samples.len() < named {
            let what =
                format!("has names of more than {SERIES_BYTES_MAX} bytes, which are left out");
            readings.push(problem(&what));
        }
        if text.lines().any(is_malformed) {
            readings.push(problem("has malformed lines, which are left out"));
        }
        let since = self.last.as_ref().map_or(at, |(since, _)| *since);
        // After failed scrapes, the time between is unknown.
        let from =
            if at.saturating_sub(since) < every * 2 { since } else { at.saturating_sub(every) };
        let mut steady = std::mem::take(&mut self.steady);
        for (series, value) in self.values(at, &samples) {
            if !self.reported.contains(&series) {
                let first = steady.remove(&series).unwrap_or((from, value));
                if metrics.is_empty() && first.1.total_cmp(&value).is_eq() {
                    self.steady.insert(series, first);
                    continue;
                }
                if self.reported.len() == REPORTED_MAX {
                    readings.push(problem(&format!(
                        "has more than {REPORTED_MAX} series; choose some with `metrics`"
                    )));
                    continue;
                }
                self.reported.insert(series.clone());
                let before = Reading::Value {
                    series: series.clone(),
                    during: (first.0, from),
                    value: first.1,
                };
                readings.extend((first.0 < from).then_some(before));
            }
            readings.extend((from < at).then_some(Reading::Value {
                series,
                during: (from, at),
                value,
            }));
        }
        readings.dedup();
        // Only names are masked: the digits of a value may equal a secret by chance.
        for reading in &mut readings {
            if let Reading::Value { series, .. } = reading {
                *series = secrets.mask(series);
            }
        }
        readings
    }

    /// Gauges as they are, counters per second, and of histograms the mean since the last scrape.
    fn values(&mut self, at: Duration, samples: &[Sample<'_>]) -> Vec<(String, f64)> {
        let key = |sample: &Sample<'_>| format!("{}{}", sample.name, sample.labels);
        let counted =
            samples.iter().filter(|it| matches!(it.kind, Kind::Counter | Kind::Sum | Kind::Count));
        let counters: HashMap<String, f64> = counted.map(|it| (key(it), it.value)).collect();
        let (since, before) = self.last.take().unwrap_or((at, HashMap::new()));
        let seconds = at.saturating_sub(since).as_secs_f64();
        // A counter that has decreased was reset. A new counter started at zero.
        let growth = |key: &str| {
            Some(counters.get(key)? - before.get(key).unwrap_or(&0.0))
                .filter(|it| *it >= 0.0 && seconds > 0.0)
        };
        let value = |sample: &Sample<'_>| match sample.kind {
            Kind::Gauge => Some((key(sample), sample.value)),
            Kind::Counter | Kind::Count => {
                Some((format!("rate({})", key(sample)), growth(&key(sample))? / seconds))
            }
            Kind::Sum => {
                let (family, labels) = (sample.name.strip_suffix("_sum")?, sample.labels);
                let count = growth(&format!("{family}_count{labels}")).filter(|it| *it > 0.0)?;
                Some((format!("mean({family}{labels})"), growth(&key(sample))? / count))
            }
            Kind::Other => None,
        };
        let values = samples.iter().filter_map(value).collect();
        self.last = Some((at, counters));
        values
    }
}

/// Whether patterns choose a sample by its name or that of its family, with or without its labels.
fn is_named(patterns: &[String], Sample { name, labels, kind, .. }: &Sample<'_>) -> bool {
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
        let metrics = metrics.iter().map(|it| (*it).to_owned()).collect();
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
