//! Runs with two builds, on a machine whose speed changes.

use std::time::Duration;

use hyperscale_metrics::{
    DatacenterMetrics, FlowMetric, Histogram, MetricKind, OldBuildStats, Recorder, Sample,
    SeriesKey, SparseHistogram, Stats, StepIndex, Tags, Unit,
};
use hyperscale_model::{Outcome, SplitMix, Verdict};
use hyperscale_plan::{ComparisonTerms, Secrets};
use hyperscale_results::{Comparison, JobResult, MetricSummary, SeriesPoint, steps_of, totals_of};

use self::Noise::{Jitter, Waits};
use crate::compare::compare_builds;
use crate::sample;

/// How a build responds to the second of two steps.
#[derive(Clone, Copy)]
struct Pay {
    slowdown: f64,
    /// The fraction of the requests that have the slowdown.
    slowed: f64,
    outcome: Outcome,
    status: u16,
    /// The seconds that an iteration spends outside of its requests.
    waiting: f64,
}

const USUAL: Pay =
    Pay { slowdown: 1.0, slowed: 1.0, outcome: Outcome::Ok, status: 200, waiting: 0.0 };
const REFUSING: Pay = Pay { slowdown: 0.1, outcome: Outcome::Http5xx, status: 503, ..USUAL };

/// What delays single requests, and so does not cancel between the builds.
#[derive(Clone, Copy)]
enum Noise {
    /// Each latency varies by up to this logarithm.
    Jitter(f64),
    /// Half of the requests wait for a CPU, for up to this multiple of their work.
    Waits(f64),
}

impl Noise {
    fn factor(self, random: &mut SplitMix) -> f64 {
        let draw = 2.0 * random.unit() - 1.0;
        match self {
            Jitter(logarithm) => (logarithm * draw).exp(),
            Waits(multiple) => 1.0 + multiple * draw.max(0.0),
        }
    }
}

/// One second of 20 iterations.
fn second(pay: Pay, machine: f64, noise: Noise, random: &mut SplitMix) -> Stats<SparseHistogram> {
    let mut recorder = Recorder::new(2, 0);
    let metric = FlowMetric::IterationDuration.name().to_owned();
    let key = SeriesKey { metric, tags: Tags::default(), unit: Unit::SECONDS };
    let durations = recorder.series(key, MetricKind::Distribution);

    for iteration in 0..20 {
        let mut duration = pay.waiting;
        for (step, Pay { slowdown, slowed, outcome, status, .. }) in [(0, USUAL), (1, pay)] {
            let slowdown = if f64::from(iteration) < 20.0 * slowed { slowdown } else { 1.0 };
            let latency = Duration::from_secs_f64(0.02 * slowdown * machine * noise.factor(random));
            let sample = Sample {
                outcome,
                status: Some(status),
                latency,
                service_time: latency,
                first_byte: None,
                connect: None,
                tls: None,
                bytes_in: 100,
                bytes_out: 100,
            };
            recorder.request(StepIndex(step), &sample);
            duration += latency.as_secs_f64();
        }
        recorder.record(durations, Duration::ZERO, duration);
        recorder.iteration(false);
    }
    recorder.take()
}

/// A run of 40 s with a tolerance of 5%. The machine is up to three times slower in each second.
fn run(builds: [Pay; 2], noise: Noise, seed: u64, accepted: &[&str]) -> JobResult {
    run_with_delays(builds, noise, seed, accepted, |_| [1.0; 2])
}

