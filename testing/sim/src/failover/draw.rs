//! Draws the cluster, the tests, and the faults of a failover world.

use std::time::Duration;

use hyperscale_manager::Sizing;
use hyperscale_model::{SplitMix, Time, WorkflowIndex};
use hyperscale_plan::{After, Datacenters, Distribution, Load, Plan, Priority, Split, Threshold};

use super::harm::Harm;
use super::{AimedFault, Moment};
use crate::fleet::Fleet;
use crate::random::{between, between_u32, one_of, pick};
use crate::scenario::jobs::{
    Test, draw_cancel, draw_data, draw_datacenters, draw_load, draw_steers, draw_threshold,
    empty_plan, plain_workflow,
};
use crate::scenario::phases::{add_workflow, draw_datacenter_options, draw_lifecycle};
use crate::scenario::{Datacenter, Scenario};
use crate::staged::{scenario, seconds};
use crate::world::World;

/// By this time, all nodes have found each other.
const FIRST_SUBMISSION_MS: u64 = 6_000;

pub(super) fn draw_case(seed: u64) -> (Scenario, Vec<AimedFault>) {
    let mut random = SplitMix::new(seed);
    let mut scenario = draw_cluster(&mut random);

    let mut first = draw_test(&mut random, 0, &scenario);
    let mut faults = Vec::new();
    for _ in 0..one_of(&mut random, &[1, 1, 1, 2, 2, 3]) {
        let harm = draw_node_harm(&mut random);
        faults.push(aim_fault(&mut random, &first.plan, harm));
    }

    // These outages take minutes of virtual time, so only some seeds have one.
    if scenario.datacenters.len() > 1 && random.chance(0.4) {
        faults[0] = plan_datacenter_loss(&mut random, &mut first.plan);
    } else if random.chance(0.05) {
        faults[0] = plan_gate_outage(&mut random, &mut first.plan);
    }

    scenario.tests.push(first);
    if random.chance(0.2) {
        let mut rival = draw_test(&mut random, 1, &scenario);
        rival.submit_at = Time::from_millis(FIRST_SUBMISSION_MS + random.below(10_000));
        scenario.tests.push(rival);
    }
    (scenario, faults)
}

/// A scenario without tests. Ledgers with several nodes are rare, because they are slow to simulate.
fn draw_cluster(random: &mut SplitMix) -> Scenario {
    let gates = if random.chance(0.04) { 3 } else { 1 };
    let mut datacenters = Vec::new();
    for _ in 0..one_of(random, &[1, 1, 2]) {
        let managers = if random.chance(0.06) { 3 } else { 1 };
        let workers = (0..between(random, 2, 4)).map(|_| one_of(random, &[1, 1, 2, 4])).collect();
        datacenters.push(Datacenter { managers, workers });
    }

    let mut scenario = scenario(gates, datacenters, Vec::new());
    scenario.fleet = Fleet::draw(random);
    scenario.has_witnesses = random.chance(0.5);
    scenario.sharing.sizing = one_of(random, &[Sizing::Need, Sizing::Need, Sizing::All]);
    // Strained cores make a leader spread their load to more cores.
    scenario.behavior.quirks.seed = random.next_u64();
    scenario.behavior.quirks.strained = if random.chance(0.15) { 0.6 } else { 0.0 };
    scenario
}

fn draw_test(random: &mut SplitMix, number: usize, cluster: &Scenario) -> Test {
    let mut plan = empty_plan(format!("test-{number}"));
    for index in 0..one_of(random, &[1, 1, 2, 2, 3]) {
        // A long load outlasts the lease of a lost worker.
        let is_long = index == 0 && random.chance(0.6);
        let load = if is_long { draw_steady_load(random, 20, 40) } else { draw_load(random) };

        let mut workflow = plain_workflow(format!("w{index}"), load);
        if index > 0 && random.chance(0.7) {
            let workflows = vec![WorkflowIndex(index - 1)];
            workflow.after = After { workflows, any_end: random.chance(0.3) };
        }
        if random.chance(0.15) {
            workflow.start_after = seconds(between(random, 1, 5));
        }
        workflow.cores = random.chance(0.15).then(|| between_u32(random, 1, 4));
        add_workflow(&mut plan, workflow);
    }

    let blobs = if random.chance(0.15) { draw_data(random, &mut plan) } else { Vec::new() };
    let steers = if random.chance(0.3) { draw_steers(random, &plan) } else { Vec::new() };
    let cancel = random.chance(0.08).then(|| draw_cancel(random, &plan.workflows));
    draw_lifecycle(random, &mut plan);
    plan.needs = Fleet::draw_needs(random);
    draw_placement(random, &mut plan, cluster);

    let submit_at = Time::from_millis(FIRST_SUBMISSION_MS);
    Test { plan, blobs, submit_at, cancel, steers, commands: Vec::new(), secret: false }
}

