//! Finds the resource that has filled up.

use hyperscale_metrics::{Measure, ObservedServer, ServerSeries};
use hyperscale_results::{rounded_amount, us};

use super::{Cause, CauseKind, Evidence, in_words, place_in_words};

/// A resource that was full at less than this fraction of the throughput is full for another reason.
const LOWER_LOAD: f64 = 0.7;
/// A pool is the limit if its normal usage, scaled to the throughput of the rise, reaches this fraction.
/// Otherwise it has filled up only because each request held its place for longer.
const EXPLAINED_USAGE_MIN: f64 = 0.55;
/// A delay explains a rise if it makes up this fraction of the added latency.
const EXPLAINED_LATENCY_MIN: f64 = 0.25;

/// A measure that shows whether a resource is full.
struct Limit {
    measure: Measure,
    full_from: f64,
    /// What a sentence says, with `{}` in place of the server.
    claim: &'static str,
    /// What it calls the measure.
    noun: &'static str,
}

const fn limit(measure: Measure, full_from: f64, claim: &'static str, noun: &'static str) -> Limit {
    Limit { measure, full_from, claim, noun }
}

const CPU: Limit = limit(Measure::Cpu, 0.85, "the CPU of {} was at its limit", "its usage");

/// Garbage collection and throttling come first, because they explain a full CPU.
const PROCESS_LIMITS: [Limit; 3] = [
    limit(Measure::Gc, 0.25, "{} spent much of its time on garbage collection", "that share"),
    limit(
        Measure::CpuThrottled,
        0.3,
        "{} was throttled at its CPU limit",
        "the share of throttled time",
    ),
    CPU,
];

const HARDWARE_LIMITS: [Limit; 4] = [
    limit(Measure::MemoryUsage, 0.95, "the memory of {} was full", "its usage"),
    CPU,
    limit(Measure::Disk, 0.85, "the disk of {} was at its limit", "its busy time"),
    limit(Measure::NetworkUsage, 0.85, "the network of {} was at its limit", "its usage"),
];

/// Requests hold a place in these while they wait for something else. The innermost comes first.
const POOL_LIMITS: [Limit; 5] = [
    limit(
        Measure::ConnectionsRefused,
        0.1,
        "{} refused connections, because it had too many",
        "their rate",
    ),
    limit(
        Measure::ConnectionsUsage,
        0.95,
        "{} had as many connections as it allows",
        "their usage",
    ),
    limit(Measure::Files, 0.95, "{} had as many open files as it may have", "their usage"),
    limit(Measure::Pool, 0.95, "the connection pool of {} was exhausted", "its usage"),
    limit(Measure::Workers, 0.95, "all workers of {} were busy", "their usage"),
];