/// `delays` gives the factors by which each build is slower still, by the number of the second.
fn run_with_delays(
    [old, new]: [Pay; 2],
    noise: Noise,
    seed: u64,
    accepted: &[&str],
    delays: impl Fn(u64) -> [f64; 2],
) -> JobResult {
    let mut result = sample::result();
    let accepted = accepted.iter().map(|kind| (*kind).to_owned()).collect();
    let terms = ComparisonTerms { tolerance: Some("5%".to_owned()), accepted, servers: Vec::new() };
    let old_build = (result.plan.clone(), Secrets::default());
    result.plan.pair_with(&mut Secrets::default(), old_build, terms).unwrap();

    let mut random = SplitMix::new(seed);
    let mut totals = Stats::<Histogram>::default();
    let blank = result.series[0].without_stats();
    result.series.clear();
    for number in 0..40 {
        let machine = 1.0 + 2.0 * random.unit();
        let [old_delay, new_delay] = delays(number);
        let mut stats = second(new, machine * new_delay, noise, &mut random);
        let old = second(old, machine * old_delay, noise, &mut random);
        stats.old_build = Some(Box::new(OldBuildStats { stats: old, abort: None }));
        totals.merge(&stats);
        result.series.push(SeriesPoint { at_ms: number * 1_000, stats, ..blank.clone() });
    }

    let summary = &mut result.summary;
    (summary.verdict, summary.partial, summary.duration_ms) = (Verdict::Passed, false, 40_000);
    summary.totals = totals_of(&result.plan, &totals);
    summary.steps = steps_of(&result.plan, &totals, |_| Duration::from_secs(40));
    summary.checks.clear();
    let scope = DatacenterMetrics { datacenter: "", stats: &totals, vus: 0 };
    summary.metrics = MetricSummary::all(&result.plan, scope, Duration::from_secs(40));

    let by_due = result.series.clone();
    compare_builds(&mut result, &by_due);
    result
}

fn comparison(result: &JobResult) -> &Comparison {
    result.summary.comparison.as_ref().unwrap()
}

#[test]
fn noise_that_hits_both_builds_hides_no_regression_and_causes_none() {
    for seed in 0..10 {
        let equal = run([USUAL, USUAL], Jitter(0.2), seed, &[]);
        let slower = run([USUAL, Pay { slowdown: 1.1, ..USUAL }], Jitter(0.2), seed, &[]);

        assert_eq!(
            equal.summary.verdict,
            Verdict::Passed,
            "{}",
            hyperscale_wording::comparison_text(comparison(&equal))
        );
        assert_eq!(
            slower.summary.verdict,
            Verdict::Failed,
            "{}",
            hyperscale_wording::comparison_text(comparison(&slower))
        );
    }
}

/// The verdicts of 20 runs in which requests wait for a CPU.
fn verdicts_on_a_busy_machine(new: Pay) -> Vec<Verdict> {
    (0..20).map(|seed| run([USUAL, new], Waits(3.0), seed, &[]).summary.verdict).collect()
}

#[test]
fn the_fastest_requests_decide_when_the_others_wait_for_a_cpu() {
    let equal = verdicts_on_a_busy_machine(USUAL);
    let slower = verdicts_on_a_busy_machine(Pay { slowdown: 1.08, ..USUAL });

    let passes = equal.iter().filter(|verdict| **verdict == Verdict::Passed).count();
    assert!(passes >= 18 && !equal.contains(&Verdict::Failed), "{equal:?}");
    assert_eq!(slower, [Verdict::Failed; 20]);
}

#[test]
fn a_slowdown_that_spares_the_fastest_requests_does_not_pass() {
    let verdicts = verdicts_on_a_busy_machine(Pay { slowdown: 1.3, slowed: 0.5, ..USUAL });

    assert!(!verdicts.contains(&Verdict::Passed), "{verdicts:?}");
}

#[test]
fn the_fastest_requests_let_no_step_pass_whose_typical_latency_is_unknown() {
    for seed in 0..10 {
        let result = run([USUAL, USUAL], Waits(1_000_000.0), seed, &[]);

        assert_eq!(result.summary.verdict, Verdict::Inconclusive, "{seed}");
    }
}

#[test]
fn equal_builds_that_both_fall_behind_are_neither_worse_nor_better() {
    for queues in [[20.0, 60.0], [60.0, 20.0]] {
        let delays = |second| if second < 12 { [1.0; 2] } else { queues };

        let result = run_with_delays([USUAL, USUAL], Jitter(0.2), 1, &[], delays);

        let headline = &comparison(&result).headline;
        assert_eq!(result.summary.verdict, Verdict::Inconclusive, "{headline}");
        assert!(headline.contains("the old build probably could not keep up"), "{headline}");
    }
}

