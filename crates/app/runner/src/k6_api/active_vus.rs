//! The number of active VUs that the API reports.
//!
//! k6 reports a new number as soon as a client has set it. Our measurement lags: the change has to
//! reach the worker, and the worker's next window has to reach the gate.

/// A measurement can be this much older than the live view that shows it.
const MEASUREMENT_AGE_MAX_MS: u64 = 5_000;

/// The measured number of VUs, or the expected one while measurements may predate a change.
#[derive(Debug, Default)]
pub(super) struct ActiveVus {
    count: u32,
    /// The job time of the latest view.
    viewed_at_ms: u64,
    /// Until this job time, a measurement may be older than the latest change.
    settled_at_ms: u64,
}

impl ActiveVus {
    pub(super) const fn count(&self) -> u32 {
        self.count
    }

    /// Notes the VUs in the live view of a job time.
    pub(super) const fn note_measurement(&mut self, vus: u32, at_ms: u64) {
        self.viewed_at_ms = at_ms;
        if at_ms >= self.settled_at_ms {
            self.count = vus;
        }
    }

    /// Notes that a client has changed the VUs of one scenario of the running test.
    pub(super) const fn note_change(&mut self, from: u32, to: u32) {
        let of_other_scenarios = self.count.saturating_sub(from);
        self.count = of_other_scenarios.saturating_add(to);
        self.settled_at_ms = self.viewed_at_ms + MEASUREMENT_AGE_MAX_MS;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(vus: u32) -> ActiveVus {
        let mut active = ActiveVus::default();
        active.note_measurement(vus, 1_000);
        active
    }

    #[test]
    fn an_older_measurement_does_not_undo_a_change() {
        let mut active = measured(12);

        active.note_change(2, 4);
        active.note_measurement(12, 1_250);

        assert_eq!(active.count(), 14);
    }

    #[test]
    fn the_measurement_of_one_change_does_not_undo_the_next() {
        let mut active = measured(2);

        active.note_change(2, 4);
        active.note_change(4, 2);
        active.note_measurement(2, 1_250);
        active.note_measurement(4, 2_000);

        assert_eq!(active.count(), 2);
    }

    #[test]
    fn a_change_that_has_had_no_effect_is_not_reported_forever() {
        let mut active = measured(2);

        active.note_change(2, 4);
        active.note_measurement(3, 1_000 + MEASUREMENT_AGE_MAX_MS);

        assert_eq!(active.count(), 3);
    }
}
