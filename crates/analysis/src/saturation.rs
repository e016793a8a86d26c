//! Time for which the load generator was at its limit.

use std::time::Duration;

use hyperscale_metrics::{
    Histogram, Point, SparseHistogram, Stats, Strain, TIMED_IN_PYTHON, Unmeasured,
};
use hyperscale_plan::{Load, LoadKind, Plan};
use hyperscale_results::duration;

/// Schedule lag above which an iteration starts late.
pub(crate) const LAG_LIMIT: Duration = Duration::from_millis(20);

/// The generator is at its limit in windows in which at least a tenth of the iterations start late.
pub(crate) const LAG_PERCENTILE: f64 = 90.0;

/// Core utilization, in thousandths, at which the generator is at its limit.
pub(crate) const BUSY_LIMIT: u16 = 950;

/// The generator was the bottleneck if it was at its limit for longer than this, and for a tenth of
/// the test. A single late start is a hiccup of the machine.
pub(crate) const LIMITED_FOR: Duration = Duration::from_secs(1);

/// Share of a window, in thousandths, for which one cause may delay a thread before the generator
/// is at its limit.
pub(crate) const DELAY_LIMIT: u16 = 250;

/// Share of the free CPU, in thousandths, at which browsers slow each other down.
pub(crate) const BROWSERS_LIMIT: u16 = 800;

/// Busy share, in thousandths, at which users queue for their Python process.
const PYTHON_LIMIT: u16 = 900;

/// Delays for this share of the time reach the 99th percentile.
pub(crate) const DELAYS_SHOWN: f64 = 0.01;

/// Every thread waits a little whenever it wakes up. Below this share of the time, waiting counts
/// only if it is long relative to the latency.
pub(crate) const WAITING_SHOWN: f64 = 0.1;

/// A longer lag means that something has blocked the VUs, which changes the shape of the load.
const BLOCKED_FROM: Duration = Duration::from_millis(250);

/// The typical time for which a CPU quota or init code stops a thread: half a quota period.
const LONG_PAUSE: Duration = Duration::from_millis(50);

/// The typical time for which a thread waits on a busy machine: a time slice of the scheduler.
const SHORT_PAUSE: Duration = Duration::from_millis(5);

/// Timers alone cause less lag than this.
pub(crate) const LAG_SHOWN: Duration = Duration::from_millis(3);

/// Time for which the generator was at its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GeneratorSaturation {
    /// Time in which a core was saturated.
    pub busy: Duration,
    /// Time in which iterations started late.
    pub late: Duration,
    /// Load threads were stopped by a CPU quota.
    pub(crate) throttled: Delay,
    /// Load threads were ready to run, and waited for a core.
    pub(crate) waiting: Delay,
    /// Load threads ran the init code of new VUs.
    pub(crate) init: Delay,
    /// Browsers used up the free CPU.
    pub(crate) browsers: Delay,
    /// Time in which a Python process was saturated. That limits the load, but adds no latency.
    python: Duration,
    /// The quota that throttled most, in thousandths of a core.
    pub(crate) quota: u32,
    unmeasured: Unmeasured,
    /// The kernel has timed the responses, so none of these delays is in their latencies.
    pub(crate) has_exact_latencies: bool,
}

/// The effect of one cause of [`Strain`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Delay {
    /// Time that load threads lost.
    lost: Duration,
    /// Total length of the windows in which this cause put the generator at its limit.
    at_limit: Duration,
}

impl Delay {
    /// Adds a window of length `over`, of which `share` thousandths were lost.
    fn add(&mut self, share: u16, over: Duration, is_at_limit: bool) {
        self.lost += over * u32::from(share) / 1_000;
        if is_at_limit {
            self.at_limit += over;
        }
    }
}

