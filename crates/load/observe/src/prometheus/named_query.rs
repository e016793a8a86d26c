//! A test's own query, whose result counts only if all targets behind it have new samples.
//!
//! A result carries the time of the poll, however old its samples are, and a sum does not show that
//! one of its targets is down. So each poll first asks when each target of each selector was scraped.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::Reading;
use hyperscale_protocol::ScrapeError;

use super::Moment;
use super::api::Api;
use super::response::{Response, Series, parse};
use super::selectors::selectors_in;

/// Maximum number of series that one named query may return.
const SERIES_MAX: usize = 50;

#[derive(Debug, Clone)]
pub(super) struct NamedQuery {
    name: String,
    promql: String,
    inputs: Vec<Input>,
    /// The time of Prometheus's clock up to which values were reported. `None` after a gap.
    measured_until: Option<f64>,
    /// The moment of the latest readings.
    read_at: Moment,
}

/// One selector of a query.
#[derive(Debug, Clone, Default)]
struct Input {
    selector: String,
    /// By their labels `job` and `instance`.
    targets: BTreeMap<String, Target>,
    /// Why the latest poll lacks some of its series.
    problem: Option<String>,
}

#[derive(Debug, Clone, Copy)]
struct Target {
    scraped_at: f64,
    /// The shortest time between two of its samples that polls have seen.
    interval: Option<f64>,
}

impl NamedQuery {
    pub(super) fn new(name: &str, promql: &str) -> Self {
        let input = |selector: &str| Input { selector: selector.to_owned(), ..Input::default() };
        Self {
            name: name.to_owned(),
            promql: promql.to_owned(),
            inputs: selectors_in(promql).into_iter().map(input).collect(),
            measured_until: None,
            read_at: Moment::default(),
        }
    }

    /// Returns the response to the query. It comes last, so that it has all samples that the inputs know.
    pub(super) async fn poll(&mut self, api: &mut Api) -> Result<Vec<u8>, ScrapeError> {
        for input in &mut self.inputs {
            input.poll(api).await?;
        }
        api.query(&self.promql).await
    }

    /// The values for the time that Prometheus has measured since the previous poll.
    pub(super) fn readings(
        &mut self,
        server: &str,
        response: Result<Response, String>,
        moment: Moment,
    ) -> Vec<Reading> {
        self.read_at = moment;
        let previous = self.measured_until.take();
        let checked =
            usable_series(response).and_then(|all| Ok((all, self.oldest_sample(moment)?)));
        let (all, until) = match checked {
            Ok(checked) => checked,
            Err(reason) => {
                return vec![Reading::Problem(format!(
                    "{server}: the query `{}` {reason}",
                    self.name
                ))];
            }
        };

        let from = previous.unwrap_or(until);
        self.measured_until = Some(from.max(until));
        let during = (moment.job_time_of(from), moment.job_time_of(until));

        let values = all.iter().filter(|_| during.0 < during.1).filter_map(|series| {
            let (server, name) = (server.to_owned(), format!("{}{}", self.name, series.labels));
            Some(Reading::Value {
                server,
                series: name,
                during,
                value: series.value()?,
                is_chosen: true,
            })
        });
        values.collect()
    }

    /// The time up to which all targets were scraped.
    fn oldest_sample(&self, moment: Moment) -> Result<f64, String> {
        let mut oldest = moment.now;
        for input in &self.inputs {
            if let Some(problem) = &input.problem {
                return Err(problem.clone());
            }
            for (labels, target) in &input.targets {
                if moment.is_overdue(target.scraped_at, target.interval) {
                    return Err(format!(
                        "has only old samples of `{}` from {labels}",
                        input.selector
                    ));
                }
                oldest = oldest.min(target.scraped_at);
            }
        }
        Ok(oldest)
    }

    /// The time between two samples of its slowest target.
    pub(super) fn interval_seconds(&self) -> Option<f64> {
        let targets = self.inputs.iter().flat_map(|input| input.targets.values());
        targets.filter_map(|target| target.interval).reduce(f64::max)
    }

    /// The job time from which its next value will count, unless it is in a gap.
    pub(super) fn awaited_from(&self) -> Option<Duration> {
        Some(self.read_at.job_time_of(self.measured_until?))
    }
}

