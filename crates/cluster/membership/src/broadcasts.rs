//! Updates that are sent a limited number of times, starting with those sent least often.

use std::collections::{BTreeMap, BTreeSet};

/// A queue of updates by subject. A newer update replaces the older one with the same key.
#[derive(Debug, Clone)]
pub(crate) struct Broadcasts<K, V> {
    entries: BTreeMap<K, Entry<V>>,
    /// The same keys, least sent first.
    order: BTreeSet<(u32, K)>,
}

#[derive(Debug, Clone)]
struct Entry<V> {
    update: V,
    times_sent: u32,
}

impl<K: Ord + Copy, V> Broadcasts<K, V> {
    pub(crate) const fn new() -> Self {
        Self { entries: BTreeMap::new(), order: BTreeSet::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn insert(&mut self, key: K, update: V) {
        self.remove(key);
        self.entries.insert(key, Entry { update, times_sent: 0 });
        self.order.insert((0, key));
    }

    pub(crate) fn remove(&mut self, key: K) {
        if let Some(entry) = self.entries.remove(&key) {
            self.order.remove(&(entry.times_sent, key));
        }
    }

    pub(crate) fn remove_range(&mut self, range: std::ops::RangeInclusive<K>) {
        let keys: Vec<K> = self.entries.range(range).map(|(&key, _)| key).collect();
        for key in keys {
            self.remove(key);
        }
    }

    /// Passes updates to `write` until it returns false, because its datagram is full. An update is
    /// dropped once it was sent `sends_max` times.
    pub(crate) fn send(&mut self, sends_max: u32, mut write: impl FnMut(K, &V) -> bool) {
        let mut written = Vec::new();
        for &(times_sent, key) in &self.order {
            if !self.entries.get(&key).is_some_and(|entry| write(key, &entry.update)) {
                break;
            }
            written.push((times_sent, key));
        }

        for (times_sent, key) in written {
            self.order.remove(&(times_sent, key));
            if times_sent + 1 >= sends_max {
                self.entries.remove(&key);
            } else if let Some(entry) = self.entries.get_mut(&key) {
                entry.times_sent = times_sent + 1;
                self.order.insert((entry.times_sent, key));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(updates: &mut Broadcasts<u64, &'static str>, room: usize) -> Vec<u64> {
        let mut reported = Vec::new();
        updates.send(2, |key, _| {
            let fits = reported.len() < room;
            if fits {
                reported.push(key);
            }
            fits
        });
        reported
    }

    #[test]
    fn the_least_sent_update_goes_first_and_each_goes_twice() {
        let mut updates = Broadcasts::new();
        for key in 1..=3 {
            updates.insert(key, "alive");
        }

        assert_eq!(send(&mut updates, 2), [1, 2]);
        assert_eq!(send(&mut updates, 2), [3, 1]);
        assert_eq!(send(&mut updates, 2), [2, 3]);
        assert!(updates.is_empty());
    }

    #[test]
    fn a_newer_update_resets_the_send_count() {
        let mut updates = Broadcasts::new();
        updates.insert(1, "alive");
        send(&mut updates, 1);
        updates.insert(1, "suspect");

        assert_eq!(send(&mut updates, 1), [1]);
        assert_eq!(send(&mut updates, 1), [1]);
        assert!(updates.is_empty());
    }
}