/// Constant VUs or a constant rate, for a number of seconds in the given range.
pub(super) fn draw_steady_load(random: &mut SplitMix, shortest: u64, longest: u64) -> Load {
    let duration = seconds(between(random, shortest, longest));
    let vus = between_u32(random, 2, 8);
    if random.chance(0.5) {
        return Load::ConstantVus { vus, duration };
    }

    let rate = f64::from(between_u32(random, 4, 12));
    Load::ConstantArrivalRate { rate, duration, max_vus: vus, distribution: Distribution::Even }
}

fn draw_placement(random: &mut SplitMix, plan: &mut Plan, cluster: &Scenario) {
    plan.run.deadline = seconds(130);
    plan.run.priority = one_of(random, &[Priority::Low, Priority::Normal, Priority::High]);

    // A job that asks for all capable workers has too few after any loss.
    if random.chance(0.5) {
        let capable = fewest_capable_workers(plan, cluster).max(1);
        let least = if random.chance(0.6) { capable } else { 1 };
        plan.run.workers = Some(between_u32(random, least, capable));
    }
    if random.chance(0.3) {
        plan.run.cores = Some(between_u32(random, plan.run.workers.unwrap_or(1).into(), 6));
    }

    let dc_count = cluster.datacenters.len();
    plan.run.datacenters = draw_datacenters(random, dc_count);
    plan.run.split = one_of(random, &[Split::Weighted, Split::Even, Split::Each]);
    draw_datacenter_options(random, plan, dc_count);
}

/// The number of workers that can run a plan, in the datacenter that has the fewest.
fn fewest_capable_workers(plan: &Plan, cluster: &Scenario) -> u64 {
    let counts = cluster.datacenters.iter().enumerate().map(|(dc_index, datacenter)| {
        (0..datacenter.workers.len())
            .map(|number| cluster.fleet.profile_of(World::worker_id(dc_index, number)))
            .filter(|profile| profile.can_run(plan))
            .count()
    });
    counts.min().unwrap_or(0) as u64
}

fn draw_node_harm(random: &mut SplitMix) -> Harm {
    let period = seconds(between(random, 2, 25));
    match random.below(20) {
        0..6 => Harm::KillWorker,
        6..12 => Harm::DrainWorker,
        12 => Harm::ReplaceWorker(period),
        13 | 14 => Harm::RestartWorker,
        15 => Harm::FreezeWorker(period),
        16 => Harm::CutOffWorker(period),
        17 => Harm::RestartLeader,
        18 => Harm::KillWorkerAndRestartLeader,
        _ => Harm::RestartOwner,
    }
}

/// Chooses the moment of a fault. The first load is the likeliest victim.
pub(super) fn aim_fault(random: &mut SplitMix, plan: &Plan, harm: Harm) -> AimedFault {
    let workflow = if random.chance(0.4) { 0 } else { pick(random, plan.workflows.len()) };
    let moment = one_of(random, &[Moment::Placed, Moment::Started, Moment::Started, Moment::Ended]);

    let delay_max = match (moment, &plan.workflows[workflow].load) {
        (Moment::Started, Load::Once { .. }) => Duration::from_millis(800),
        (Moment::Started, load) => load.duration() * 2 / 3,
        (Moment::BeforeSubmission | Moment::Placed | Moment::Ended, _) => {
            Duration::from_millis(200)
        }
    };
    let delay = delay_max.mul_f64(random.unit());
    AimedFault { workflow, moment, delay, shard: pick(random, 12), harm }
}

/// Draws the loss of a datacenter, and gives most jobs the time to outlast it.
fn plan_datacenter_loss(random: &mut SplitMix, plan: &mut Plan) -> AimedFault {
    if random.chance(0.8) {
        plan.run.deadline = seconds(300);
    }
    // Only the load of such a job can continue in the other datacenter.
    if random.chance(0.3) {
        plan.run.datacenters = Datacenters::Choose(1);
        plan.run.split = Split::Even;
        plan.workflows[0].load = draw_steady_load(random, 45, 60);
    }

    let pause = seconds(between(random, 1, 15));
    let harm = if random.chance(0.75) { Harm::LoseLedger(pause) } else { Harm::KillDatacenter };
    aim_fault(random, plan, harm)
}

/// Draws a long outage of the gates, during a longer load that has an `abort` threshold.
fn plan_gate_outage(random: &mut SplitMix, plan: &mut Plan) -> AimedFault {
    plan.run.deadline = seconds(300);
    plan.workflows[0].load = draw_steady_load(random, 100, 120);
    plan.thresholds.push(Threshold { abort: true, ..draw_threshold(random) });

    let harm = Harm::CutOffGates(seconds(between(random, 50, 120)));
    let delay = seconds(random.below(10));
    AimedFault { workflow: 0, moment: Moment::Started, delay, shard: 0, harm }
}
