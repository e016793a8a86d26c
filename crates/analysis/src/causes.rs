//! Names the resource or the statement that limits the target.
//!
//! A *cause* is a resource that filled up, or a statement whose cost is out of line. Many resources
//! fill up together: requests that wait for a lock hold their connections, and then their threads. So
//! only the deepest one is named, and a pool only if the load alone explains that it is full.
//!
//! `resources`, `sessions`, and `statements` compare the largest incident, here called the *rise*, with the normal
//! time before it. Without one, they look at the whole load. `leaks` looks at steady load instead.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

mod leaks;
mod resources;
mod sessions;
mod statements;
#[cfg(test)]
mod tests;
mod unobserved;

use std::ops::Range;

use hyperscale_metrics::{Measure, ObservedServer, Scraped, ServerSeries, TargetMetrics};
use hyperscale_results::{
    Cause, CauseKind, JobResult, PeriodStats, SeriesPoint, moment, pluralize, server_in_words,
};

pub(crate) use self::unobserved::unobserved_layers;
use crate::server_statistics::load_time;
use crate::statistics::median;

/// The normal time has at least this length, if the run allows.
const NORMAL_MS_MIN: u64 = 3_000;
/// A shorter load without a rise says nothing about its resources.
const LOAD_MS_MIN: u64 = 5_000;

/// The job time of an incident, and the normal time before it.
pub(crate) struct IncidentTimes {
    pub(crate) normal_ms: Range<u64>,
    pub(crate) high_ms: Range<u64>,
}

/// The causes of a run, the most important first. `series` counts each request at the time at which
/// it was due.
pub(crate) fn find_causes(
    result: &JobResult,
    series: &[SeriesPoint],
    scraped: &Scraped,
    rise: Option<IncidentTimes>,
) -> Vec<Cause> {
    let Some(metrics) = &result.target_metrics else { return Vec::new() };
    let load_ms = load_time(result, series);
    let times = |time_ms: Range<u64>| Times::of(result, series, metrics, time_ms);

    // On a ramp, the end of the normal time is already close to the limit.
    let with_normal_time = rise.as_ref().filter(|rise| !rise.normal_ms.is_empty());
    let normal = with_normal_time.map(|IncidentTimes { normal_ms, .. }| {
        let length_ms = ((normal_ms.end - normal_ms.start) / 2).max(NORMAL_MS_MIN);
        times(normal_ms.start..normal_ms.end.min(normal_ms.start + length_ms))
    });
    let strained = times(rise.map_or(load_ms.clone(), |rise| rise.high_ms));
    let load_slots = metrics.slots(load_ms.clone());
    let evidence = Evidence { result, metrics, load_slots, scraped, strained, normal };

    let is_long_enough = evidence.normal.is_some() || load_ms.end - load_ms.start >= LOAD_MS_MIN;
    let mut causes = if is_long_enough { evidence.bottleneck() } else { Vec::new() };
    for waste in evidence.wasteful_statements() {
        if causes.iter().all(|cause| cause.subject != waste.subject) {
            causes.push(waste);
        }
    }
    causes.extend(evidence.leaks(&load_ms));

    // A full resource has done no visible harm without a rise, and it may be a result of the others.
    if evidence.normal.is_none() {
        causes.sort_by_key(|cause| cause.kind == CauseKind::Resource);
    }
    causes
}

/// All that is known about a run.
struct Evidence<'a> {
    result: &'a JobResult,
    metrics: &'a TargetMetrics,
    scraped: &'a Scraped,
    /// The steps of the target's metrics that cover the load.
    load_slots: Range<usize>,
    /// The time of the rise, or else of the whole load.
    strained: Times,
    /// `None` without a rise.
    normal: Option<Times>,
}

/// A time of the run, with what the test has measured in it.
struct Times {
    /// The steps of the target's metrics.
    slots: Range<usize>,
    /// The requests that have ended, per second.
    throughput: f64,
    /// The mean latency of the requests that were due.
    latency_seconds: f64,
}

