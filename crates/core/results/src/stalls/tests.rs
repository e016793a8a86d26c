//! Looping VUs in virtual time, against targets that are healthy or stall.

#![expect(clippy::cast_precision_loss, reason = "the amounts are small")]

use hyperscale_metrics::{Account, StepIndex, StepStats, vu_micros};
use hyperscale_model::{Outcome, SplitMix};

use super::*;

const FAST: f64 = 0.02;

/// A test with one step. All times are in seconds.
#[derive(Debug, Clone, Copy)]
struct Test {
    vus: u64,
    duration: f64,
    think_time: f64,
    timeout: f64,
    warmup: f64,
    seed: u64,
}

const TEST: Test =
    Test { vus: 10, duration: 40.0, think_time: 0.0, timeout: 30.0, warmup: 0.0, seed: 1 };

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

impl Test {
    /// `latency` is given the start of a request, and a random number below 1.
    fn run(self, latency: impl Fn(f64, f64) -> f64) -> SentLoad {
        let mut random = SplitMix::new(self.seed);
        let mut waits = LongWaits::default();
        let mut step = StepStats::<SparseHistogram>::default();
        for _ in 0..self.vus {
            let mut now = 0.0;
            while now < self.duration {
                let took = latency(now, random.unit()).min(self.timeout);
                let (outcome, end) = if took < self.timeout {
                    (Outcome::Ok, WaitEnd::Answered)
                } else {
                    (Outcome::Timeout, WaitEnd::Unanswered)
                };
                step.outcomes[outcome] += 1;
                step.latency.record_many(seconds(took).into(), 1);
                if took >= 1.0 || end == WaitEnd::Unanswered {
                    let source = WaitSource { step: Some(StepIndex(0)), ..WaitSource::default() };
                    waits.record(source, end, seconds(now), seconds(now + took));
                }
                now += took + self.think_time * (0.5 + random.unit());
            }
        }
        self.account_for(&waits, &Stats { steps: vec![(StepIndex(0), step)], ..Stats::default() })
    }

    fn account_for(self, waits: &LongWaits, stats: &Stats<SparseHistogram>) -> SentLoad {
        let Self { vus, duration, .. } = self;
        let plan = plan_with_load(&format!("{{ vus: {vus}, duration: {duration}s }}"));
        let planned = vu_micros(vus, seconds(duration));
        let mut sent = SentLoad {
            account: Account { planned, done: planned, ..Account::default() },
            segments: plan.workflows[0].load.segments(),
            running: (Duration::ZERO, seconds(duration)),
            ..SentLoad::default()
        };

        let evidence = StallEvidence {
            plan: &plan,
            workflow: WorkflowIndex(0),
            waits,
            stats,
            job_end: seconds(duration),
            test_time: &|time| time,
            warmup_end: seconds(self.warmup),
        };
        evidence.add_stalls_to(&mut sent);
        sent
    }

    fn stalled_share(self, latency: impl Fn(f64, f64) -> f64) -> f64 {
        let account = self.run(latency).account;
        1.0 - account.done as f64 / account.planned as f64
    }
}

fn plan_with_load(load: &str) -> Plan {
    let text = format!(
        "
workflows:
  main:
    load: {load}
    steps:
      - get: http://127.0.0.1/
"
    );
    crate::sample::plan(&text)
}

/// The time for which a freeze holds a request that starts `now`.
fn freeze(from: f64, to: f64, now: f64) -> f64 {
    if (from..to).contains(&now) { to - now } else { 0.0 }
}

#[test]
fn a_hang_until_the_end_is_a_stall_with_any_timeout() {
    for vus in [1, 2, 20] {
        for timeout in [0.3, 2.0, 30.0] {
            let test = Test { vus, timeout, ..TEST };

            let share = test.stalled_share(|now, _| if now < 15.0 { FAST } else { 99.0 });

            assert!((0.61..0.63).contains(&share), "{test:?}: {share}");
        }
    }
}

