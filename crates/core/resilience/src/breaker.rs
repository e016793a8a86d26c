//! Circuit breaker: after repeated failures, calls are blocked for a while and then tested once.
//!
//! Each call carries the epoch of the breaker, which changes with its state. A late response to a
//! call from before the breaker opened therefore neither closes it nor counts as the response to
//! the test.
//!
//! ```text
//! Closed ── 3 errors in 30 s ──► Open ── 10 s, one call ──► Probing ── success ──► Closed
//!                                 ▲                            │
//!                                 └────────── failure ─────────┘
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hyperscale_model::Time;

/// Settings of a breaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BreakerConfig {
    /// Number of errors that open the breaker; at least 1.
    pub errors: usize,
    /// Time window in which errors are counted.
    pub within: Duration,
    /// Time for which the breaker stays open, and the timeout of a probe. A longer one leaves a
    /// recovered target idle; a shorter one sends more calls to a failing target.
    pub cooldown: Duration,
}

impl BreakerConfig {
    /// Opens for 10 s after 3 errors within 30 s.
    pub const DEFAULT: Self =
        Self { errors: 3, within: Duration::from_secs(30), cooldown: Duration::from_secs(10) };
}

/// Token of a permitted call. Pass it back with the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Call {
    epoch: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    /// Calls pass. `errors` holds the times of recent errors.
    Closed { errors: VecDeque<Time> },
    /// Nothing passes before `probe_at`.
    Open { probe_at: Time },
    /// A probe is in flight. Without a response, another one is allowed at `next_probe`.
    Probing { next_probe: Time },
}

/// The circuit breaker of one target.
#[derive(Debug, Clone)]
pub struct Breaker {
    config: BreakerConfig,
    state: State,
    /// Number of state changes so far.
    epoch: u64,
}

impl Breaker {
    /// Creates a closed breaker.
    #[must_use]
    pub const fn new(config: BreakerConfig) -> Self {
        Self { config, state: State::Closed { errors: VecDeque::new() }, epoch: 0 }
    }

    /// Requests permission for a call.
    ///
    /// # Errors
    ///
    /// While calls are blocked, returns the time at which the next one is allowed.
    pub fn try_call(&mut self, now: Time) -> Result<Call, Time> {
        match self.state {
            State::Closed { .. } => {}
            State::Open { probe_at: next } | State::Probing { next_probe: next } if now < next => {
                return Err(next);
            }
            State::Open { .. } | State::Probing { .. } => {
                self.enter(State::Probing { next_probe: now + self.config.cooldown });
            }
        }
        Ok(Call { epoch: self.epoch })
    }

    /// Records a success, which closes the breaker if the call was its current probe.
    pub fn on_success(&mut self, call: Call) {
        if call.epoch == self.epoch && !self.is_closed() {
            self.enter(State::Closed { errors: VecDeque::new() });
        }
    }

    /// Records a failure. Calls from before the last change of state are ignored.
    pub fn on_failure(&mut self, now: Time, call: Call) {
        if call.epoch != self.epoch {
            return;
        }

        let open = State::Open { probe_at: now + self.config.cooldown };
        match &mut self.state {
            State::Closed { errors } => {
                let within = self.config.within;
                errors.retain(|&error| now < error + within);
                errors.push_back(now);
                if errors.len() >= self.config.errors {
                    self.enter(open);
                }
            }
            State::Probing { .. } => self.enter(open),
            State::Open { .. } => {} // No call has its epoch.
        }
    }

    /// Whether calls pass freely. This is false even when a probe is due.
    #[must_use]
    pub const fn is_closed(&self) -> bool {
        matches!(self.state, State::Closed { .. })
    }

    /// Whether calls are blocked: the breaker is open and no probe is due, or a probe is in flight.
    #[must_use]
    pub fn is_blocked(&self, now: Time) -> bool {
        match self.state {
            State::Closed { .. } => false,
            State::Open { probe_at: next } | State::Probing { next_probe: next } => now < next,
        }
    }

    fn enter(&mut self, state: State) {
        self.state = state;
        self.epoch += 1;
    }
}