impl Evidence<'_> {
    /// A single process or container that has run out of CPU time.
    pub(super) fn full_process(&self) -> Option<Cause> {
        let is_process = |server: &ObservedServer, _: &ServerSeries| !server.is_host();
        PROCESS_LIMITS.iter().find_map(|limit| self.fullest(limit, is_process))
    }

    pub(super) fn full_hardware(&self) -> Option<Cause> {
        // A cache such as Redis is meant to use all its memory, so only memory that was free before counts.
        let is_notable = |_: &ObservedServer, series: &ServerSeries| {
            let was_full = |value: f64| value >= HARDWARE_LIMITS[0].full_from;
            let before = self.normal.as_ref().and_then(|normal| normal.median(series));
            series.measure() != Some(Measure::MemoryUsage)
                || before.is_some_and(|value| !was_full(value))
        };
        HARDWARE_LIMITS.iter().find_map(|limit| self.fullest(limit, is_notable))
    }

    pub(super) fn full_pool(&self) -> Option<Cause> {
        let is_limit = |server: &ObservedServer, series: &ServerSeries| {
            let normal_usage = self.normal.as_ref().and_then(|normal| normal.mean(series));
            let is_explained = series.measure() == Some(Measure::ConnectionsRefused)
                || normal_usage.is_none_or(|usage| self.does_load_fill(usage));
            // A full pool for which no request waits, as with PgBouncer's sessions, is just large enough.
            is_explained && self.waiting_for(server, series).is_none_or(|waiting| waiting > 0.0)
        };
        POOL_LIMITS.iter().find_map(|limit| self.fullest(limit, is_limit))
    }

    /// Whether the throughput of the rise alone explains that a pool with this normal usage is full.
    pub(super) fn does_load_fill(&self, normal_usage: f64) -> bool {
        let normal_throughput = self.normal.as_ref().unwrap_or(&self.strained).throughput;
        let growth = self.strained.throughput / normal_throughput.max(1e-3);
        normal_usage * growth.max(1.0) >= EXPLAINED_USAGE_MIN
    }

    /// The candidate series of a limit that was the fullest, if any has filled up.
    fn fullest(
        &self,
        limit: &Limit,
        is_candidate: impl Fn(&ObservedServer, &ServerSeries) -> bool,
    ) -> Option<Cause> {
        let candidates =
            self.measured(limit.measure).filter(|(server, series)| is_candidate(server, series));
        let full = candidates
            .filter_map(|(server, series)| Some((server, series, self.full_level(limit, series)?)));
        let (server, series, level) = full.max_by(|(.., a), (.., b)| a.total_cmp(b))?;

        let amount = |value: f64| rounded_amount(value, &series.unit);
        let before = self.normal.as_ref().and_then(|normal| normal.median(series));
        let change = match before.filter(|before| *before < limit.full_from) {
            Some(before) => format!("went from {} to {}", amount(before), amount(level)),
            None => format!("was {}", amount(level)),
        };

        let claim = limit.claim.replace("{}", &place_in_words(server, series));
        let waiting = self.waiting_for(server, series).filter(|waiting| *waiting >= 1.5);
        let queue = waiting
            .map(|waiting| format!(", and {waiting:.0} requests waited for it on average"))
            .unwrap_or_default();
        let text = format!(
            "{}, {claim}: {} {change}{queue}.",
            self.since(series, limit.full_from),
            limit.noun
        );
        Some(Cause::new(CauseKind::Resource, server, &series.name, text))
    }

    /// The level of a series in the strained time, if its resource was full because of the load.
    fn full_level(&self, limit: &Limit, series: &ServerSeries) -> Option<f64> {
        let level_in = |times: &super::Times| match limit.measure {
            // Connections are refused in bursts, between which the rate is zero.
            Measure::ConnectionsRefused => times.mean(series),
            // A busy process answers its scrapes late, so some values get the CPU time of others.
            Measure::Cpu => Some(times.median(series)?.max(times.mean(series)?)),
            _ => times.median(series),
        };

        // Under a steady load, a resource that was already full does not explain why the target got worse.
        let is_steady = self.result.summary.stages.len() < 2;
        let was_full_before = self.normal.as_ref().is_some_and(|normal| {
            (is_steady || normal.throughput < LOWER_LOAD * self.strained.throughput)
                && level_in(normal).is_some_and(|level| level >= limit.full_from)
        });
        level_in(&self.strained).filter(|level| *level >= limit.full_from && !was_full_before)
    }

    /// The mean number of requests that have waited for a pool, if that is known.
    fn waiting_for(&self, server: &ObservedServer, pool: &ServerSeries) -> Option<f64> {
        let mut queues = server.measured(Measure::PoolWaiting);
        let queue = queues
            .find(|queue| pool.measure() == Some(Measure::Pool) && queue.part() == pool.part())?;
        self.strained.mean(queue)
    }

    /// The service whose calls have become slower by the most, if that explains the rise.
    pub(super) fn slow_dependency(&self) -> Option<Cause> {
        let added_seconds = self.added_seconds()?;
        let normal = self.normal.as_ref()?;

        let times = self.measured(Measure::DependencyTime).filter_map(|(server, series)| {
            Some((server, series, normal.median(series)?, self.strained.median(series)?))
        });
        let (server, series, before, during) = times
            .filter(|&(.., before, during)| {
                during >= 2.0 * before && during - before >= EXPLAINED_LATENCY_MIN * added_seconds
            })
            .max_by(|(.., a_before, a_during), (.., b_before, b_during)| {
                (a_during - a_before).total_cmp(&(b_during - b_before))
            })?;

        let service = series.part().map_or("other services".to_owned(), |part| format!("`{part}`"));
        let text = format!(
            "{}, the calls from {} to {service} were slow: their mean went from {} to {}.",
            self.meanwhile(),
            in_words(server),
            us(before * 1e6),
            us(during * 1e6)
        );
        Some(Cause::new(CauseKind::Dependency, server, &series.name, text))
    }

    /// An application that was as fast as before by its own clock, so that the added time was spent
    /// before it took the requests.
    pub(super) fn queue(&self) -> Option<Cause> {
        let added_seconds = self.added_seconds().filter(|added| *added > 0.0)?;
        let normal = self.normal.as_ref()?;

        let mut applications = Vec::new();
        for (server, series) in self.measured(Measure::RequestTime) {
            let own_seconds = self.strained.mean(series)?;
            if own_seconds - normal.mean(series)? >= EXPLAINED_LATENCY_MIN * added_seconds {
                return None;
            }
            let active = self.strained.median(server.measured(Measure::RequestsActive).next()?)?;
            applications.push((server, series, own_seconds, active));
        }

        // The requests of the test must be those that the application has counted.
        let counted: f64 =
            applications.iter().map(|(.., seconds, active)| active / seconds.max(1e-6)).sum();
        let (server, series, own_seconds, active) =
            applications.into_iter().max_by(|(.., a), (.., b)| a.total_cmp(b))?;
        if active < 0.8 || counted < self.strained.throughput / 2.0 || own_seconds > added_seconds {
            return None;
        }

        let text = format!(
            "{}, requests queued in front of {}: it worked on about {active:.0} at once, and took only {} \
             for each. Check its number of workers or threads.",
            self.meanwhile(),
            in_words(server),
            us(own_seconds * 1e6)
        );
        Some(Cause::new(CauseKind::Queue, server, &series.name, text))
    }
}
