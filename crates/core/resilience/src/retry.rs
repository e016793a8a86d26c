//! Decides whether and when to retry.
//!
//! Permanent errors are not retried, and the number of retries is limited by a budget, because
//! unlimited retries prolong an outage.

use std::time::Duration;

use crate::Backoff;

/// Classification of an error for retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// A retry may succeed: a timeout, a lost link, or a pending election.
    Transient,
    /// The server is reachable, but asks the client to wait.
    Busy {
        /// Minimum delay before the retry.
        retry_after: Duration,
    },
    /// A retry would fail too: the request is invalid, forbidden, or superseded.
    Permanent,
}

/// The next step after an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryDecision {
    /// Retry after this delay.
    After(Duration),
    /// Do not retry.
    GiveUp(GiveUp),
}

/// Reason for not retrying.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GiveUp {
    /// The error is permanent.
    CannotSucceed,
    /// All retries are used up.
    BudgetSpent,
}

/// Retry state of one request.
#[derive(Debug, Clone)]
pub struct Retry {
    backoff: Backoff,
    retries_left: u32,
}

impl Retry {
    /// Allows at most `retries` retries, delayed by `backoff`. With 0, there are none.
    #[must_use]
    pub const fn new(backoff: Backoff, retries: u32) -> Self {
        Self { backoff, retries_left: retries }
    }

    /// Decides after an error. The jittered delay is added to a busy server's `retry_after`,
    /// because other clients got the same value.
    pub fn decide(&mut self, error: ErrorClass) -> RetryDecision {
        let at_least = match error {
            ErrorClass::Permanent => return RetryDecision::GiveUp(GiveUp::CannotSucceed),
            ErrorClass::Transient => Duration::ZERO,
            ErrorClass::Busy { retry_after } => retry_after,
        };
        if self.retries_left == 0 {
            return RetryDecision::GiveUp(GiveUp::BudgetSpent);
        }

        self.retries_left -= 1;
        RetryDecision::After(at_least + self.backoff.next_delay())
    }

    /// The remaining retry budget.
    #[must_use]
    pub const fn retries_left(&self) -> u32 {
        self.retries_left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: Duration = Duration::from_millis(500);

    fn retry(seed: u64, retries: u32) -> Retry {
        Retry::new(Backoff::seeded(BASE, seed), retries)
    }

    #[track_caller]
    fn delay(decision: RetryDecision) -> Duration {
        match decision {
            RetryDecision::After(delay) => delay,
            RetryDecision::GiveUp(why) => panic!("gave up: {why:?}"),
        }
    }

    #[test]
    fn dsp_15_a_permanent_error_is_not_retried() {
        let mut retry = retry(1, 5);

        let decision = retry.decide(ErrorClass::Permanent);

        assert_eq!(decision, RetryDecision::GiveUp(GiveUp::CannotSucceed));
    }

    #[test]
    fn dsp_15_retries_end_with_the_budget_and_zero_allows_none() {
        let mut three = retry(1, 3);
        (0..3).for_each(|_| _ = delay(three.decide(ErrorClass::Transient)));

        let spent = RetryDecision::GiveUp(GiveUp::BudgetSpent);
        assert_eq!(three.decide(ErrorClass::Transient), spent);
        assert_eq!(
            three.decide(ErrorClass::Transient),
            spent,
            "a spent budget is no unlimited one"
        );
        assert_eq!(retry(1, 0).decide(ErrorClass::Transient), spent);
    }

    #[test]
    fn dsp_15_retry_after_is_honored_and_jittered() {
        let retry_after = Duration::from_secs(7);
        let mut delays: Vec<Duration> = (0..100)
            .map(|seed| delay(retry(seed, 1).decide(ErrorClass::Busy { retry_after })))
            .collect();
        delays.sort();

        assert!(delays[0] >= retry_after, "{:?} is too early", delays[0]);
        assert!(delays[99] < retry_after + BASE);
        assert!(delays[75] - delays[25] > BASE / 4, "all come back at once");
    }

    /// The Kolmogorov-Smirnov statistic: below 1.628/√n for 99 % of the samples of a uniform
    /// distribution.
    fn distance_from_uniform(mut shares: Vec<f64>) -> f64 {
        shares.sort_by(f64::total_cmp);
        let count = shares.len() as f64;
        let of_place = |(place, share): (usize, &f64)| {
            (share - place as f64 / count).abs().max((share - (place + 1) as f64 / count).abs())
        };
        shares.iter().enumerate().map(of_place).fold(0.0, f64::max)
    }

    #[test]
    fn dsp_15_delays_are_uniform_up_to_their_ceiling() {
        let mut clients: Vec<Retry> = (0..1_000).map(|seed| retry(seed, 10)).collect();

        for k in 0..10 {
            let ceiling = (BASE * (1 << k)).min(Duration::from_secs(30));
            let shares: Vec<f64> = (clients.iter_mut())
                .map(|client| delay(client.decide(ErrorClass::Transient)).div_duration_f64(ceiling))
                .collect();
            let distance = distance_from_uniform(shares);
            let allowed = 1.628 / 1_000f64.sqrt();
            assert!(distance < allowed, "retry {k}: {distance} from uniform, {allowed} allowed");
        }
    }

    #[test]
    fn dsp_15_a_thousand_clients_do_not_come_back_at_once() {
        let mut tries_in_bin = std::collections::BTreeMap::<u128, u32>::new();
        let mut tries = 0;
        for seed in 0..1_000 {
            let (mut client, mut at) = (retry(seed, 20), Duration::ZERO);
            while at < Duration::from_secs(60) {
                at += delay(client.decide(ErrorClass::Transient));
                *tries_in_bin.entry(at.as_millis() / 100).or_default() += 1;
                tries += 1;
            }
        }

        let most = tries_in_bin.values().max().unwrap();
        assert!(most * 20 <= tries, "{most} of {tries} retries within 100 ms");
    }
}
