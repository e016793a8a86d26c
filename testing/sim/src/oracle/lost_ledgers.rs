//! Checks that jobs give up a datacenter that has lost its ledger permanently.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_gate::state::State as GateState;
use hyperscale_model::{JobId, Time};

use crate::invariant::{CheckResult, violation};
use crate::scenario::datacenter_name;

/// Time after the last excused delay by which a lost part is given up. The loss itself excuses
/// 30 s, and gates wait 60 s for a majority.
const GIVEN_UP_WITHIN: Duration = Duration::from_secs(40);

#[derive(Debug, Default)]
pub(crate) struct LostLedgers {
    /// Datacenters without a ledger.
    lost: BTreeSet<usize>,
    /// The parts that had started in a lost ledger, with the time of the loss.
    lost_parts: BTreeMap<(JobId, usize), Time>,
}

impl LostLedgers {
    pub(crate) fn on_loss(&mut self, now: Time, dc_index: usize, gates: &GateState) {
        self.lost.insert(dc_index);

        let name = datacenter_name(dc_index);
        for (id, job) in gates.jobs.iter().filter(|(_, job)| job.started.is_some()) {
            for (part, (target, _)) in job.parts.iter().enumerate() {
                // A part that continues another one may not have been accepted yet.
                if target.datacenter.as_str() == name
                    && target.continues.is_none()
                    && target.cleanup.is_none()
                {
                    self.lost_parts.insert((*id, part), now);
                }
            }
        }
    }

    pub(crate) fn on_replacement(&mut self, dc_index: usize) {
        self.lost.remove(&dc_index);
    }

    pub(crate) fn is_lost(&self, dc_index: usize) -> bool {
        self.lost.contains(&dc_index)
    }

    /// The datacenters that have no ledger now.
    pub(crate) fn datacenters(&self) -> impl Iterator<Item = usize> {
        self.lost.iter().copied()
    }

    /// INV-20: no job keeps waiting for a lost ledger.
    pub(crate) fn check(&self, now: Time, excused_until: Time, gates: &GateState) -> CheckResult {
        for ((job, part), at) in &self.lost_parts {
            let is_open = gates.jobs.get(job).is_some_and(|job| job.parts[*part].1.is_none());
            if is_open && now > excused_until.max(*at) + GIVEN_UP_WITHIN {
                return Err(violation!(
                    LostLedger,
                    "part {part} of {job} has had no ledger since {at}"
                ));
            }
        }
        Ok(())
    }
}