#[test]
fn a_delay_of_both_builds_or_a_queue_of_the_new_one_hides_no_regression() {
    for (new, later) in [(Pay { slowdown: 1.2, ..USUAL }, [20.0; 2]), (USUAL, [1.0, 20.0])] {
        let delays = |second| if second < 12 { [1.0; 2] } else { later };

        let result = run_with_delays([USUAL, new], Jitter(0.2), 1, &[], delays);

        assert_eq!(result.summary.verdict, Verdict::Failed, "{}", comparison(&result).headline);
    }
}

#[test]
fn builds_that_wait_in_the_same_queue_are_not_called_equal() {
    let delays = |second| if second < 12 { [1.0; 2] } else { [20.0; 2] };

    let result = run_with_delays([USUAL, USUAL], Jitter(0.2), 1, &[], delays);

    let headline = &comparison(&result).headline;
    assert!(headline.starts_with("INCONCLUSIVE: both builds probably waited"), "{headline}");
}

#[test]
fn iterations_are_paired_like_their_steps() {
    for seed in 0..10 {
        let result = run([USUAL, Pay { waiting: 0.008, ..USUAL }], Jitter(0.2), seed, &[]);

        let headline = &comparison(&result).headline;

        assert!(headline.starts_with("WORSE: typical duration of iterations rose"), "{headline}");
    }
}

#[test]
fn the_headline_names_the_typical_latency_that_has_decided() {
    for seed in 0..10 {
        let result = run([USUAL, Pay { slowdown: 3.0, ..USUAL }], Jitter(0.5), seed, &[]);

        let headline = &comparison(&result).headline;

        assert!(headline.starts_with("WORSE: typical latency of browse/pay rose"), "{headline}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn the_interval_contains_the_true_change_nine_times_in_ten() {
    let contains_truth = |seed: &u64| {
        let result = run([USUAL, Pay { slowdown: 1.2, ..USUAL }], Jitter(0.5), *seed, &[]);
        let mut changes = comparison(&result).changes.iter();
        let change = changes.find(|change| change.name == "typical latency of browse/pay").unwrap();
        change.interval.is_some_and(|interval| (interval.low..interval.high).contains(&0.2))
    };

    let hits = (0..60).filter(contains_truth).count();

    assert!((48..60).contains(&hits), "{hits} of 60");
}

#[test]
fn an_interval_that_contains_the_tolerance_asks_for_a_longer_run() {
    let result = run([USUAL, USUAL], Jitter(2.5), 1, &[]);

    let reason = result.summary.inconclusive.as_deref().unwrap();
    assert_eq!(result.summary.verdict, Verdict::Inconclusive);
    assert!(reason.contains("the tolerance of 5 %; a run of about "), "{reason}");
}

#[test]
fn errors_fail_the_new_build_but_make_the_old_one_incomparable() {
    let new_refuses = run([USUAL, REFUSING], Jitter(0.2), 1, &[]);
    let old_refuses = run([REFUSING, USUAL], Jitter(0.2), 1, &[]);
    let accepted = run([REFUSING, USUAL], Jitter(0.2), 1, &["steps"]);

    assert!(comparison(&new_refuses).headline.starts_with("WORSE: error rate"));
    let headline = &comparison(&old_refuses).headline;
    assert!(headline.starts_with("NOT COMPARABLE: the responses of"), "{headline}");
    let verdicts = [new_refuses, old_refuses, accepted].map(|result| result.summary.verdict);
    assert_eq!(verdicts, [Verdict::Failed, Verdict::Inconclusive, Verdict::Passed]);
}

#[test]
fn an_old_build_that_is_down_is_no_difference_to_accept() {
    let down = Pay { outcome: Outcome::Connect, ..REFUSING };

    let result = run([down, USUAL], Jitter(0.2), 1, &["steps"]);

    let reason = result.summary.inconclusive.as_deref().unwrap();
    assert!(
        reason.contains("the old build was down: the connection failed for 50.0 %"),
        "{reason}"
    );
}
