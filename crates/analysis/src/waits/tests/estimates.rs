//! Thresholds pass only if users who keep arriving would see them pass.

use hyperscale_model::SplitMix;

use super::simulation::{Request, Response, Test};
use super::{FAST, TEST, freeze};

const P95: Test = Test { thresholds: "latency.p95 < 500ms", duration: 12.0, vus: 4, ..TEST };
const ERRORS: Test = Test { thresholds: "failed < 1%", ..P95 };

fn doubt<R: Into<Response>>(test: Test, target: impl Fn(Request) -> R) -> String {
    let ended = test.run(target);
    ended.thresholds[0].doubt.as_ref().map_or_else(String::new, ToString::to_string)
}

#[test]
fn a_dead_backend_counts_by_its_share_of_the_users() {
    let text = doubt(ERRORS, |Request { vu, start, .. }| {
        let is_error = vu % 2 == 1 && start >= 2.0;
        Response { seconds: if is_error { 6.0 } else { FAST }, is_error }
    });

    assert!(text.starts_with("users would have seen about 41.5 %, not 0.3 %"), "{text}");
}

#[test]
fn short_freezes_add_up_however_long_the_test_is() {
    for duration in [12.0, 3_600.0] {
        let test = Test { duration, think_time: 0.05, thresholds: "latency.p95 < 200ms", ..P95 };

        let text = doubt(test, |request| FAST + freeze(2.0, 2.8, request.start % 2.8));

        assert!(text.contains("of their requests exceed 200 ms"), "{test:?}: {text}");
    }
}

#[test]
fn a_hang_of_9_percent_breaks_a_p95_but_neither_a_median_nor_an_error_rate() {
    let thresholds = "latency.p95 < 500ms, latency.med < 500ms, failed < 1%";
    let test = Test { duration: 30.0, thresholds, ..P95 };

    let ended = test.run(|request| FAST + freeze(12.0, 14.7, request.start));

    let has_doubt: Vec<_> = ended.thresholds.iter().map(|found| found.doubt.is_some()).collect();
    assert_eq!(has_doubt, [true, false, false]);
}

#[test]
fn a_slow_period_raises_the_mean() {
    let test = Test { thresholds: "latency.avg < 200ms", ..P95 };

    let text = doubt(test, |request| if request.start < 6.0 { FAST } else { 0.9 });

    assert!(text.starts_with("users would have seen about 398 ms, not 40.1 ms"), "{text}");
}

#[test]
fn a_slow_target_that_refuses_some_requests_at_once_does_not_pass() {
    let ended = ERRORS.run(|Request { start, draw, .. }| {
        let is_error = start >= 6.0 && draw < 0.2;
        let seconds = if start < 6.0 || is_error { 0.002 } else { 0.4 };
        Response { seconds, is_error }
    });

    assert!(ended.thresholds[0].result.passes && !ended.has_passed());
}

#[test]
fn a_freeze_counts_for_a_step_in_which_no_vu_was_stuck() {
    let test =
        Test { steps: 2, duration: 60.0, thresholds: "'latency.p95{step=main/s0} < 500ms'", ..P95 };

    let text = doubt(
        test,
        |Request { step, start, .. }| {
            if step == 0 { 0.001 } else { 0.1 + freeze(20.0, 25.0, start) }
        },
    );

    assert!(text.starts_with("users would have seen"), "{text}");
}

#[test]
fn a_slow_step_that_a_threshold_allows_leaves_the_others_passing() {
    let slow_report = |Request { step, start, .. }| {
        if step == 1 { FAST + freeze(4.0, 8.0, start) } else { FAST }
    };
    let thresholds = "latency.p95 < 500ms, 'latency.max{step=main/s1} < 10s'";

    let allowed = Test { steps: 2, thresholds, ..P95 }.run(slow_report);
    let not_allowed = Test { steps: 2, ..P95 }.run(slow_report);

    assert!(allowed.has_passed() && allowed.sent.shortfalls.is_empty());
    assert!(!not_allowed.has_passed());
}

/// A target with a long tail, and perhaps with trouble.
#[derive(Debug, Clone, Copy)]
struct Target {
    base: f64,
    tail_share: f64,
    tail: f64,
    trouble: Option<Trouble>,
}

#[derive(Debug, Clone, Copy)]
struct Trouble {
    from: f64,
    length: f64,
    period: f64,
    /// The number of VUs that it affects.
    vus: usize,
    /// The delay of each request; `None` for a freeze.
    delay: Option<f64>,
    is_error: bool,
}

