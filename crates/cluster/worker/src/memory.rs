//! Memory protection: a worker refuses load instead of running out of memory.

use std::time::Duration;

use hyperscale_model::{AttemptId, Time};
use hyperscale_wire::StopMode;

use crate::Worker;
use crate::io::{Event, Output};

/// Time for a killed attempt to free its memory: it reports its final metrics, and then its core
/// drops its data.
const FREED_WITHIN: Duration = Duration::from_secs(5);

/// Percentage of the limit from which new attempts are refused.
const SHORT_PERCENT: u64 = 85;
/// Percentage of the limit from which the largest attempt is killed.
const NEARLY_FULL_PERCENT: u64 = 95;

/// Measured memory of one idle VU. Connections and variables add to it, which only the monitoring
/// of actual usage catches.
const VU_BYTES: u64 = 4_096;

/// Memory usage and its limit, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Memory {
    pub(crate) used: u64,
    pub(crate) limit: u64,
}

impl Memory {
    /// Applies until the driver reports the usage.
    pub(crate) const UNKNOWN: Self = Self { used: 0, limit: u64::MAX };

    const fn percent_of_limit(self, percent: u64) -> u64 {
        self.limit / 100 * percent
    }

    pub(crate) const fn is_short(self) -> bool {
        self.used >= self.percent_of_limit(SHORT_PERCENT)
    }

    pub(crate) const fn is_nearly_full(self) -> bool {
        self.used >= self.percent_of_limit(NEARLY_FULL_PERCENT)
    }

    /// Whether the memory would be nearly full with `vus` more VUs.
    pub(crate) const fn is_filled_by(self, vus: u64) -> bool {
        Self { used: self.used.saturating_add(vus * VU_BYTES), ..self }.is_nearly_full()
    }

    pub(crate) fn describe(self) -> String {
        let Self { used, limit } = self;
        format!("a worker uses {} MiB of its {} MiB of memory", used >> 20, limit >> 20)
    }

    /// The reason for a refusal, if `vus` more VUs do not fit.
    pub(crate) fn refusal_for(self, vus: u64) -> Option<String> {
        let room = self.percent_of_limit(SHORT_PERCENT).saturating_sub(self.used);
        let fit = room / VU_BYTES;
        if vus <= fit {
            return None;
        }

        let limit_mib = self.limit >> 20;
        Some(format!(
            "a worker with {limit_mib} MiB of memory has room for {fit} more VUs, but needs \
             room for {vus}"
        ))
    }
}

impl Worker {
    pub(super) fn on_memory(&mut self, now: Time, memory: Memory) {
        let was_short = std::mem::replace(&mut self.memory, memory).is_short();
        if memory.is_short() != was_short {
            self.next_renewal = now; // Report the changed number of usable cores immediately.
        }

        if memory.is_nearly_full() && now >= self.next_memory_kill {
            self.kill_largest_attempt(now);
        }
    }

    /// Frees memory by killing the running attempt with the most VUs.
    fn kill_largest_attempt(&mut self, now: Time) {
        let running = self.attempts.iter().filter(|(_, attempt)| attempt.is_running());
        if let Some((&id, _)) = running.max_by_key(|(_, attempt)| attempt.vus) {
            self.kill_for_memory(now, id);
        }
    }

    pub(super) fn kill_for_memory(&mut self, now: Time, id: AttemptId) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        attempt.was_killed_for_memory = true;
        self.next_memory_kill = now + FREED_WITHIN;

        let Memory { used, limit } = self.memory;
        self.outputs.push(Output::Event(Event::MemoryShort { attempt: id, used, limit }));
        self.stop(now, id, StopMode::Kill);
    }
}