impl GeneratorSaturation {
    /// Sums over windows, each given with its length.
    pub fn of<'a>(points: impl Iterator<Item = (Duration, &'a Point)>) -> Self {
        let mut saturation = Self::default();
        let mut worst = Strain::default();

        for (length, point) in points {
            if point.busiest_core >= BUSY_LIMIT {
                saturation.busy += length;
            }
            if has_many_late_starts(point) {
                saturation.late += length;
            }
            saturation.add_strain(point.strain);
            worst.join(point.strain);
        }
        Self {
            quota: worst.quota,
            unmeasured: worst.unmeasured,
            has_exact_latencies: worst.responses.are_exact(),
            ..saturation
        }
    }

    fn add_strain(&mut self, strain: Strain) {
        let Strain { init, throttled, waiting, runnable, browsers, python, over_ms, .. } = strain;
        // A blocked thread reports late, so its strain can cover more time than its window.
        let over = Duration::from_millis(over_ms.into());

        self.throttled.add(throttled, over, throttled >= DELAY_LIMIT);
        self.init.add(init, over, init >= DELAY_LIMIT);
        // A thread that still has time to sleep keeps up, however busy the machine is.
        self.waiting.add(waiting, over, waiting >= DELAY_LIMIT && runnable >= BUSY_LIMIT);

        if python >= PYTHON_LIMIT {
            self.python += over;
        }
        if browsers >= BROWSERS_LIMIT {
            self.browsers.add(1_000, over, true);
        }
    }

    /// The metrics that at least one worker could not measure, as a list.
    pub(crate) fn unmeasured(self) -> Option<String> {
        let Unmeasured { quota, waiting, memory, browsers } = self.unmeasured;
        let all = [
            (quota, "CPU quota"),
            (waiting, "waits for a core"),
            (memory, "memory"),
            (browsers, "CPU of browsers"),
        ];
        let names: Vec<_> = all
            .into_iter()
            .filter_map(|(is_unmeasured, name)| is_unmeasured.then_some(name))
            .collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// Whether the time at the limit is significant for a test of this duration.
    #[must_use]
    pub fn is_bottleneck(self, test_duration: Duration) -> bool {
        self.longest() > LIMITED_FOR.max(test_duration / 10)
    }

    /// Whether the generator lost load, capped the throughput, or added significant latency.
    /// `stats` must cover the same windows as `self`.
    #[must_use]
    pub fn affects_results(self, plan: &Plan, stats: &Stats<Histogram>) -> bool {
        // For looping VUs, a short lag only adds to their think time. Under an arrival rate, it
        // shows how late a thread notices the responses that it has to time itself.
        let has_schedule =
            plan.workflows.iter().any(|workflow| workflow.load.kind() == LoadKind::Arrivals);
        let delays_responses = has_schedule && !self.has_exact_latencies;
        let lag_matters = delays_responses || stats.lag.percentile(99.0) > BLOCKED_FROM;

        stats.dropped_late * 100 > stats.iterations
            || self.caps_throughput(plan)
            || (lag_matters && is_lag_significant(&stats.lag, &stats.latency()))
    }

    /// Whether a lack of CPU slowed the VUs down in a way that lag does not show. Looping VUs have
    /// no schedule to fall behind, and browsers run outside of the load threads.
    pub(crate) fn caps_throughput(self, plan: &Plan) -> bool {
        let loads = || plan.workflows.iter().map(|workflow| &workflow.load);
        let is_scheduled = |load: &Load| load.kind() == LoadKind::Arrivals;
        let follows_schedule = loads().any(is_scheduled)
            && loads().all(|load| is_scheduled(load) || matches!(load, Load::Once { .. }));

        let out_of_cpu = if follows_schedule {
            self.browsers.at_limit
        } else {
            Self { late: Duration::ZERO, ..self }.longest()
        };
        out_of_cpu > self.longest() / 2
    }

    /// The most that the generator may have added to the response times of a test.
    pub(crate) fn largest_delay(
        self,
        test_duration: Duration,
        stats: &Stats<SparseHistogram>,
    ) -> Duration {
        let is_timed_in_python = stats.series.iter().any(|(key, _)| key.metric == TIMED_IN_PYTHON);
        // Iterations also start late if the target keeps all VUs busy.
        let of_threads = Self { late: Duration::ZERO, python: Duration::ZERO, ..self };

        if is_timed_in_python
            && (Self { python: self.python, ..Self::default() }).is_bottleneck(test_duration)
        {
            // A response then waits for all other users of its process.
            Duration::MAX
        } else if !self.has_exact_latencies && of_threads.is_bottleneck(test_duration) {
            // A thread notices a response as late as it starts an iteration.
            stats.lag.to_dense().percentile(99.0)
        } else {
            Duration::ZERO
        }
    }

    /// Whether the time at the limit exceeds a quarter of `part`, a possibly short period of a run.
    pub(crate) fn matters_within(self, part: Duration) -> bool {
        self.longest() > part / 4
    }

    /// The longest time for which any one cause or symptom put the generator at its limit.
    fn longest(self) -> Duration {
        let delay =
            [self.browsers, self.throttled, self.init, self.waiting].map(|delay| delay.at_limit);
        delay.into_iter().fold(self.busy.max(self.late).max(self.python), Duration::max)
    }

    /// Each cause with its description. Order matters, because a cause can look like a later one: a
    /// throttled thread also waits.
    fn causes(self) -> [(Delay, String); 4] {
        let quota = f64::from(self.quota) / 1e3;
        [
            (self.browsers, "its browsers used up the free CPU".to_owned()),
            (self.throttled, format!("its quota of {quota} CPU throttled it")),
            (self.init, "it ran the init code of new VUs".to_owned()),
            (self.waiting, "it waited for a core of a busy machine".to_owned()),
        ]
    }

    /// Says why the generator was at its limit. Late starts and a saturated core are symptoms, and
    /// are named only if no cause explains at least half of the time.
    pub(crate) fn reason(self) -> String {
        let Self { busy, late, .. } = self;
        match self.causes().into_iter().find(|(delay, _)| delay.at_limit >= self.longest() / 2) {
            Some((delay, cause)) => format!("{cause} for {}", duration(delay.lost)),
            None if self.python >= self.longest() / 2 => {
                format!("a Python process was saturated for {}", duration(self.python))
            }
            None if late >= busy => {
                format!("iterations started late during {} of the test", duration(late))
            }
            // With a quota below one core, the quota is what ran out.
            None if (1..1_000).contains(&self.quota) => {
                let quota = f64::from(self.quota) / 1e3;
                format!("its quota of {quota} CPU was used up for {}", duration(busy))
            }
            None => format!("a CPU core was saturated for {}", duration(busy)),
        }
    }

    /// The time that load threads lost. Some kernels count throttled time as waiting too, so only
    /// the larger of the two is included.
    pub(crate) fn lost(self) -> Duration {
        self.throttled.lost.max(self.waiting.lost) + self.init.lost
    }

    /// The cause of delays that are large enough to show in `latency`.
    ///
    /// `lag` has the delays between the planned and the actual starts of iterations.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(crate) fn own_delays(
        self,
        test_duration: Duration,
        latency: &Histogram,
        lag: &Histogram,
    ) -> Option<String> {
        if latency.is_empty() || self.has_exact_latencies {
            return None;
        }

        let share = |delay: Delay| share_of(delay.lost, test_duration);
        let wait_per_request = self.waiting.lost.div_f64(latency.len() as f64);
        let is_waiting_frequent = share(self.waiting) >= WAITING_SHOWN;
        let wait =
            if is_waiting_frequent { wait_per_request.max(SHORT_PAUSE) } else { wait_per_request };

        // A delay is significant from a tenth of the tail latency on.
        let significant = latency.percentile(99.0) / 10;
        let is_late = lag.percentile(99.0) > LAG_SHOWN.max(significant);
        let are_pauses_visible = is_late || LONG_PAUSE >= significant;

        let [browsers, throttled, init, waiting] = self.causes();
        let causes = [
            (browsers, true),
            (throttled, are_pauses_visible),
            (init, are_pauses_visible),
            (waiting, wait >= significant || (is_late && is_waiting_frequent)),
        ];
        for ((delay, cause), is_visible) in causes {
            if is_visible && share(delay) >= DELAYS_SHOWN {
                return Some(format!("{cause} for {:.0} % of the time", 100.0 * share(delay)));
            }
        }

        is_late.then(|| "some iterations started late".to_owned())
    }
}