impl Target {
    fn respond(self, Request { vu, start, draw, .. }: Request) -> Response {
        // The lower digits of the draw vary the time.
        let usual = if draw < self.tail_share { self.tail } else { self.base };
        let seconds = usual * (0.9 + 0.2 * (draw * 1e4).fract());

        let Some(trouble) = self.trouble else { return seconds.into() };
        let phase = (start - trouble.from) % trouble.period;
        if vu >= trouble.vus || !(0.0..trouble.length).contains(&phase) {
            return seconds.into();
        }
        let delay = trouble.delay.unwrap_or(trouble.length - phase);
        Response { seconds: seconds + delay, is_error: trouble.is_error }
    }

    /// The shares of slow and of failed requests that users see if they arrive at a fixed rate.
    fn probe(self, test: Test) -> (f64, f64) {
        const ARRIVALS: u32 = 400;
        let random = &mut SplitMix::new(1);

        let mut responses = Vec::new();
        for vu in 0..test.vus {
            for number in 0..ARRIVALS {
                let start = test.duration * f64::from(number) / f64::from(ARRIVALS);
                responses.push(self.respond(Request { vu, step: 0, start, draw: random.unit() }));
            }
        }

        let slow = responses.iter().filter(|response| response.seconds > 0.5).count();
        let failed = responses.iter().filter(|response| response.is_error).count();
        (slow as f64 / responses.len() as f64, failed as f64 / responses.len() as f64)
    }
}

/// A number whose logarithm is uniform.
fn between(random: &mut SplitMix, low: f64, high: f64) -> f64 {
    low * (high / low).powf(random.unit())
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small and positive")]
fn generate(seed: u64) -> (Test, Target) {
    let random = &mut SplitMix::new(seed).fork();
    let test = Test {
        vus: between(random, 2.0, 21.0) as usize,
        steps: between(random, 1.0, 4.0) as u16,
        duration: between(random, 10.0, 40.0).round(),
        think_time: if random.unit() < 0.3 { 0.0 } else { between(random, 0.02, 1.0) },
        thresholds: "latency.p95 < 500ms, failed < 1%",
        seed,
        ..TEST
    };

    // Each VU has its own core if a small test runs on a large machine.
    let test = Test { cores: [1, 2, test.vus][usize::try_from(seed % 3).unwrap()], ..test };

    let length = between(random, 0.6, test.duration);
    let affected = if random.unit() < 0.5 { 1.0 } else { between(random, 0.2, 1.0) };
    let trouble = Trouble {
        from: random.unit() * test.duration / 2.0,
        length,
        period: length * between(random, 1.2, 10.0),
        // One wait of one VU is the same as a long tail.
        vus: ((test.vus as f64 * affected).round() as usize).max(2),
        delay: (random.unit() < 0.6).then(|| between(random, 0.1, 8.0)),
        is_error: random.unit() < 0.3,
    };
    let is_healthy = seed.is_multiple_of(2);
    let has_tail = random.unit() < if is_healthy { 0.7 } else { 0.2 };
    let target = Target {
        base: between(random, 0.01, 0.15),
        tail_share: if has_tail { between(random, 0.001, 0.015) } else { 0.0 },
        tail: between(random, 0.6, 5.0),
        trouble: (!is_healthy).then_some(trouble),
    };
    (test, target)
}

#[test]
fn generated_tests_pass_only_if_a_probe_at_a_fixed_rate_would() {
    let cases = if cfg!(feature = "slow-tests") { 2_000 } else { 200 };
    let mut wrong_passes = Vec::new();
    let mut needless_doubts = Vec::new();

    for seed in 0..cases {
        let (test, target) = generate(seed);
        let ended = test.run(|request| target.respond(request));
        let (slow, failed) = target.probe(test);

        let has_failed = ended.thresholds.iter().any(|threshold| !threshold.result.passes);
        if ended.has_passed() && (slow > 0.15 || failed > 0.05) {
            // The waits of two VUs in a short test can coincide by chance, so a few such cases pass.
            assert_eq!(target.trouble.map(|trouble| trouble.vus), Some(2), "{test:?} {target:?}");
            wrong_passes.push(format!("{test:.2?} {target:.3?} {slow:.2} {failed:.2}"));
        } else if target.trouble.is_none() && !has_failed && !ended.has_passed() {
            needless_doubts
                .push(format!("{test:.2?} {target:.3?} {:?}", ended.thresholds[0].doubt));
        }
    }

    let report = format!("wrong passes: {wrong_passes:#?}\nneedless doubts: {needless_doubts:#?}");
    assert!(wrong_passes.len() as u64 <= cases / 500, "{report}");
    // Half of the targets are healthy, and most of those have a tail.
    assert!(needless_doubts.len() as u64 <= (cases / 2).div_ceil(80), "{report}");
}
