//! Adaptive timeouts for responses.

use std::time::Duration;

use hyperscale_model::Time;

use crate::Rtt;

/// The response timeout for one peer: computed from round-trip times as in RFC 6298, and doubled
/// after each timeout. A distant peer is therefore not mistaken for dead, however short the first
/// timeout was, and a dead one does not cause long waits.
///
/// Each request must have its own number, so that a late response is not matched to another one.
#[derive(Debug, Clone, Copy, Default)]
pub struct AdaptiveTimeout {
    rtt: Option<Rtt>,
    /// Number of timeouts since the last response.
    misses: u32,
}

/// Maximum number of times that the timeout is doubled.
const DOUBLINGS_MAX: u32 = 8;

impl AdaptiveTimeout {
    /// The current timeout: at least `shortest`, at most `longest`.
    #[must_use]
    pub fn limit(&self, shortest: Duration, longest: Duration) -> Duration {
        let usual = self.rtt.map_or(Duration::ZERO, |rtt| rtt.mean() + 4 * rtt.error());
        let limit = usual.max(shortest).saturating_mul(1 << self.misses);
        limit.clamp(shortest, longest.max(shortest))
    }

    /// Records a response that arrived `took` after its request.
    pub fn on_response(&mut self, now: Time, took: Duration) {
        self.misses = 0;
        match &mut self.rtt {
            Some(rtt) => rtt.measure(now, took),
            None => self.rtt = Some(Rtt::first(now, took)),
        }
    }

    /// Records a timeout, which doubles the next one.
    pub fn on_timeout(&mut self) {
        self.misses = (self.misses + 1).min(DOUBLINGS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::SplitMix;

    use super::*;

    const SHORTEST: Duration = Duration::from_millis(250);
    const LONGEST: Duration = Duration::from_secs(1);

    /// Sends `times` requests to a peer that responds after `millis` plus up to `jitter` ms.
    /// Returns the numbers of those that timed out.
    fn ask(times: u64, millis: u64, jitter: u64) -> Vec<u64> {
        let (mut timeout, mut random) = (AdaptiveTimeout::default(), SplitMix::new(7));
        let mut missed = Vec::new();
        for number in 0..times {
            let took = Duration::from_millis(millis + random.below(jitter + 1));
            if took <= timeout.limit(SHORTEST, LONGEST) {
                timeout.on_response(Time::from_secs(number), took);
            } else {
                timeout.on_timeout();
                missed.push(number);
            }
        }
        missed
    }

    #[test]
    fn tmo_07_the_timeout_adapts_to_a_distant_peer_within_two_requests() {
        assert_eq!(ask(1_000, 1, 0), []);
        assert_eq!(ask(1_000, 200, 40), []);
        assert_eq!(ask(1_000, 300, 100), [0], "300 ms and up to 100 more");
        assert_eq!(ask(1_000, 600, 100), [0, 1]);
    }

    #[test]
    fn tmo_07_the_timeout_for_a_dead_peer_is_capped() {
        assert_eq!(ask(50, 60_000, 0).len(), 50);
        let mut timeout = AdaptiveTimeout::default();
        assert_eq!(timeout.limit(SHORTEST, LONGEST), SHORTEST);
        (0..40).for_each(|_| timeout.on_timeout());
        assert_eq!(timeout.limit(SHORTEST, LONGEST), LONGEST);
        timeout.on_response(Time::ZERO, Duration::from_millis(1));
        assert_eq!(timeout.limit(SHORTEST, LONGEST), SHORTEST, "it is back");
        assert_eq!(timeout.limit(LONGEST, SHORTEST), LONGEST, "shortest comes first");
    }
}
