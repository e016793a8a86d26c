//! The ages of the requests in flight, which are lower bounds of their latencies.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::stats::entry;
use crate::{SparseHistogram, Stats, StepIndex};

/// Ages are rounded down to this many binary digits, so by at most 6%.
const SIGNIFICANT_BITS: u32 = 5;
/// Maximum number of distinct pairs of step and age. It keeps a window within one frame.
const ENTRIES_MAX: usize = 4_096;

/// The number of requests in flight, by step and by age in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PendingRequests(Vec<((StepIndex, u32), u32)>);

impl PendingRequests {
    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Counts one request.
    pub fn record(&mut self, step: StepIndex, age: Duration) {
        let millis = u32::try_from(age.as_millis()).unwrap_or(u32::MAX);
        let dropped_bits = (u32::BITS - millis.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        let rounded_millis = (millis >> dropped_bits) << dropped_bits;
        self.add((step, rounded_millis), 1);
    }

    /// Adds the requests of another core.
    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|&(key, count)| self.add(key, count));
    }

    fn add(&mut self, key: (StepIndex, u32), count: u32) {
        let known = entry(&mut self.0, key);
        *known = known.saturating_add(count);
        self.0.truncate(ENTRIES_MAX);
    }

    /// The number of requests, and the age of the youngest.
    #[must_use]
    pub fn count_and_youngest(&self) -> (u32, Duration) {
        let youngest = self.0.iter().map(|((_, millis), _)| *millis).min().unwrap_or(0);
        (self.0.iter().map(|(_, count)| *count).sum(), Duration::from_millis(youngest.into()))
    }

    /// Records the selected ages as latencies, as if those requests ended now.
    pub fn add_to_latencies(
        &self,
        stats: &mut Stats<SparseHistogram>,
        is_selected: impl Fn(Duration) -> bool,
    ) {
        for &((step, millis), count) in &self.0 {
            let age = Duration::from_millis(millis.into());
            if is_selected(age) {
                entry(&mut stats.steps, step).latency.record_many(age.into(), count.into());
            }
        }
    }
}
