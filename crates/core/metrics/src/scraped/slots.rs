//! Divides the time of a job into a limited number of equal slots.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Period;

/// Maximum number of slots; beyond it, neighbors are merged.
const SLOTS_MAX: u64 = 240;

/// The number of times that slots were merged in pairs. Initially, a slot is one second.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Resolution(u32);

impl Resolution {
    pub(super) const fn halved(self) -> Self {
        Self(self.0 + 1)
    }

    pub(super) const fn slot_ms(self) -> u64 {
        1_000u64.saturating_mul(1 << self.0)
    }

    pub(super) fn has_room_for(self, during: Period) -> bool {
        let (_, last) = seconds_of(during);
        last >> self.0 < SLOTS_MAX
    }

    /// The slots that a time covers, each with the number of its seconds that lie in the time.
    pub(super) fn slots_mut<T: Clone + Default>(
        self,
        slots: &mut Vec<T>,
        during: Period,
    ) -> impl Iterator<Item = (&mut T, u32)> {
        let (first, last) = seconds_of(during);
        let index = |second: u64| usize::try_from(second >> self.0).unwrap_or(0);
        slots.resize(slots.len().max(index(last) + 1), T::default());

        let numbered = slots[index(first)..=index(last)].iter_mut().zip(first >> self.0..);
        numbered.map(move |(slot, number)| {
            let from = first.max(number << self.0);
            let to = (last + 1).min((number + 1) << self.0);
            (slot, u32::try_from(to - from).unwrap_or(u32::MAX))
        })
    }
}

/// The first and the last second of a time. Scrapes are due at whole seconds, but happen a little later.
pub(super) fn seconds_of((from, to): Period) -> (u64, u64) {
    let nearest = |time: Duration| time.saturating_add(Duration::from_millis(500)).as_secs();
    let last = nearest(to).saturating_sub(1).min(u32::MAX.into());
    (nearest(from).min(last), last)
}

/// The values of one series in one slot.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(from = "StoredSlot", into = "StoredSlot")]
pub(super) struct Slot {
    /// Each value counts once for each of its seconds.
    sum: f64,
    seconds: u32,
    min: f64,
    max: f64,
}

impl Slot {
    pub(super) fn add(&mut self, value: f64, seconds: u32) {
        self.merge(&Self { sum: value * f64::from(seconds), seconds, min: value, max: value });
    }

    pub(super) fn merge(&mut self, other: &Self) {
        if self.seconds == 0 {
            *self = *other;
        } else if other.seconds > 0 {
            self.sum += other.sum;
            self.seconds = self.seconds.saturating_add(other.seconds);
            self.min = self.min.min(other.min);
            self.max = self.max.max(other.max);
        }
    }

    pub(super) fn merge_pairs(slots: &mut Vec<Self>) {
        let merged = slots.chunks(2).map(|pair| {
            let mut merged = Self::default();
            pair.iter().for_each(|slot| merged.merge(slot));
            merged
        });
        *slots = merged.collect();
    }

    pub(super) fn mean(&self) -> Option<f64> {
        (self.seconds > 0).then(|| self.sum / f64::from(self.seconds))
    }

    pub(super) fn varies(&self) -> bool {
        self.min < self.max
    }

    pub(super) fn extremes(&self) -> Option<[f64; 2]> {
        (self.seconds > 0).then_some([self.min, self.max])
    }
}

/// The sum and the seconds of a slot, and its extremes if they differ.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredSlot {
    Varying(f64, u32, f64, f64),
    Constant(f64, u32),
}

impl From<StoredSlot> for Slot {
    fn from(stored: StoredSlot) -> Self {
        match stored {
            StoredSlot::Varying(sum, seconds, min, max) => Self { sum, seconds, min, max },
            StoredSlot::Constant(sum, seconds) => {
                let value = sum / f64::from(seconds.max(1));
                Self { sum, seconds, min: value, max: value }
            }
        }
    }
}

impl From<Slot> for StoredSlot {
    fn from(slot: Slot) -> Self {
        if slot.varies() {
            Self::Varying(slot.sum, slot.seconds, slot.min, slot.max)
        } else {
            Self::Constant(slot.sum, slot.seconds)
        }
    }
}
