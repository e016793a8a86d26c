//! Load shedding by message priority class in an overloaded manager.
//!
//! | state | class | effect |
//! |---|---|---|
//! | busy | bulk | workers send their metrics in longer windows; no count is lost |
//! | stressed | progress | gates get reports less often, unless something has changed |
//! | overloaded | dispatch | new parts are refused, with a time to try again |
//!
//! Leases, stops, ends, and acknowledgments are control messages, and are never shed.

use std::time::Duration;

use hyperscale_model::{AttemptId, OverloadState, Pressure, PriorityClass, Time};
use hyperscale_resilience::is_shed;

use crate::{Event, Leadership, Manager};

/// Retry delay for a part that an overloaded manager refuses.
pub(crate) const OFFER_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// Factor on the report interval while progress is shed. Gates would treat a longer one as silence.
const REPORT_INTERVAL_FACTOR: u32 = 3;

impl Manager {
    /// Whether work of a class is shed now. Counts it if so.
    pub(crate) fn sheds(&mut self, class: PriorityClass) -> bool {
        let sheds = is_shed(self.peers.health().overload, class);
        if sheds {
            self.emit(Event::Shed { class });
        }
        sheds
    }

    /// The time until the next periodic report.
    pub(crate) fn report_interval(&mut self) -> Duration {
        self.config.report_interval
            * if self.sheds(PriorityClass::Progress) { REPORT_INTERVAL_FACTOR } else { 1 }
    }

    /// The attempts that are under backpressure, each with its level: that of its buffer of
    /// metrics, or that of this manager if it is higher.
    pub(crate) fn pressure_on(
        &mut self,
        now: Time,
        attempts: impl Iterator<Item = AttemptId>,
    ) -> Vec<(AttemptId, Pressure)> {
        let own_pressure = self.own_pressure();
        let Leadership::Leading(leading) = &mut self.leadership else { return Vec::new() };

        let mut throttled = Vec::new();
        for attempt in attempts {
            let Some(live) = leading.live_attempts.get_mut(&attempt) else { continue };
            let pressure = live.relay.pressure(now).max(own_pressure);
            if pressure > Pressure::None {
                throttled.push((attempt, pressure));
            }
        }

        if !throttled.is_empty() {
            self.emit(Event::Shed { class: PriorityClass::Bulk });
        }
        throttled
    }

    pub(crate) fn highest_pressure(&self) -> Pressure {
        let Leadership::Leading(leading) = &self.leadership else { return Pressure::None };
        let open = self.state.open_attempts().filter_map(|(id, _)| leading.live_attempts.get(&id));
        open.map(|live| live.relay.last_pressure()).fold(self.own_pressure(), Pressure::max)
    }

    /// The backpressure from this manager's overload. Thresholds need timely metrics, so it never
    /// reaches the level that holds them back until the end. Only a full buffer does.
    const fn own_pressure(&self) -> Pressure {
        match self.peers.health().overload {
            OverloadState::Healthy => Pressure::None,
            OverloadState::Busy => Pressure::Throttle,
            OverloadState::Stressed | OverloadState::Overloaded => Pressure::Batch,
        }
    }
}