#[test]
fn a_freeze_is_a_stall_with_its_time_range() {
    for vus in [1, 2, 3, 20] {
        for think_time in [0.0, 1.0] {
            for from in [0.0, 10.0, 30.0] {
                let test = Test { vus, think_time, ..TEST };

                let sent = test.run(|now, _| FAST + freeze(from, from + 10.0, now));

                let [stall] = sent.shortfalls[..] else { panic!("{test:?}, {from}: {sent:?}") };
                assert!(stall.from.abs_diff(seconds(from)) < seconds(1.5), "{stall:?}");
                assert!(stall.to.abs_diff(seconds(from + 10.0)) < seconds(0.2), "{stall:?}");
            }
        }
    }
}

#[test]
fn repeated_freezes_do_not_excuse_each_other() {
    for vus in [2, 3, 20] {
        let test = Test { vus, think_time: 0.1, ..TEST };

        let share = test.stalled_share(|now, _| FAST + freeze(5.0, 8.0, now % 8.0));

        assert!(share > 0.33, "{test:?}: {share}");
    }
}

#[test]
fn a_long_tail_does_not_hide_a_freeze() {
    for vus in [2, 5, 30] {
        let test = Test { vus, think_time: 0.1, ..TEST };

        let share = test.stalled_share(|now, draw| {
            freeze(10.0, 20.0, now) + if draw < 0.02 { 1.5 } else { FAST }
        });

        assert!((0.2..0.3).contains(&share), "{test:?}: {share}");
    }
}

#[test]
fn vus_that_get_stuck_one_by_one_are_a_stall() {
    let share = TEST.stalled_share(|_, draw| if draw < 0.005 { 99.0 } else { FAST });

    assert!(share > 0.5, "{share}");
}

#[test]
fn a_hang_that_traps_a_third_of_the_vus_is_a_stall() {
    let trapped = std::cell::Cell::new(0);

    let share = TEST.stalled_share(|now, _| {
        let is_trapped = now > 20.0 && trapped.replace(trapped.get() + 1) < 3;
        if is_trapped { 99.0 } else { FAST }
    });

    assert!((0.14..0.16).contains(&share), "{share}");
}

#[test]
fn a_freeze_of_a_slow_target_is_found_wherever_the_vus_are() {
    for seed in 0..40 {
        let test = Test { vus: 4, duration: 8.0, think_time: 0.2, seed, ..TEST };

        let share = test.stalled_share(|now, draw| 0.2 + 0.2 * draw + freeze(3.0, 7.0, now));

        assert!(share > 0.4, "{test:?}: {share}");
    }
}

#[test]
fn only_the_part_of_a_stall_after_the_warmup_counts() {
    let test = Test { warmup: 10.0, think_time: 0.5, ..TEST };

    let within = test.run(|now, _| FAST + freeze(1.0, 9.0, now));
    let beyond = test.stalled_share(|now, _| FAST + freeze(1.0, 30.0, now));

    assert_eq!(within.shortfalls, []);
    assert!((0.49..0.51).contains(&beyond), "{beyond}");
}

#[test]
fn a_slow_target_and_long_polling_are_not_stalled() {
    let slow = TEST.run(|_, draw| 2.0 + 3.0 * draw);
    let slowing = TEST.run(|now, _| 0.5 + now / 20.0);
    let polling = TEST.run(|now, draw| if draw < 0.7 { FAST } else { 5.01 - now % 5.0 });

    for sent in [slow, slowing, polling] {
        assert_eq!(sent.shortfalls, []);
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn at_most_one_in_a_hundred_steady_tails_is_taken_for_a_stall() {
    let mut random = SplitMix::new(78);
    let mut mistaken = Vec::new();

    for seed in 0..500 {
        let vus = 2 + random.below(12);
        let duration = 10.0 + random.below(30) as f64;
        let test = Test { vus, duration, think_time: 0.3 * random.unit().powi(2), seed, ..TEST };
        let tail_share = 0.002 + 0.1 * random.unit();
        let tail = 1.0 + 3.0 * random.unit();

        let share = test.stalled_share(|_, draw| if draw < tail_share { tail } else { FAST });
        if share > 0.1 {
            mistaken.push((test, tail_share, tail, share));
        }
    }

    assert!(mistaken.len() <= 5, "{mistaken:?}");
}
