//! The number of connections that listen for messages, over time.

use serde::{Deserialize, Serialize};

/// Beyond this number of changes, their times are rounded more coarsely.
const CHANGES_MAX: usize = 4_096;

/// Changes in the number of listeners, in a form that merges in any order.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ListenerChanges {
    /// Each time with the net change at that time, in ascending order.
    changes: Vec<(u64, i64)>,
    /// The low bits that rounding has cleared in all times.
    rounding_mask: u64,
    /// The latest time at which a listener is known to have existed.
    last_seen: u64,
}

impl ListenerChanges {
    /// Records that `change` listeners were added, or removed if it is negative.
    pub fn add(&mut self, at: u64, change: i64) {
        self.note_listening(at);
        self.add_rounded(at, change);
        while self.changes.len() > CHANGES_MAX {
            self.round_times(self.rounding_mask << 1 | 1);
        }
    }

    /// Records that a listener still existed at this time.
    pub fn note_listening(&mut self, at: u64) {
        self.last_seen = self.last_seen.max(at);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.note_listening(other.last_seen);
        if other.rounding_mask > self.rounding_mask {
            self.round_times(other.rounding_mask);
        }
        for (at, change) in &other.changes {
            self.add(*at, *change);
        }
    }

    pub(super) const fn last_seen(&self) -> u64 {
        self.last_seen
    }

    pub(super) fn count_at(&self, time: u64) -> i64 {
        let earlier = self.counts().take_while(|(at, _)| *at <= time);
        earlier.last().map_or(0, |(_, count)| count)
    }

    /// The time until which there were at least `needed` listeners without a break, from `start` on.
    pub(super) fn present_until(&self, start: u64, needed: i64) -> u64 {
        if self.count_at(start) < needed {
            return start;
        }
        let first_lack = self.counts().find(|(at, count)| *at > start && *count < needed);
        first_lack.map_or(self.last_seen, |(at, _)| at)
    }

    /// The time of each change, with the number of listeners after it.
    fn counts(&self) -> impl Iterator<Item = (u64, i64)> {
        self.changes.iter().scan(0_i64, |count, (at, change)| {
            *count = count.saturating_add(*change);
            Some((*at, *count))
        })
    }

    fn add_rounded(&mut self, at: u64, change: i64) {
        let rounded = at & !self.rounding_mask;
        match self.changes.binary_search_by_key(&rounded, |(known, _)| *known) {
            Ok(position) => {
                let (_, net_change) = &mut self.changes[position];
                *net_change = net_change.saturating_add(change);
            }
            Err(position) => self.changes.insert(position, (rounded, change)),
        }
    }

    fn round_times(&mut self, mask: u64) {
        self.rounding_mask = mask;
        for (at, change) in std::mem::take(&mut self.changes) {
            self.add_rounded(at, change);
        }
    }
}