impl Input {
    async fn poll(&mut self, api: &mut Api) -> Result<(), ScrapeError> {
        // Without `and`, VictoriaMetrics would also give the times of series that have ended.
        let promql = format!("max by (job, instance) (timestamp({0}) and {0})", self.selector);
        let times = match parse(&api.query(&promql).await?) {
            Ok(response) => response.series,
            Err(reason) => {
                self.problem = Some(format!("has samples of an unknown age: {reason}"));
                return Ok(());
            }
        };

        self.problem = None;
        for labels in self.update(&times) {
            // A pod that was deleted is not missing, if others do its work.
            let up = parse(&api.query(&format!("count(up{labels})")).await?);
            if times.is_empty() || !up.is_ok_and(|up| up.series.is_empty()) {
                self.problem = Some(format!("has lost `{}` from {labels}", self.selector));
                break;
            }
            self.targets.remove(&labels);
        }
        Ok(())
    }

    /// Notes when each target was scraped, and returns the labels of those that have vanished.
    fn update(&mut self, times: &[Series]) -> Vec<String> {
        let mut vanished = std::mem::take(&mut self.targets);
        for series in times {
            let Some(scraped_at) = series.value() else { continue };
            let interval = vanished.remove(&series.labels).and_then(|known| {
                let step = Some(scraped_at - known.scraped_at).filter(|step| *step > 0.0);
                step.into_iter().chain(known.interval).reduce(f64::min)
            });
            self.targets.insert(series.labels.clone(), Target { scraped_at, interval });
        }

        let labels = vanished.keys().cloned().collect();
        self.targets.extend(vanished);
        labels
    }
}

/// The series of a response, or the rest of a sentence that says why they are useless.
fn usable_series(response: Result<Response, String>) -> Result<Vec<Series>, String> {
    let response = response.map_err(|reason| format!("has failed: {reason}"))?;
    if response.is_range {
        Err("returns a range; wrap it in a function such as `rate`".to_owned())
    } else if response.has_histogram {
        Err("returns a histogram; wrap it in a function such as `histogram_avg`".to_owned())
    } else if response.series.is_empty() {
        Err("has returned no series".to_owned())
    } else if response.series.len() > SERIES_MAX {
        Err(format!("returns more than {SERIES_MAX} series; aggregate them"))
    } else {
        Ok(response.series)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(series: &[(&str, u32)]) -> Result<Response, String> {
        let result = series.iter().map(|(instance, value)| {
            serde_json::json!({ "metric": { "instance": instance }, "value": [0, value.to_string()] })
        });
        let data = serde_json::json!({ "resultType": "vector", "result": Vec::from_iter(result) });
        parse(serde_json::json!({ "data": data }).to_string().as_bytes())
    }

    /// Polls at a job time. The job has begun at second 1,000 of Prometheus's clock.
    fn poll(query: &mut NamedQuery, second: u32, scraped_at: &[(&str, u32)]) -> Vec<String> {
        query.inputs[0].update(&vector(scraped_at).unwrap().series);
        let moment =
            Moment { now: f64::from(1_000 + second), job_time: Duration::from_secs(second.into()) };

        let readings = query.readings("prometheus", vector(&[("all", 7)]), moment);
        let lines = readings.into_iter().map(|reading| match reading {
            Reading::Value { during, .. } => format!("{during:?}"),
            other => format!("{other:?}"),
        });
        lines.collect()
    }

    #[test]
    fn a_value_counts_only_for_the_time_in_which_all_its_targets_were_scraped() {
        let mut query = NamedQuery::new("waiting", "sum(orders_waiting)");

        let polls =
            [(0, 990, 995), (4, 990, 995), (7, 1_005, 995), (12, 1_005, 1_010), (27, 1_020, 1_025)]
                .map(|(second, a, b)| poll(&mut query, second, &[("a", a), ("b", b)]).concat());

        assert_eq!(polls, ["", "", "", "(0ns, 5s)", "(5s, 20s)"]);
        assert_eq!(
            (query.awaited_from(), query.interval_seconds()),
            (Some(Duration::from_secs(20)), Some(15.0))
        );
    }

    #[test]
    fn the_time_in_which_a_target_has_sent_nothing_stays_empty() {
        let mut query = NamedQuery::new("waiting", "sum(orders_waiting)");

        let polls = [(0, 1_000), (5, 1_005), (30, 1_005), (60, 1_060), (65, 1_065)]
            .map(|(second, at)| poll(&mut query, second, &[("a", at)]).concat());

        assert!(polls[2].contains("has only old samples of `orders_waiting`"), "{polls:?}");
        assert_eq!([&polls[1], &polls[3], &polls[4]], ["(0ns, 5s)", "", "(60s, 65s)"]);
    }
}
