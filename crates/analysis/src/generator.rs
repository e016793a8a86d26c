//! Detects whether the load generator, rather than the target, was the bottleneck.

use std::time::Duration;

use hyperscale_metrics::{Histogram, Side, Stats};
use hyperscale_plan::{LoadKind, Plan, Workflow};
use hyperscale_results::{AccountView, GeneratorView, percent};

use crate::saturation::{GeneratorSaturation, share_of};

/// The generator was the bottleneck if it failed to send more than this share of a load.
const MISSED_LIMIT: f64 = 0.1;

/// What shows the health of the generator.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GeneratorFacts<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) account: &'a [AccountView],
    /// The metrics of the whole job.
    pub(crate) stats: &'a Stats<Histogram>,
    /// The duration of the load.
    pub(crate) duration: Duration,
    /// The utilization of the busiest core, in thousandths.
    pub(crate) busiest_core: u16,
    /// The time for which the generator was at its limit.
    pub(crate) limited: GeneratorSaturation,
}

/// A part of a workflow that did not run as planned because of the generator.
struct MissedLoad {
    /// From 0 to 1.
    fraction: f64,
    description: String,
}

/// The largest fraction of any workflow that the accounts blame on the generator.
#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
fn largest_missed_load(accounts: &[AccountView]) -> Option<MissedLoad> {
    let mut candidates = Vec::new();
    for account in accounts {
        for missing in account.causes.iter().filter(|missing| missing.side == Side::Generator) {
            candidates.push((missing.amount / account.planned, "load is missing", &missing.text));
        }
        for limit in &account.limits {
            let fraction = limit.iterations as f64 / account.iterations as f64;
            candidates.push((fraction, "iterations reached a limit", &limit.text));
        }
    }

    let (fraction, what, why) = candidates.into_iter().max_by(|(a, ..), (b, ..)| a.total_cmp(b))?;
    Some(MissedLoad {
        fraction,
        description: format!("{} of the {what}: {why}", percent(fraction, 1.0)),
    })
}

/// What the test calls the setup of a workflow's VUs, if they may have one.
fn setup_name(workflow: &Workflow) -> Option<&'static str> {
    // A plan does not say whether the users of a locustfile have an `on_start`.
    (workflow.locust().is_none() && !workflow.vu_setup.is_empty()).then_some("each_vu.setup")
}

/// The reason, if the generator was at its limit for long, and that changed the results.
fn saturation_reason(input: &GeneratorFacts<'_>) -> Option<String> {
    let saturation = input.limited;
    if !saturation.is_bottleneck(input.duration)
        || !saturation.affects_results(input.plan, input.stats)
    {
        return None;
    }

    // If no lack of CPU explains the late starts, they may have waited for the setup of new VUs.
    let is_only_late = saturation.late > saturation.busy && saturation.lost() < saturation.late / 2;
    let setup = input
        .plan
        .workflows
        .iter()
        .filter(|workflow| workflow.load.kind() == LoadKind::Arrivals)
        .find_map(setup_name);

    let mut reason = saturation.reason();
    if is_only_late && let Some(setup) = setup {
        reason += &format!("; new VUs first run `{setup}`, so see the latency of its steps");
    }
    Some(reason)
}

