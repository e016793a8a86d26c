//! The counts that an attempt reports for load accounting.
//!
//! An *attempt* is one run of a shard, which is a part of a workflow's load, on one worker. The
//! worker sends load only while it has a *lease*, a permission that the leading manager renews.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{LoadCause, OwnLimit, SeriesKey};

/// Brief waits for rows or iterations count once the average VU has waited for this long in total.
/// Every fast load waits while its first batches grow, which can take up much of a very short test.
pub const BRIEF_WAITS_COUNT_FROM: Duration = Duration::from_secs(1);

/// The planned load that an attempt has covered, and its outcome. Amounts are iterations, or
/// VU-microseconds if VUs loop for a duration. Ended iterations are counted in [`crate::Stats`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadCounts {
    /// Planned load of the shard that precedes the attempt; the same in all its windows.
    pub begins_at: u64,
    /// Planned load that became due.
    pub due: u64,
    /// Signed deviation from `due`: a Poisson schedule starts iterations at random, and users can
    /// scale a load beyond its plan.
    pub surplus: i64,
    /// Time in which looping VUs ran.
    pub vu_time: u64,
    /// Time for which looping VUs were still wanted, but had already left after a stop. Only the
    /// gate knows whether that load is missing, because the whole job may have been stopped.
    #[serde(skip_serializing_if = "crate::stats::is_zero")]
    pub stopped_vu_time: u64,
    /// Load that was due and not sent.
    pub missing: Vec<(LoadCause, u64)>,
    /// Ended iterations that reached a limit of Hyperscale.
    pub limited: Vec<(OwnLimit, u64)>,
    /// Time for which the load was paused for lack of a lease.
    pub without_lease: Duration,
    /// The job time at which the earliest missing load was due, if that may precede the window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing_since: Option<Duration>,
    /// VU-microseconds for which VUs with a fixed number of iterations were paused. Their
    /// iterations run later, so they are not missing, but the target had less load.
    #[serde(rename = "stood_still", skip_serializing_if = "Vec::is_empty")]
    pub paused_vu_time: Vec<(LoadCause, u64)>,
    /// VU-microseconds for which such VUs waited for their iterations, too briefly for a gap in the
    /// report. `paused_vu_time` does not include this time.
    #[serde(skip_serializing_if = "crate::stats::is_zero")]
    pub brief_wait_vu_time: u64,
    /// Set in the last window of an attempt that drew shared iterations and left some to others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leftover: Option<Box<Leftover>>,
}

/// How to count shared iterations that no attempt has run. Only the gate knows their number.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leftover {
    /// The reason that the attempt stopped drawing.
    pub cause: LoadCause,
    /// The counters of dropped iterations, if the test's language has any.
    pub counters: Vec<SeriesKey>,
}

impl LoadCounts {
    /// Counts missing load.
    pub fn count_missing(&mut self, cause: LoadCause, amount: u64) {
        add_to(&mut self.missing, cause, amount);
    }

    /// Records a pause of VUs that have a fixed number of iterations.
    pub fn record_pause(&mut self, cause: LoadCause, vus: u64, time: Duration) {
        self.count_paused(cause, vu_micros(vus, time));
    }

    /// Records a pause in VU-microseconds, for VUs that did not all pause equally long.
    pub fn count_paused(&mut self, cause: LoadCause, vu_time: u64) {
        add_to(&mut self.paused_vu_time, cause, vu_time);
    }

    /// Notes that missing load was due at this time of the job.
    pub fn mark_missing_since(&mut self, due: Duration) {
        self.missing_since = Some(self.missing_since.map_or(due, |since| since.min(due)));
    }

    /// Counts an iteration that reached a limit.
    pub fn count_limited(&mut self, limit: OwnLimit) {
        add_to(&mut self.limited, limit, 1);
    }

    /// The load that is missing for one cause.
    #[must_use]
    pub fn missing_for(&self, cause: LoadCause) -> u64 {
        self.missing.iter().find(|(known, _)| *known == cause).map_or(0, |(_, amount)| *amount)
    }

    /// Adds the counts of another core in the same window, or those of a later window.
    pub fn join(&mut self, other: &Self, same_window: bool) {
        self.begins_at = self.begins_at.max(other.begins_at);
        self.due += other.due;
        self.surplus += other.surplus;
        self.vu_time += other.vu_time;
        self.stopped_vu_time += other.stopped_vu_time;
        self.brief_wait_vu_time += other.brief_wait_vu_time;

        for &(cause, amount) in &other.missing {
            self.count_missing(cause, amount);
        }
        for &(limit, iterations) in &other.limited {
            add_to(&mut self.limited, limit, iterations);
        }
        for &(cause, vu_time) in &other.paused_vu_time {
            self.count_paused(cause, vu_time);
        }

        if let Some(due) = other.missing_since {
            self.mark_missing_since(due);
        }
        if self.leftover.is_none() {
            self.leftover = other.leftover.clone();
        }

        // The cores of a worker share its lease, so their pauses in one window overlap.
        if same_window {
            self.without_lease = self.without_lease.max(other.without_lease);
        } else {
            self.without_lease += other.without_lease;
        }
    }
}

/// VU-microseconds of `vus` VUs that run for `time`.
#[must_use]
pub fn vu_micros(vus: u64, time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX).saturating_mul(vus)
}

/// Adds to a short list that is sorted by key and has no zeros.
pub(crate) fn add_to<K: Ord + Copy>(amounts: &mut Vec<(K, u64)>, key: K, amount: u64) {
    if amount == 0 {
        return;
    }
    match amounts.binary_search_by_key(&key, |(known, _)| *known) {
        Ok(at) => amounts[at].1 += amount,
        Err(at) => amounts.insert(at, (key, amount)),
    }
}
