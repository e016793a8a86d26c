//! The voter world: a small cluster in which only the operator acts. After a job has expired, the
//! operator resizes ledgers or puts old copies of disks back.

use hyperscale_model::SplitMix;
use hyperscale_plan::Load;

use crate::Options;
use crate::random::{between, one_of};
use crate::scenario::Datacenter;
use crate::scenario::faults::Faults;
use crate::staged::{at, scenario, seconds, test};
use crate::world::{RunRecord, World};

/// The operator has time for two changes before this second.
const CALM: u64 = 60;

/// Simulates one seed.
pub(crate) fn run(seed: u64, options: &Options) -> RunRecord {
    let random = &mut SplitMix::new(seed);
    let restores_disks = random.chance(0.4);
    // An old copy of a sole voter would have no witness.
    let gates = if restores_disks { 3 } else { one_of(random, &[1, 1, 1, 3]) };

    let job = test(0, between(random, 3, 6), Load::ConstantVus { vus: 1, duration: seconds(1) });
    let datacenter = Datacenter { managers: 1, workers: vec![1] };
    let mut scenario = scenario(gates, vec![datacenter], vec![job]);

    // The ledger forgets the job, so that new voters must get its result in another way.
    scenario.retention = seconds(2);
    scenario.snapshot_after = 5;
    scenario.faults = Faults {
        resize: options.faults && !restores_disks,
        restore: options.faults && restores_disks,
        ..scenario.faults
    };
    scenario.calm = at(CALM);
    scenario.min_end = at(CALM);

    scenario.limit(options);
    World::of(scenario, seed, options).run()
}
