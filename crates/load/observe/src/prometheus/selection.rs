//! Derives the measures of the servers that a test has selected in Prometheus by their labels.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{Measure, Reading, label_value};

use super::response::Series;
use crate::measures::{Observed, Snapshot, known_metrics};

/// The first poll looks back far enough for two samples at Prometheus's default interval of a minute.
const LOOKBACK_MAX_SECONDS: f64 = 150.0;
/// Prometheus records in this metric whether each of its scrapes has succeeded.
const UP: &str = "up";

/// What earlier polls have found.
#[derive(Debug, Default)]
pub(super) struct Selection {
    /// The time up to which each server was reported, in seconds of Prometheus's clock.
    reported_until: BTreeMap<String, f64>,
    /// The longest time between two samples of a series, once that is known.
    interval_seconds: Option<f64>,
}

impl Selection {
    /// The query for all samples that the next poll needs. `select` has label matchers in braces.
    pub(super) fn query(&self, select: &str, every: Duration) -> String {
        let lookback = self.interval_seconds.map_or(f64::INFINITY, |interval| 2.5 * interval);
        let lookback = lookback.min(LOOKBACK_MAX_SECONDS) + every.as_secs_f64();
        let names = Vec::from_iter(known_metrics().into_iter().chain([UP])).join("|");
        format!("{{__name__=~\"{names}\",{}[{}s]", select.trim_start_matches('{'), lookback.ceil())
    }

    /// The readings for what is new in a response. `now` is the time by Prometheus's clock that
    /// corresponds to the job time `at`.
    pub(super) fn readings(
        &mut self,
        source: &str,
        all: &[Series],
        now: f64,
        at: Duration,
    ) -> Result<Vec<Reading>, String> {
        if all.is_empty() {
            return Err(
                "no server with these labels has the metrics of a known exporter".to_owned()
            );
        }
        let mut by_server = BTreeMap::<String, Vec<&Series>>::new();
        all.iter()
            .for_each(|series| by_server.entry(server_name(series)).or_default().push(series));
        self.interval_seconds = all.iter().filter_map(last_interval).reduce(f64::max);

        let job_time = |seconds: f64| {
            Duration::try_from_secs_f64(at.as_secs_f64() - (now - seconds).max(0.0))
                .unwrap_or_default()
        };
        let mut readings = Vec::new();
        for (server, series) in by_server {
            let times = series.iter().filter_map(|series| Some(series.samples.last()?.0));
            let newest = times.fold(f64::MIN, f64::max);
            let interval = series.iter().copied().filter_map(last_interval).fold(0.0, f64::max);
            let from = self.reported_until.get(&server).copied().unwrap_or(newest - interval);

            // A target that has none of the known metrics is not worth a panel.
            let during = (job_time(from), job_time(newest));
            if during.0 >= during.1 || series.iter().all(|series| series.metric == UP) {
                continue;
            }

            let current: Vec<_> =
                series.iter().filter_map(|series| observe(series, from, newest)).collect();
            let up = current.iter().find(|series| series.metric == UP).map_or(1.0, |up| up.value);
            readings.push(Reading::of_measure(&server, Measure::Up, during, up));
            // After a failed scrape, the other samples are old.
            let current = current.into_iter().filter(|_| up > 0.0);
            readings.extend(Snapshot::of(current).readings(&server, Some(source), during));
            self.reported_until.insert(server, newest);
        }
        Ok(readings)
    }
}

/// The containers of a pod are one server, and each target of Prometheus is another.
fn server_name(series: &Series) -> String {
    let label = |name| label_value(&series.labels, name);
    let instance = label("instance").unwrap_or("unnamed");
    let Some(pod) = label("pod") else { return instance.to_owned() };

    // Pods of a stateful set have the same names in every namespace.
    let pod =
        label("namespace").map_or_else(|| pod.to_owned(), |namespace| format!("{namespace}/{pod}"));
    match instance.rsplit_once(':') {
        Some((_, port)) if !series.metric.starts_with("container_") => format!("{pod}:{port}"),
        Some(_) | None => pod,
    }
}

fn last_interval(series: &Series) -> Option<f64> {
    let [(earlier, _), (later, _)] = series.samples.last_chunk()?;
    Some(later - earlier)
}

/// The last value of a series, and its rate since `from`. `None` if the series has ended before `newest`.
fn observe(series: &Series, from: f64, newest: f64) -> Option<Observed<'_>> {
    let (&(at, value), earlier) = series.samples.split_last()?;
    if last_interval(series).is_some_and(|interval| at + 2.0 * interval < newest) {
        return None;
    }

    let base = earlier.iter().rfind(|(at, _)| *at <= from).or(earlier.first());
    let base = base.filter(|(base_at, base_value)| *base_at < at && *base_value <= value);
    let rate = base.map(|(base_at, base_value)| (value - base_value) / (at - base_at));
    Some(Observed { metric: &series.metric, labels: &series.labels, value, rate })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prometheus::response::parse;

    /// A pod that uses half a core, and that Prometheus scrapes every 15 s until `until`.
    fn samples(pod: &str, until: u32) -> String {
        let values: Vec<_> = (985..=until)
            .step_by(15)
            .map(|at| format!(r#"[{at},"{}"]"#, f64::from(at) / 2.0))
            .collect();
        format!(
            r#"{{"metric":{{"__name__":"process_cpu_seconds_total","instance":"10.0.0.1:80","pod":"{pod}"}},"values":[{}]}}"#,
            values.join(",")
        )
    }

    fn poll(selection: &mut Selection, until: u32, job_seconds: u32) -> Vec<String> {
        let series = [samples("a", until), samples("b", until)].join(",");
        let body = format!(
            r#"{{"status":"success","data":{{"resultType":"matrix","result":[{series}]}}}}"#
        );
        let (now, at) = (f64::from(1_005 + job_seconds), Duration::from_secs(job_seconds.into()));

        let readings =
            selection.readings("prometheus", &parse(body.as_bytes()).unwrap().series, now, at);

        let lines = readings.unwrap().into_iter().filter_map(|reading| match reading {
            Reading::Value { server, series, during, value, .. }
                if series == "server_cpu_cores" =>
            {
                Some(format!("{server} {during:?} {value}"))
            }
            _ => None,
        });
        lines.collect()
    }

    #[test]
    fn each_pod_gets_each_scrape_of_prometheus_once_and_at_its_true_time() {
        let mut selection = Selection::default();

        let polls = [(1_000, 0), (1_015, 12), (1_015, 17), (1_030, 27)]
            .map(|(until, job_seconds)| poll(&mut selection, until, job_seconds));

        assert_eq!(polls[0], [""; 0], "that scrape was before the job");
        assert_eq!(polls[1], ["a:80 (0ns, 10s) 0.5", "b:80 (0ns, 10s) 0.5"]);
        assert_eq!(polls[2], [""; 0]);
        assert_eq!(polls[3], ["a:80 (10s, 25s) 0.5", "b:80 (10s, 25s) 0.5"]);
    }
}
