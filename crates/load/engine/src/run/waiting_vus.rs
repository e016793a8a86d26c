//! Measures the time that the VUs of a core spend waiting for a row lease.

use std::time::Instant;

use hyperscale_metrics::vu_micros;

/// The number of waiting VUs, and its sum over time. Each VU begins to wait when its own iteration
/// ends, so the final number alone would overstate the wait.
#[derive(Debug, Default)]
pub(crate) struct WaitingVus {
    count: u64,
    /// The VU-microseconds of waiting before `measured_until` that have not been taken yet.
    vu_time: u64,
    measured_until: Option<Instant>,
}

impl WaitingVus {
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn add_vu(&mut self, now: Instant) {
        self.measure_until(now);
        self.count += 1;
    }

    pub(crate) fn remove_vu(&mut self, now: Instant) {
        self.measure_until(now);
        self.count -= 1;
    }

    /// Returns the VU-microseconds of waiting since the last call.
    pub(crate) fn take_vu_time(&mut self, now: Instant) -> u64 {
        self.measure_until(now);
        std::mem::take(&mut self.vu_time)
    }

    fn measure_until(&mut self, now: Instant) {
        if let Some(since) = self.measured_until.replace(now) {
            self.vu_time += vu_micros(self.count, now.saturating_duration_since(since));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_vu_counts_only_for_its_own_wait() {
        let start = hyperscale_net::clock::now();
        let at = |micros| start + Duration::from_micros(micros);
        let mut waiting = WaitingVus::default();

        waiting.add_vu(at(100));
        waiting.add_vu(at(900));
        assert_eq!(waiting.take_vu_time(at(1_000)), 900 + 100);

        waiting.remove_vu(at(1_200));
        waiting.remove_vu(at(1_300));
        assert_eq!(waiting.take_vu_time(at(2_000)), 200 + 300);
    }
}
