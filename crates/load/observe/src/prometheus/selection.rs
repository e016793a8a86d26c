//! Derives the measures of the servers that a test has selected in Prometheus by their labels.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{Measure, Reading};

use super::response::{Response, Series};
use super::servers::{Identity, UP, by_server, is_of_container};
use super::{INTERVAL_SECONDS_DEFAULT, Moment, pace};
use crate::measures::{Observed, Snapshot, known_metrics, lost_server};
use crate::rules::POD_LIMITS;

/// A poll looks back for this many intervals, so that it has two samples of each series.
const LOOKBACK_INTERVALS: f64 = 2.5;
/// A time between two samples is a gap if it is this many times as long as the usual one.
const GAP_INTERVALS: f64 = 2.5;

/// What earlier polls have found.
#[derive(Debug, Clone)]
pub(super) struct Selection {
    /// Label matchers in braces.
    select: String,
    /// The servers of the latest response.
    servers: BTreeMap<Identity, Server>,
    /// The longest interval of any target, once those of all are known.
    interval_seconds: Option<f64>,
    awaited_from: Option<Duration>,
}

#[derive(Debug, Clone)]
struct Server {
    name: String,
    /// In seconds of Prometheus's clock.
    reported_until: f64,
}

impl Selection {
    pub(super) fn new(select: &str) -> Self {
        Self {
            select: select.to_owned(),
            servers: BTreeMap::new(),
            interval_seconds: None,
            awaited_from: None,
        }
    }

    /// The query for all samples that the next poll needs.
    pub(super) fn query(&self, every: Duration) -> String {
        let interval = self.interval_seconds.unwrap_or(INTERVAL_SECONDS_DEFAULT);
        let lookback = (LOOKBACK_INTERVALS * interval + every.as_secs_f64()).ceil();
        let names = Vec::from_iter(known_metrics().into_iter().chain([UP])).join("|");
        format!("{{__name__=~\"{names}\",{}[{lookback}s]", self.select.trim_start_matches('{'))
    }

    /// The earliest job time from which a server's next sample will count, if any is expected.
    pub(super) const fn awaited_from(&self) -> Option<Duration> {
        self.awaited_from
    }

    /// The readings for what is new in a response.
    pub(super) fn readings(
        &mut self,
        source: &str,
        response: Result<Response, String>,
        moment: Moment,
    ) -> Vec<Reading> {
        self.awaited_from = None;
        let problem =
            |reason: &str| vec![Reading::Problem(format!("{source}: `{}`: {reason}", self.select))];
        let all = match response {
            Ok(response) => response.series,
            Err(reason) => return problem(&reason),
        };

        // A target that is up, but has none of the known metrics, is not worth a panel.
        let mut found = by_server(&all);
        found.retain(|identity, series| {
            let is_telling = |series: &&Series| series.metric != UP || series.value() == Some(0.0);
            self.servers.contains_key(identity) || series.iter().any(is_telling)
        });
        if found.is_empty() {
            return problem("no server with these labels has the metrics of a known exporter");
        }

        let mut known = std::mem::take(&mut self.servers);
        let mut intervals = Vec::new();
        let mut readings = Vec::new();
        for (identity, series) in &found {
            let scrapes = Scrapes::of(series);
            let Some(&newest) = scrapes.times.last() else { continue };
            let mut server = known.remove(identity).unwrap_or_else(|| Server {
                name: identity.name_among(found.keys()),
                reported_until: f64::MIN,
            });

            readings.extend(scrapes.readings(&server, source, moment));
            server.reported_until = newest;
            if !moment.is_overdue(newest, scrapes.interval) {
                let from = moment.job_time_of(newest);
                self.awaited_from = Some(self.awaited_from.map_or(from, |other| other.min(from)));
                intervals.push(scrapes.interval.unwrap_or(INTERVAL_SECONDS_DEFAULT));
            }
            self.servers.insert(identity.clone(), server);
        }
        self.interval_seconds = intervals.into_iter().reduce(f64::max);
        readings
    }
}

/// The recent samples of one server.
struct Scrapes<'a> {
    series: &'a [&'a Series],
    /// When it was scraped, the oldest first.
    times: Vec<f64>,
    /// The median time between two scrapes.
    interval: Option<f64>,
}

impl<'a> Scrapes<'a> {
    fn of(series: &'a [&'a Series]) -> Self {
        let own = series.iter().filter(|series| series.metric != POD_LIMITS);
        let last_time = |series: &Series| series.samples.last().map_or(f64::MIN, |&(at, _)| at);
        let leading = own.max_by(|a, b| {
            (a.metric == UP).cmp(&(b.metric == UP)).then(last_time(a).total_cmp(&last_time(b)))
        });
        let times: Vec<f64> =
            leading.iter().flat_map(|series| &series.samples).map(|&(at, _)| at).collect();

        let mut steps: Vec<f64> = times.array_windows().map(|[from, to]| to - from).collect();
        steps.sort_by(f64::total_cmp);
        let interval = steps.get(steps.len().saturating_sub(1) / 2).copied();
        Self { series, times, interval }
    }

    /// The readings of each scrape that has not been reported.
    fn readings(&self, server: &Server, source: &str, moment: Moment) -> Vec<Reading> {
        let Some(interval) = self.interval else { return Vec::new() };
        let name = &server.name;

        let mut readings = Vec::new();
        for &[from, to] in self.times.array_windows().filter(|[_, to]| *to > server.reported_until)
        {
            let during =
                (moment.job_time_of(from.max(server.reported_until)), moment.job_time_of(to));
            if during.0 >= during.1 {
                continue;
            }

            let mut current: Vec<_> =
                self.series.iter().filter_map(|series| observe(series, from, to)).collect();
            let has_failed = |series: &Observed<'_>| {
                (series.metric == UP && series.value <= 0.0)
                    || lost_server(series.metric, series.value).is_some()
            };
            let is_up = to - from <= GAP_INTERVALS * interval && !current.iter().any(has_failed);
            if !is_up {
                current.clear();
            }
            readings.push(Reading::of_measure(
                name,
                Measure::Up,
                during,
                f64::from(u8::from(is_up)),
            ));
            readings.extend(Snapshot::of(current).readings(name, Some(source), during));
        }

        if !readings.is_empty() {
            readings.extend(pace(name, interval));
        }
        readings
    }
}

/// The value of a series in the scrape at `to`, and its rate since that at `from`.
fn observe(series: &Series, from: f64, to: f64) -> Option<Observed<'_>> {
    let (metric, labels) = (&series.metric, &series.labels);
    if metric == POD_LIMITS {
        return Some(Observed { metric, labels, value: series.value()?, rate: None });
    }

    let until_scrape = &series.samples[..series.samples.partition_point(|&(at, _)| at <= to)];
    let (&(at, value), earlier) = until_scrape.split_last()?;
    // cAdvisor measures each container at its own moments.
    let old_until = if is_of_container(series) { from - 2.0 * (to - from) } else { from };
    if at <= old_until {
        return None;
    }

    let base = earlier.iter().rfind(|(at, _)| *at <= from).or(earlier.first());
    let base = base.filter(|(_, base_value)| *base_value <= value);
    let rate = base.map(|(base_at, base_value)| (value - base_value) / (at - base_at));
    Some(Observed { metric, labels, value, rate })
}