/// Whether late starts are a significant part of the median or the tail of the latency. The bar is
/// higher for p99, which a single hiccup of the machine can reach.
pub(crate) fn is_lag_significant(lag: &Histogram, latency: &Histogram) -> bool {
    if latency.is_empty() {
        return false;
    }

    // Fast failures beside long timeouts have a low median, so the mean must be affected too.
    lag.percentile(50.0) > LAG_LIMIT.max(latency.percentile(50.0).max(latency.mean()) / 10)
        || lag.percentile(95.0) > LAG_SHOWN.max(latency.percentile(95.0) / 10)
        || lag.percentile(99.0) > LAG_SHOWN.max(latency.percentile(99.0) / 4)
}

fn has_many_late_starts(point: &Point) -> bool {
    let lag = &point.stats.lag;
    // The maximum rules out most windows without computing a percentile.
    let (_, _, max) = lag.sum_min_max();
    max.duration() > LAG_LIMIT && lag.to_dense().percentile(LAG_PERCENTILE) > LAG_LIMIT
}

/// `time` as a fraction of `all`, at most 1.
pub(crate) fn share_of(time: Duration, all: Duration) -> f64 {
    (time.as_secs_f64() / all.as_secs_f64().max(1e-3)).min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::incidents::tests::{add_lag, responding};

    #[test]
    fn a_short_lag_affects_an_arrival_rate_but_not_looping_vus() {
        let mut result = responding(30, |_| ("", 80));
        add_lag(&mut result.series, 44);
        let stats = hyperscale_results::PeriodStats::of(&result.series).stats;
        let looping = crate::sample::plan(
            "
workflows:
  main:
    load: { vus: 5, duration: 30s }
    steps:
      - get: http://127.0.0.1/
",
        );

        let affects = |plan| GeneratorSaturation::default().affects_results(plan, &stats);

        let exact = GeneratorSaturation { has_exact_latencies: true, ..Default::default() };

        assert!(affects(&result.plan) && !affects(&looping));
        assert!(!exact.affects_results(&result.plan, &stats), "the kernel has timed the responses");
    }
}