/// The health of the generator. It was the bottleneck if it was saturated, or missed much load.
pub(crate) fn generator_health(input: &GeneratorFacts<'_>) -> GeneratorView {
    let GeneratorFacts { limited, duration, stats, .. } = *input;
    let missed = largest_missed_load(input.account);
    let reason = saturation_reason(input).or_else(|| {
        let missed = missed.as_ref()?;
        (missed.fraction > MISSED_LIMIT).then(|| missed.description.clone())
    });

    let latency = stats.latency();

    GeneratorView {
        missed: missed.map(|missed| missed.description),
        unmeasured: limited.unmeasured(),
        limited: reason.is_some(),
        own_delays: (reason.clone().filter(|_| !limited.has_exact_latencies))
            .or_else(|| limited.own_delays(duration, &latency, &stats.lag)),
        reason,
        busy_share: f64::from(input.busiest_core) / 1_000.0,
        delayed_share: (share_of(limited.lost(), duration) * 1e3).round() / 1e3,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyperscale_metrics::{Histogram, Point, Stats, Strain};

    use crate::saturation::GeneratorSaturation;

    /// A window with 25 iterations, of which `late` started late.
    fn window(late: usize) -> Point {
        let mut histogram = Histogram::new();
        (late..25).for_each(|_| histogram.record(Duration::ZERO));
        (0..late).for_each(|_| histogram.record(Duration::from_millis(25)));
        let figures = Stats { lag: histogram.to_sparse(), ..Stats::default() };
        Point { stats: figures, shift: None, vus: 1, busiest_core: 10, strain: Strain::default() }
    }

    #[test]
    fn one_late_start_is_no_bottleneck_and_seconds_of_them_are() {
        let length = Duration::from_millis(250);
        let is_bottleneck = |late: usize, windows: usize, of: u64| {
            let point = window(late);
            let points = std::iter::repeat_n(&point, windows);
            GeneratorSaturation::of(points.map(|point| (length, point)))
                .is_bottleneck(Duration::from_secs(of))
        };

        assert!(!is_bottleneck(25, 1, 1), "250 ms of a short test");
        assert!(!is_bottleneck(1, 40, 10), "one start of each window");
        assert!(is_bottleneck(5, 8, 10), "2 s of 10 s");
        assert!(!is_bottleneck(5, 8, 60), "2 s of a minute");
    }

    const TEST: Duration = Duration::from_secs(10);

    /// A test in which all windows have these values.
    fn strained(busiest_core: u16, late: usize, strain: Strain) -> GeneratorSaturation {
        let strain = Strain { over_ms: 250, ..strain };
        let point = Point { busiest_core, strain, ..window(late) };
        GeneratorSaturation::of(std::iter::repeat_n((Duration::from_millis(250), &point), 40))
    }

    #[test]
    fn a_bottleneck_is_named_by_its_cause() {
        let none = Strain::default();
        let starved = Strain { waiting: 600, runnable: 990, ..none };
        let rows = [
            (
                1_000,
                25,
                Strain { throttled: 880, quota: 100, ..starved },
                "quota of 0.1 CPU throttled",
            ),
            (300, 0, Strain { throttled: 400, quota: 2_000, ..none }, "quota of 2 CPU throttled"),
            (990, 0, Strain { throttled: 20, quota: 900, ..none }, "quota of 0.9 CPU was used up"),
            (50, 25, Strain { browsers: 850, ..starved }, "browsers used up the free CPU for 10"),
            (100, 25, Strain { browsers: 700, ..none }, "started late"),
            (390, 25, starved, "waited for a core"),
            (1_000, 25, Strain { init: 900, ..none }, "init code"),
            (1_000, 0, Strain { quota: 4_000, ..none }, "a CPU core was saturated"),
            (100, 25, none, "started late"),
        ];
        for (busy, late, strain, words) in rows {
            let limited = strained(busy, late, strain);

            assert!(limited.is_bottleneck(TEST), "{words}");
            assert!(limited.reason().contains(words), "{words}: {}", limited.reason());
        }
    }

    #[test]
    fn init_code_that_blocks_a_thread_counts_for_all_of_its_time() {
        let strain = Strain { init: 990, over_ms: 4_000, ..Strain::default() };
        let point = Point { strain, ..window(0) };

        let limited = GeneratorSaturation::of([(Duration::from_millis(250), &point)].into_iter());

        assert!(limited.is_bottleneck(TEST));
    }

    #[test]
    fn smaller_delays_are_not_a_bottleneck_but_are_reported_if_visible() {
        let times = |micros: u64| {
            let mut histogram = Histogram::new();
            (0..2_000).for_each(|_| histogram.record(Duration::from_micros(micros)));
            histogram
        };
        let reported = |strain, latency, lag| {
            let limited = strained(50, 0, strain);
            assert!(!limited.is_bottleneck(TEST), "{strain:?}");
            limited.own_delays(TEST, &times(latency), &times(lag)).unwrap_or_default()
        };
        let waiting = |waiting| Strain { waiting, runnable: waiting + 50, ..Strain::default() };
        let throttled = Strain { throttled: 50, quota: 500, ..Strain::default() };

        assert_eq!(reported(waiting(20), 40_000, 900), "", "0.1 ms of 40 ms");
        assert!(reported(waiting(20), 500, 900).contains("waited for a core"));
        assert_eq!(reported(waiting(500), 10_000_000, 44_000), "", "44 ms of 10 s");
        assert!(reported(waiting(500), 20_000, 900).ends_with("for 50 % of the time"));
        assert_eq!(
            reported(throttled, 40_000, 0),
            "its quota of 0.5 CPU throttled it for 5 % of the time"
        );
        assert_eq!(reported(waiting(0), 40_000, 15_000), "some iterations started late");
    }
}
