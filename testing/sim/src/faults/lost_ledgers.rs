//! Datacenters that lose their ledger for good: all disks of their managers, or a majority of them.

use std::time::Duration;

use hyperscale_model::{Role, Time};

use crate::event::Event;
use crate::random::pick;
use crate::scenario::datacenter_name;
use crate::world::World;

/// Maximum time from the loss of a ledger to the start of the new managers.
const REPLACED_WITHIN_MS: u64 = 110_000;

impl World {
    /// Schedules the loss shortly after the first submission, while a test is likely to run. The
    /// loss is left out unless the new managers can start before the calm phase.
    pub(crate) fn plan_ledger_loss(&mut self) {
        let first = self.scenario.tests.iter().map(|test| test.submit_at).min();
        let at = first.unwrap_or_default() + Duration::from_millis(self.random.below(20_000));
        if at + Duration::from_millis(REPLACED_WITHIN_MS) < self.scenario.calm {
            self.schedule(at - Time::ZERO, Event::LoseLedger);
        }
    }

    pub(crate) fn lose_random_ledger(&mut self) {
        let dc_index = pick(&mut self.random, self.scenario.datacenters.len());
        let is_whole = self.random.chance(0.5);
        let pause = Duration::from_millis(self.random.below(REPLACED_WITHIN_MS));
        self.lose_ledger(dc_index, is_whole, pause);
    }

    /// Destroys all managers of a datacenter, or only a majority, with their disks. After `pause`,
    /// the operator replaces all of them.
    pub(crate) fn lose_ledger(&mut self, dc_index: usize, is_whole: bool, pause: Duration) {
        let managers = self.managers_at(Some(dc_index));
        let lost = if is_whole { managers.len() } else { managers.len() / 2 + 1 };
        self.note(|| {
            format!("{} loses {lost} managers with their disks", datacenter_name(dc_index))
        });
        managers.iter().take(lost).for_each(|manager| self.retire(*manager));
        self.oracle.on_ledger_lost(self.now, dc_index);

        self.excuse_cluster_delays(Some(dc_index));
        if lost == managers.len() {
            self.excuse_delays(pause); // Gates cannot tell this from a broken network.
        }
        self.schedule(pause, Event::ReplaceLedger { dc_index });
    }

    /// Removes the remaining managers of a datacenter, and starts new ones with an empty ledger.
    pub(crate) fn replace_ledger(&mut self, dc_index: usize) {
        let cluster = Some(dc_index);
        self.managers_at(cluster).into_iter().for_each(|manager| self.retire(manager));
        self.oracle.on_ledger_replaced(dc_index);
        self.excuse_cluster_delays(cluster);

        let count = self.scenario.datacenters[dc_index].managers;
        let fresh: Vec<_> = (0..count).map(|_| self.join(Role::Manager, cluster, count)).collect();
        fresh.into_iter().for_each(|manager| self.start(manager));
    }
}