/// Independent circuit breakers by target.
#[derive(Debug, Clone)]
pub struct Breakers<K> {
    config: BreakerConfig,
    /// One per target that was called and not forgotten, so the caller bounds the size.
    breakers: BTreeMap<K, Breaker>,
}

impl<K: Ord + Clone> Breakers<K> {
    /// Creates an empty set, in which all targets count as closed.
    #[must_use]
    pub const fn new(config: BreakerConfig) -> Self {
        Self { config, breakers: BTreeMap::new() }
    }

    /// [`Breaker::try_call`] for one target.
    ///
    /// # Errors
    ///
    /// While calls are blocked, returns the time at which the next one is allowed.
    pub fn try_call(&mut self, now: Time, target: &K) -> Result<Call, Time> {
        let new = || Breaker::new(self.config);
        self.breakers.entry(target.clone()).or_insert_with(new).try_call(now)
    }

    /// [`Breaker::on_success`] for one target; ignored if the target was forgotten.
    pub fn on_success(&mut self, target: &K, call: Call) {
        if let Some(breaker) = self.breakers.get_mut(target) {
            breaker.on_success(call);
        }
    }

    /// [`Breaker::on_failure`] for one target; ignored if the target was forgotten.
    pub fn on_failure(&mut self, now: Time, target: &K, call: Call) {
        if let Some(breaker) = self.breakers.get_mut(target) {
            breaker.on_failure(now, call);
        }
    }

    /// Whether calls to the target pass freely.
    #[must_use]
    pub fn is_closed(&self, target: &K) -> bool {
        self.breakers.get(target).is_none_or(Breaker::is_closed)
    }

    /// [`Breaker::is_blocked`] for one target.
    #[must_use]
    pub fn is_blocked(&self, now: Time, target: &K) -> bool {
        self.breakers.get(target).is_some_and(|breaker| breaker.is_blocked(now))
    }

    /// Records the result of a call that was made without [`Breakers::try_call`].
    pub fn observe(&mut self, now: Time, target: &K, is_success: bool) {
        if is_success && self.is_closed(target) {
            return;
        }

        let Ok(call) = self.try_call(now, target) else { return };
        if is_success {
            self.on_success(target, call);
        } else {
            self.on_failure(now, target, call);
        }
    }

