//! Token buckets, which allow a burst and then a sustained rate, separately for each key.
//!
//! Full buckets are removed, because they are the same as new ones.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::Time;

/// A rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    /// Capacity of a bucket: the number of requests allowed at once.
    pub burst: u32,
    /// Sustained requests per second.
    pub per_second: u32,
}

/// Token buckets with the same rate, by key.
#[derive(Debug)]
pub struct Buckets<K> {
    rate: Rate,
    buckets_max: usize,
    buckets: BTreeMap<K, Bucket>,
    /// Time at which full buckets are next removed.
    next_sweep: Time,
}

/// The fill level is implied by the time at which the bucket is full, so no refill timer is needed.
#[derive(Debug, Clone, Copy)]
struct Bucket {
    full_at: Time,
}

impl<K: Ord> Buckets<K> {
    /// Creates buckets for at most `buckets_max` keys at once. A rate or burst of 0 counts as 1.
    #[must_use]
    pub fn new(rate: Rate, buckets_max: usize) -> Self {
        let rate = Rate { burst: rate.burst.max(1), per_second: rate.per_second.max(1) };
        Self { rate, buckets_max, buckets: BTreeMap::new(), next_sweep: Time::ZERO }
    }

    /// Takes a token from the bucket of `key`.
    ///
    /// # Errors
    ///
    /// If the bucket is empty, or there are too many keys, returns the time to wait.
    pub fn take(&mut self, now: Time, key: K) -> Result<(), Duration> {
        let token_refill = Duration::from_secs(1) / self.rate.per_second;
        let complete_refill = token_refill * self.rate.burst;

        if now >= self.next_sweep || self.buckets.len() >= self.buckets_max {
            self.buckets.retain(|_, bucket| bucket.full_at > now);
            self.next_sweep = now + complete_refill;
        }
        if self.buckets.len() >= self.buckets_max && !self.buckets.contains_key(&key) {
            return Err(complete_refill); // This many keys at once indicate abuse.
        }

        let bucket = self.buckets.entry(key).or_insert(Bucket { full_at: now });
        // Each token delays the time at which the bucket is full by one token's refill time. If
        // that is further away than a complete refill, the token does not exist yet.
        let full_at = bucket.full_at.max(now) + token_refill;
        let wait = full_at.since(now).saturating_sub(complete_refill);
        if wait > Duration::ZERO {
            return Err(wait);
        }
        bucket.full_at = full_at;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const RATE: Rate = Rate { burst: 100, per_second: 10 };

    #[test]
    fn lim_01_a_burst_passes_then_only_the_rate() {
        let mut buckets = Buckets::new(RATE, 10);
        let now = Time::from_millis(5);

        for n in 0..100 {
            assert_eq!(buckets.take(now, "ann"), Ok(()), "request {n} of the burst");
        }

        let wait = buckets.take(now, "ann").unwrap_err();
        assert_eq!(wait, Duration::from_millis(100));
        let early = now + (wait - Duration::from_nanos(1));
        assert!(buckets.take(early, "ann").is_err());
        assert_eq!(buckets.take(now + wait, "ann"), Ok(()), "after the returned wait");
    }

    #[test]
    fn lim_01_idle_buckets_are_forgotten_and_many_are_refused() {
        let mut buckets = Buckets::new(RATE, 50);
        for n in 0..50 {
            assert!(buckets.take(Time::ZERO, n).is_ok());
        }

        assert!(buckets.take(Time::ZERO, 50).is_err(), "there is no room");
        assert!(buckets.take(Time::from_millis(100), 50).is_ok());
        assert_eq!(buckets.buckets.len(), 1, "those that are full again are forgotten");
    }

    proptest! {
        #[test]
        fn lim_01_no_stretch_of_time_lets_more_pass_than_burst_and_rate(
            gaps_ms in proptest::collection::vec(0u64..400, 1..400),
            burst in 1u32..20,
            per_second in 1u32..50,
        ) {
            let mut buckets = Buckets::new(Rate { burst, per_second }, 10);
            let (mut now_ms, mut passed) = (0, Vec::new());
            for gap in gaps_ms {
                now_ms += gap;
                if buckets.take(Time::from_millis(now_ms), "ann").is_ok() {
                    passed.push(now_ms);
                }
            }
            for (at, &from) in passed.iter().enumerate() {
                for (more, &to) in passed[at..].iter().enumerate() {
                    // One nanosecond is lost for each token of a rate that does not divide 10^9.
                    let allowed = u64::from(burst) * 1_000 + (to - from + 1) * u64::from(per_second);
                    let passed = (more as u64 + 1) * 1_000;
                    prop_assert!(passed <= allowed, "{passed} of {allowed} from {from} to {to}");
                }
            }
        }

        #[test]
        fn lim_01_a_client_that_waits_for_the_returned_time_is_admitted(
            burst in 1u32..20, per_second in 1u32..50, requests in 1usize..100,
        ) {
            let mut buckets = Buckets::new(Rate { burst, per_second }, 10);
            let mut now = Time::ZERO;
            for _ in 0..requests {
                if let Err(wait) = buckets.take(now, "ann") {
                    now += wait;
                    prop_assert_eq!(buckets.take(now, "ann"), Ok(()));
                }
            }
        }
    }
}
