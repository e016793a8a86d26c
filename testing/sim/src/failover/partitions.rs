//! The partition world: one long job, while a link or a ledger that it needs is lost for long.
//!
//! The random cuts of the cluster world seldom last until the waits of a job are over, and the next
//! fault excuses any delay. Here, the cluster is healthy apart from the one partition.

use hyperscale_model::SplitMix;
use hyperscale_plan::{BestEffort, Datacenters, Split, Threshold};
use hyperscale_wire::StopMode;

use super::draw::draw_steady_load;
use super::harm::Harm;
use super::{AimedFault, Moment, run_case};
use crate::Options;
use crate::random::{between, one_of, pick};
use crate::scenario::jobs::{Cancel, draw_threshold};
use crate::scenario::phases::draw_lifecycle;
use crate::scenario::{Datacenter, Scenario};
use crate::staged::{scenario, seconds, test};
use crate::world::RunRecord;

/// By this second, all nodes have found each other.
const SUBMISSION: u64 = 6;

/// Simulates one seed.
pub(crate) fn run(seed: u64, options: &Options) -> RunRecord {
    let random = &mut SplitMix::new(seed);
    let mut job = test(0, SUBMISSION, draw_steady_load(random, 20, 40));
    job.plan.run.deadline = seconds(200);
    job.plan.workflows[0].cores = Some(1);
    let datacenter = Datacenter { managers: 1, workers: vec![1, 1] };
    let mut scenario = scenario(1, vec![datacenter], vec![job]);

    let mut faults = Vec::new();
    let harm = match random.below(8) {
        0 => stop_without_owner(random, &mut scenario),
        1 => stop_without_datacenter(random, &mut scenario),
        2 => {
            scenario.gates = 3;
            let harm = Harm::CutOffLastGate(seconds(70));
            let moment = Moment::BeforeSubmission;
            faults.push(AimedFault { workflow: 0, moment, delay: seconds(4), shard: 0, harm });
            Harm::LeaveOnlyLastGate(seconds(between(random, 30, 50)))
        }
        3 => lose_majority(random, &mut scenario),
        4 => reset_links_beside_witness(random, &mut scenario),
        5 => Harm::CloneWorker,
        _ => silence_with_best_effort(random, &mut scenario),
    };

    // After the loss of a ledger, the teardown may have to move.
    if matches!(harm, Harm::LoseMajority(_)) || random.chance(0.3) {
        draw_lifecycle(random, &mut scenario.tests[0].plan);
    }
    let delay = seconds(between(random, 2, 10));
    let shard = pick(random, 2);
    faults.push(AimedFault { workflow: 0, moment: Moment::Started, delay, shard, harm });
    run_case(scenario, faults, seed, options)
}

/// Stops the job long after its owner has crashed, or has lost its link to the datacenter.
fn stop_without_owner(random: &mut SplitMix, scenario: &mut Scenario) -> Harm {
    scenario.gates = 3;
    stop_long_load(random, scenario, 65);
    one_of(random, &[Harm::RestartOwner, Harm::CutOwnerFromDatacenter(seconds(300))])
}

/// Stops the job while no gate reaches its datacenter.
fn stop_without_datacenter(random: &mut SplitMix, scenario: &mut Scenario) -> Harm {
    stop_long_load(random, scenario, 20);
    Harm::CutOffDatacenter(seconds(between(random, 40, 200)))
}

/// Makes the load long. Shortly after the second `earliest` of the job, the client cancels it, or a
/// threshold aborts it.
fn stop_long_load(random: &mut SplitMix, scenario: &mut Scenario, earliest: u64) {
    let job = &mut scenario.tests[0];
    job.plan.workflows[0].load = draw_steady_load(random, 100, 120);

    let after = seconds(earliest + random.below(10));
    if random.chance(0.4) {
        scenario.behavior.failures = 0.2;
        job.plan.thresholds.push(Threshold { abort: true, after, ..draw_threshold(random) });
    } else {
        let mode = one_of(random, &[StopMode::Graceful, StopMode::Now]);
        job.cancel = Some(Cancel { after, workflows: Vec::new(), mode });
    }
}

/// Closes the links of a worker, while another one on its machine can tell that it is alive.
fn reset_links_beside_witness(random: &mut SplitMix, scenario: &mut Scenario) -> Harm {
    scenario.has_witnesses = true;
    scenario.datacenters[0].workers = vec![1; 4];
    scenario.tests[0].plan.workflows[0].cores = Some(2);
    Harm::ResetWorkerLinks(seconds(between(random, 5, 25)))
}

fn lose_majority(random: &mut SplitMix, scenario: &mut Scenario) -> Harm {
    scenario.datacenters[0].managers = 3;
    if random.chance(0.7) {
        scenario.datacenters.push(scenario.datacenters[0].clone());
        scenario.tests[0].plan.run.datacenters = Datacenters::Choose(1);
    }
    Harm::LoseMajority(seconds(between(random, 40, 150)))
}

/// Silences one of two datacenters for about as long as `best_effort` waits.
fn silence_with_best_effort(random: &mut SplitMix, scenario: &mut Scenario) -> Harm {
    scenario.datacenters.push(scenario.datacenters[0].clone());

    let run = &mut scenario.tests[0].plan.run;
    let deadline = seconds(between(random, 5, 70));
    run.best_effort = Some(BestEffort { min_datacenters: 1, deadline });
    run.split = one_of(random, &[Split::Even, Split::Each]);
    Harm::CutOffDatacenter(seconds(between(random, 5, 90)))
}
