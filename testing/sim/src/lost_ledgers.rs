//! Datacenters that lose their ledger for good: all disks of their managers, or a majority of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_gate::state::State as GateState;
use hyperscale_model::{DatacenterId, JobId, Role, Time};

use crate::scenario::datacenter_name;
use crate::world::{Event, World};

/// Time after the last trouble by which a lost part is given up. The loss itself is trouble for
/// 30 s, and gates wait 60 s for a majority.
const GIVEN_UP_WITHIN: Duration = Duration::from_secs(40);

#[derive(Debug, Default)]
pub(crate) struct LostLedgers {
    /// Datacenters without a ledger.
    lost: BTreeSet<usize>,
    /// Datacenters that have ever lost one.
    hit: BTreeSet<usize>,
    /// The parts that had started in a lost ledger, with the time of the loss.
    doomed: BTreeMap<(JobId, usize), Time>,
}

impl LostLedgers {
    pub(crate) fn on_loss(&mut self, now: Time, dc_index: usize, gates: &GateState) {
        self.lost.insert(dc_index);
        self.hit.insert(dc_index);
        let name = datacenter_name(dc_index);
        for (id, job) in gates.jobs.iter().filter(|(_, job)| job.started.is_some()) {
            let here =
                job.parts.iter().enumerate().filter(|(_, it)| it.0.datacenter.as_str() == name);
            // A part that continues another one may not have been accepted yet.
            let started = here.filter(|(_, it)| it.0.continues.is_none());
            self.doomed.extend(started.map(|(part, _)| ((*id, part), now)));
        }
    }

    pub(crate) fn on_replacement(&mut self, dc_index: usize) {
        self.lost.remove(&dc_index);
    }

    pub(crate) fn is_lost(&self, dc_index: usize) -> bool {
        self.lost.contains(&dc_index)
    }

    pub(crate) fn has_hit(&self, datacenter: &DatacenterId) -> bool {
        self.hit.iter().any(|index| datacenter_name(*index) == datacenter.as_str())
    }

    /// INV-20: no job keeps waiting for a lost ledger.
    pub(crate) fn check(
        &self,
        (now, trouble): (Time, Time),
        gates: &GateState,
    ) -> Result<(), String> {
        for ((job, part), at) in &self.doomed {
            let is_open = gates.jobs.get(job).is_some_and(|job| job.parts[*part].1.is_none());
            if is_open && now > trouble.max(*at) + GIVEN_UP_WITHIN {
                return Err(format!("INV-20: part {part} of {job} has had no ledger since {at}"));
            }
        }
        Ok(())
    }
}

impl World {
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
        self.trouble_at(Some(dc_index));
        if lost == managers.len() {
            self.trouble(pause); // Gates cannot tell this from a broken network.
        }
        self.schedule(pause, Event::ReplaceLedger { dc_index });
    }

    pub(crate) fn replace_ledger(&mut self, dc_index: usize) {
        let (at, count) = (Some(dc_index), self.scenario.datacenters[dc_index].managers);
        self.managers_at(at).into_iter().for_each(|manager| self.retire(manager));
        self.oracle.on_ledger_replaced(dc_index);
        self.trouble_at(at);
        let fresh: Vec<_> = (0..count).map(|_| self.join(Role::Manager, at, count)).collect();
        fresh.into_iter().for_each(|manager| self.start(manager));
    }
}