impl Times {
    fn of(
        result: &JobResult,
        series: &[SeriesPoint],
        metrics: &TargetMetrics,
        time_ms: Range<u64>,
    ) -> Self {
        let ended = PeriodStats::in_range(&result.series, time_ms.start, time_ms.end);
        let due = PeriodStats::in_range(series, time_ms.start, time_ms.end);
        Self {
            throughput: ended.stats.outcomes().ended() as f64
                / ended.length().as_secs_f64().max(1.0),
            latency_seconds: due.latency.mean().as_secs_f64(),
            slots: metrics.slots(time_ms),
        }
    }

    fn median(&self, series: &ServerSeries) -> Option<f64> {
        median(series.known(self.slots.clone()).map(|(_, value)| value))
    }

    fn mean(&self, series: &ServerSeries) -> Option<f64> {
        series.aggregate(hyperscale_metrics::Aggregate::Mean, self.slots.clone())
    }
}

impl<'a> Evidence<'a> {
    /// The deepest cause of the strain, followed by the hardware that a statement has filled up.
    fn bottleneck(&self) -> Vec<Cause> {
        if let Some(lock) = self.lock_waits() {
            return vec![lock];
        }
        if let Some(process) = self.full_process() {
            return vec![process];
        }

        let hardware = self.full_hardware();
        if let Some(statement) = self.heavy_statement() {
            return [statement].into_iter().chain(hardware).collect();
        }
        let outer = || {
            (self.slow_dependency().or_else(|| self.full_pool()))
                .or_else(|| self.queue())
                .or_else(|| self.capped_sessions())
        };
        Vec::from_iter(hardware.or_else(outer))
    }

    /// Each series of a measure, with its server.
    fn measured(
        &self,
        measure: Measure,
    ) -> impl Iterator<Item = (&'a ObservedServer, &'a ServerSeries)> + use<'a> {
        let servers = self.metrics.servers.iter();
        servers.flat_map(move |server| server.measured(measure).map(move |series| (server, series)))
    }

    /// The latency that the rise has added to an average request.
    fn added_seconds(&self) -> Option<f64> {
        Some(self.strained.latency_seconds - self.normal.as_ref()?.latency_seconds)
    }

    /// The words with which a sentence about the strained time begins.
    const fn meanwhile(&self) -> &'static str {
        if self.normal.is_some() { "Meanwhile" } else { "During the test" }
    }

    /// The words that say since when a series has been at least at `level`. A resource often fills up
    /// well before the requests suffer.
    fn since(&self, series: &ServerSeries, level: f64) -> String {
        let mut strained = series.known(self.strained.slots.clone());
        let first_full =
            strained.find(|(_, value)| *value >= level).filter(|_| self.normal.is_some());
        let Some((first_full, _)) = first_full else { return self.meanwhile().to_owned() };

        let mut earlier = series.known(self.load_slots.start..first_full);
        let Some((last_free, _)) = earlier.rfind(|(_, value)| *value < level) else {
            return "From the start".to_owned();
        };
        let start_ms = (last_free as u64 + 1) * self.metrics.step_ms;
        format!("From {}", moment(start_ms, self.result.summary.load_started_ms))
    }
}

fn in_words(server: &ObservedServer) -> String {
    server_in_words(&server.name, server.software.as_deref())
}

/// The server of a series, with the disk, the pool, or the container that the series describes.
fn place_in_words(server: &ObservedServer, series: &ServerSeries) -> String {
    let software = server.software.as_deref().filter(|software| *software != server.name);
    let details = [software, series.part()].into_iter().flatten().collect::<Vec<_>>();
    server_in_words(&server.name, (!details.is_empty()).then(|| details.join(", ")).as_deref())
}

/// A mean as a whole number of things.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
fn count_of(mean: f64, thing: &str) -> String {
    pluralize(mean.round() as u64, thing)
}