    /// Drops the breaker of a target that is gone.
    pub fn forget(&mut self, target: &K) {
        self.breakers.remove(target);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn breaker() -> Breaker {
        Breaker::new(BreakerConfig::DEFAULT)
    }

    #[track_caller]
    fn fail(breaker: &mut Breaker, at: Time) {
        let call = breaker.try_call(at).unwrap();
        breaker.on_failure(at, call);
    }

    #[track_caller]
    fn opened_at(at: Time) -> Breaker {
        let mut breaker = breaker();
        (0..3).for_each(|_| fail(&mut breaker, at));
        breaker
    }

    #[test]
    fn mem_10_three_errors_in_30_s_open_it() {
        let mut breaker = breaker();

        fail(&mut breaker, Time::from_secs(0));
        fail(&mut breaker, Time::from_secs(15));
        assert!(breaker.is_closed());
        fail(&mut breaker, Time::from_secs(29));

        assert!(!breaker.is_closed());
        assert_eq!(breaker.try_call(Time::from_secs(30)), Err(Time::from_secs(39)));
    }

    #[test]
    fn mem_10_errors_far_apart_leave_it_closed() {
        let mut breaker = breaker();

        for n in 0..10 {
            fail(&mut breaker, Time::from_secs(n * 16));
        }

        assert!(breaker.is_closed(), "no three errors lie within 30 s");
    }

    #[test]
    fn mem_10_successes_between_do_not_hide_errors() {
        let mut breaker = breaker();

        for n in 0..3 {
            let call = breaker.try_call(Time::from_secs(n)).unwrap();
            breaker.on_success(call);
            fail(&mut breaker, Time::from_secs(n));
        }

        assert!(!breaker.is_closed());
    }

    #[test]
    fn mem_10_one_probe_closes_or_opens_it_again() {
        let mut breaker = opened_at(Time::ZERO);

        let probe = breaker.try_call(Time::from_secs(10)).unwrap();
        assert!(breaker.try_call(Time::from_secs(11)).is_err(), "one probe at a time");
        breaker.on_failure(Time::from_secs(12), probe);
        assert_eq!(breaker.try_call(Time::from_secs(13)), Err(Time::from_secs(22)));

        let probe = breaker.try_call(Time::from_secs(22)).unwrap();
        breaker.on_success(probe);
        assert!(breaker.is_closed());
        fail(&mut breaker, Time::from_secs(22));
        assert!(breaker.is_closed(), "errors from before do not count any more");
    }

    #[test]
    fn mem_10_a_probe_without_a_response_is_replaced() {
        let mut breaker = opened_at(Time::ZERO);
        let lost = breaker.try_call(Time::from_secs(10)).unwrap();

        assert!(breaker.try_call(Time::from_secs(19)).is_err());
        let second = breaker.try_call(Time::from_secs(20)).unwrap();

        breaker.on_failure(Time::from_secs(21), lost);
        breaker.on_success(second);
        assert!(breaker.is_closed(), "only the newest probe's answer counts");
    }

    #[test]
    fn mem_08_a_success_from_before_the_failure_closes_nothing() {
        let mut breaker = breaker();
        let early = breaker.try_call(Time::ZERO).unwrap();
        (0..3).for_each(|_| fail(&mut breaker, Time::from_secs(1)));

        breaker.on_success(early);
        assert!(!breaker.is_closed());
        let _probe = breaker.try_call(Time::from_secs(11)).unwrap();
        breaker.on_success(early);
        breaker.on_failure(Time::from_secs(12), early);
        assert_eq!(breaker.try_call(Time::from_secs(12)), Err(Time::from_secs(21)));
    }

    #[test]
    fn mem_10_targets_share_nothing_and_are_forgotten() {
        let mut breakers = Breakers::new(BreakerConfig::DEFAULT);
        for _ in 0..3 {
            let call = breakers.try_call(Time::ZERO, &"a").unwrap();
            breakers.on_failure(Time::ZERO, &"a", call);
        }

        assert!(!breakers.is_closed(&"a"));
        assert!(breakers.is_closed(&"b"));
        breakers.forget(&"a");
        assert!(breakers.try_call(Time::ZERO, &"a").is_ok());
        breakers.forget(&"a");
        assert!(breakers.breakers.is_empty());
    }

    proptest! {
        #[test]
        fn mem_10_an_open_breaker_lets_one_call_pass_in_10_s(
            gaps_ms in proptest::collection::vec(0u64..4_000, 1..200),
            answers in proptest::collection::vec(0u8..3, 200),
        ) {
            let mut breaker = opened_at(Time::ZERO);
            let (mut now_ms, mut last_ms) = (0, 0);
            for (gap, answer) in gaps_ms.into_iter().zip(answers) {
                now_ms += gap;
                let now = Time::from_millis(now_ms);
                if let Ok(call) = breaker.try_call(now) {
                    prop_assert!(now_ms - last_ms >= 10_000, "probes {} ms apart", now_ms - last_ms);
                    last_ms = now_ms;
                    // The probe fails, or gets no response.
                    if answer == 0 {
                        breaker.on_failure(now, call);
                    }
                }
            }
        }
    }

    #[test]
    fn mem_10_observed_results_also_open_and_close_the_breaker() {
        let mut breakers = Breakers::new(BreakerConfig::DEFAULT);
        (0..3).for_each(|second| breakers.observe(Time::from_secs(second), &1, false));

        assert!(
            breakers.is_blocked(Time::from_secs(3), &1)
                && !breakers.is_blocked(Time::from_secs(3), &2)
        );
        assert!(!breakers.is_blocked(Time::from_secs(12), &1), "one try is due");
        breakers.observe(Time::from_secs(12), &1, false);
        assert!(breakers.is_blocked(Time::from_secs(13), &1), "it failed");
        breakers.observe(Time::from_secs(22), &1, true);
        assert!(breakers.is_closed(&1) && !breakers.is_blocked(Time::from_secs(22), &1));
    }
}
