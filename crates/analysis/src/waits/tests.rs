//! Looping VUs in virtual time, against targets that are healthy or stall.

mod estimates;
mod simulation;

use self::simulation::{Test, seconds};
use crate::verdict::load::SentLoad;

const FAST: f64 = 0.02;

const TEST: Test = Test {
    vus: 10,
    cores: 1,
    steps: 1,
    duration: 40.0,
    think_time: 0.0,
    timeout: 30.0,
    warmup: 0.0,
    thresholds: "",
    seed: 1,
};

impl Test {
    /// `latency` is given the start of a request, and a random number below 1.
    fn sent(self, latency: impl Fn(f64, f64) -> f64) -> SentLoad {
        self.run(|request| latency(request.start, request.draw)).sent
    }

    fn stalled_share(self, latency: impl Fn(f64, f64) -> f64) -> f64 {
        self.run(|request| latency(request.start, request.draw)).stalled_share()
    }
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

                let sent = test.sent(|now, _| FAST + freeze(from, from + 10.0, now));

                let [stall] = sent.shortfalls[..] else { panic!("{test:?}, {from}: {sent:?}") };
                assert!(stall.from.abs_diff(seconds(from)) < seconds(1.5), "{stall:?}");
                assert!(stall.to.abs_diff(seconds(from + 10.0)) < seconds(0.2), "{stall:?}");
            }
        }
    }
}

#[test]
fn a_freeze_is_a_stall_even_if_each_vu_has_its_own_core() {
    for vus in [3, 4, 20] {
        let test = Test { vus, cores: vus, think_time: 0.1, ..TEST };

        let share = test.stalled_share(|now, _| FAST + freeze(10.0, 20.0, now));

        assert!((0.24..0.26).contains(&share), "{test:?}: {share}");
    }
}

#[test]
fn a_freeze_of_two_vus_is_a_stall_even_among_few_requests() {
    for cores in [1, 2] {
        let test = Test { vus: 2, cores, duration: 8.0, think_time: 0.4, ..TEST };

        let share = test.stalled_share(|now, _| FAST + freeze(1.0, 4.5, now));

        assert!(share > 0.3, "{test:?}: {share}");
    }
}

#[test]
fn a_queue_that_moves_is_no_stall() {
    let next_free = std::cell::Cell::new(0.0_f64);

    // From 20 s on, the target answers only five requests per second.
    let sent = Test { vus: 25, ..TEST }.sent(|now, _| {
        next_free.set(if now < 20.0 { now + FAST } else { next_free.get().max(now) + 0.2 });
        next_free.get() - now
    });

    assert_eq!(sent.shortfalls, []);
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

    let within = test.sent(|now, _| FAST + freeze(1.0, 9.0, now));
    let beyond = test.stalled_share(|now, _| FAST + freeze(1.0, 30.0, now));

    assert_eq!(within.shortfalls, []);
    assert!((0.49..0.51).contains(&beyond), "{beyond}");
}

#[test]
fn a_slow_target_and_long_polling_are_not_stalled() {
    let slow = TEST.sent(|_, draw| 2.0 + 3.0 * draw);
    let slowing = TEST.sent(|now, _| 0.5 + now / 20.0);
    let polling = TEST.sent(|now, draw| if draw < 0.7 { FAST } else { 5.01 - now % 5.0 });

    for sent in [slow, slowing, polling] {
        assert_eq!(sent.shortfalls, []);
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn at_most_one_in_a_hundred_steady_tails_is_taken_for_a_stall() {
    let mut random = hyperscale_model::SplitMix::new(78);
    let mut mistaken = Vec::new();

    for seed in 0..500 {
        let vus = 2 + usize::try_from(random.below(12)).unwrap();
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
