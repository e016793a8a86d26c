//! The sharing world: jobs compete for cores and work, while attempts stall, strain their cores, or
//! start slowly.
//!
//! Every fault of a node or link excuses the bounds of the `SHR` and `WRK` invariants for about a
//! minute. So the only such fault here is a drain.

use hyperscale_manager::Sizing;
use hyperscale_model::{OverloadState, SplitMix};
use hyperscale_plan::{DataIndex, Distribution, Load, OnEnd, Workflow};

use super::draw::{aim_fault, draw_steady_load};
use super::harm::Harm;
use super::run_case;
use crate::Options;
use crate::random::{between, between_u32, one_of, pick};
use crate::scenario::jobs::{SteerRequest, Test, add_unique_rows, step_that_reads};
use crate::scenario::phases::add_workflow;
use crate::scenario::{Datacenter, Scenario};
use crate::staged::{at, scenario, seconds, test};
use crate::world::RunRecord;

/// By this second, the start of the cluster has stopped excusing delays.
const FIRST_SUBMISSION: u64 = 26;

/// Simulates one seed.
pub(crate) fn run(seed: u64, options: &Options) -> RunRecord {
    let random = &mut SplitMix::new(seed);
    let mut scenario = draw_cluster(random);
    let mut first = test(0, FIRST_SUBMISSION, draw_steady_load(random, 35, 60));
    first.plan.run.deadline = seconds(200);
    scenario.tests.push(first);

    let mut faults = Vec::new();
    match random.below(11) {
        0 => add_paused_job_with_rival(random, &mut scenario),
        1 => share_iterations(random, &mut scenario),
        2 => share_unique_rows(random, &mut scenario),
        3 => {
            limit_cores(random, &mut scenario);
            faults.push(aim_fault(random, &scenario.tests[0].plan, Harm::DrainWorker));
        }
        4 => strain_cores(random, &mut scenario),
        5 => prepare_slowly(random, &mut scenario),
        6 => scenario.behavior.quirks.stalls = one_of(random, &[0.5, 1.0]),
        7 => lose_cores(random, &mut scenario),
        8 => overload_leader(random, &mut scenario),
        9 => {
            // Without a standby, the load would pause for as long as its successor prepares.
            scenario.behavior.quirks.slow = 1.0;
            faults.push(aim_fault(random, &scenario.tests[0].plan, Harm::DrainWorker));
        }
        _ => scale_up(random, &mut scenario.tests[0]),
    }

    // Some seeds combine two kinds of trouble.
    match random.below(10) {
        0 => scenario.behavior.quirks.strained = 0.6,
        1 => overload_leader(random, &mut scenario),
        _ => {}
    }
    run_case(scenario, faults, seed, options)
}

fn draw_cluster(random: &mut SplitMix) -> Scenario {
    let workers = (0..between(random, 2, 3)).map(|_| one_of(random, &[1, 1, 2])).collect();
    let mut scenario = scenario(1, vec![Datacenter { managers: 1, workers }], Vec::new());
    scenario.sharing.sizing = Sizing::Need;
    scenario.behavior.quirks.seed = random.next_u64();
    scenario
}

/// Lets the first job take all cores and then pause for about a minute, while a second job waits.
fn add_paused_job_with_rival(random: &mut SplitMix, scenario: &mut Scenario) {
    let all_cores = scenario.datacenters[0].workers.iter().sum();
    let paused_after = between(random, 2, 8);
    let resumed_after = paused_after + between(random, 30, 80);

    let first = &mut scenario.tests[0];
    first.plan.workflows[0].load = Load::ConstantVus { vus: all_cores * 2, duration: seconds(15) };
    first.steers = vec![
        SteerRequest { after: seconds(paused_after), pause: Some(true), scale: Vec::new() },
        SteerRequest { after: seconds(resumed_after), pause: Some(false), scale: Vec::new() },
    ];

    let submitted = FIRST_SUBMISSION + between(random, 1, 10);
    scenario.tests.push(test(1, submitted, draw_steady_load(random, 10, 60)));
    for Test { plan, .. } in &mut scenario.tests {
        plan.run.cores = Some(all_cores);
    }
}

/// Lets a few VUs share their iterations across two datacenters, whose shares are often uneven.
fn share_iterations(random: &mut SplitMix, scenario: &mut Scenario) {
    scenario.datacenters.push(Datacenter { managers: 1, workers: vec![1] });

    let vus = one_of(random, &[2, 3, 3, 5]);
    let total = u64::from(vus) * between(random, 60, 110);
    let load = Load::SharedIterations { vus, total, max_duration: seconds(60) };
    scenario.tests[0].plan.workflows[0].load = load;
}

/// Lets slow VUs and a second workflow draw the same unique rows.
fn share_unique_rows(random: &mut SplitMix, scenario: &mut Scenario) {
    scenario.behavior.pace = one_of(random, &[0.1, 0.1, 1.0]);

    let Test { plan, blobs, .. } = &mut scenario.tests[0];
    plan.workflows[0].load = Load::ConstantVus { vus: 1, duration: seconds(40) };
    blobs.push(add_unique_rows(plan, between(random, 30, 100), OnEnd::Stop));
    plan.workflows[0].steps.push(step_that_reads(DataIndex(0)));

    let load = draw_rate(random, 40);
    let second = Workflow { name: "second".to_owned(), load, ..plan.workflows[0].clone() };
    add_workflow(plan, second);
}

/// Gives the client a quota that its job fills, sometimes with two workflows on the same cores.
fn limit_cores(random: &mut SplitMix, scenario: &mut Scenario) {
    scenario.sharing.cores_max = Some(between_u32(random, 1, 2));
    scenario.behavior.quirks.strained = one_of(random, &[0.0, 1.0, 1.0]);

    if random.chance(0.5) {
        let plan = &mut scenario.tests[0].plan;
        let load = draw_steady_load(random, 35, 60);
        let second = Workflow { name: "second".to_owned(), load, ..plan.workflows[0].clone() };
        add_workflow(plan, second);
    }
}

/// Makes a rate spread to more and more cores.
fn strain_cores(random: &mut SplitMix, scenario: &mut Scenario) {
    scenario.behavior.quirks.strained = 1.0;
    scenario.tests[0].plan.workflows[0].load = draw_rate(random, 30);
}

/// Lets attempts prepare slowly, with or without progress, in a job that has little time to spare.
fn prepare_slowly(random: &mut SplitMix, scenario: &mut Scenario) {
    let quirks = &mut scenario.behavior.quirks;
    quirks.slow = 0.3;
    quirks.silent = 1.0;

    let plan = &mut scenario.tests[0].plan;
    plan.run.deadline = plan.workflows[0].load.duration() + seconds(between(random, 1, 5));
}

/// Lets cores fail, often during a fixed number of iterations that the next attempt must continue.
fn lose_cores(random: &mut SplitMix, scenario: &mut Scenario) {
    scenario.behavior.core_loss = 0.02;
    if random.chance(0.7) {
        let vus = between_u32(random, 1, 4);
        let iterations = between(random, 30, 60);
        let load = Load::PerVuIterations { vus, iterations, max_duration: seconds(90) };
        scenario.tests[0].plan.workflows[0].load = load;
    }
}

fn overload_leader(random: &mut SplitMix, scenario: &mut Scenario) {
    let from = FIRST_SUBMISSION + between(random, 3, 10);
    // The first state is the healthy one.
    let state = OverloadState::ALL[1 + pick(random, 3)];
    scenario.sharing.overload = Some((at(from), at(from + between(random, 15, 30)), state));
}

/// Raises the load above the planned one, within its ceiling.
fn scale_up(random: &mut SplitMix, Test { plan, steers, .. }: &mut Test) {
    let workflow = &mut plan.workflows[0];
    workflow.ceiling = Some(300);

    let scale = vec![(workflow.name.clone(), format!("{}%", between(random, 150, 300)))];
    steers.push(SteerRequest { after: seconds(between(random, 2, 20)), pause: None, scale });
}

fn draw_rate(random: &mut SplitMix, length: u64) -> Load {
    let rate = f64::from(between_u32(random, 8, 36));
    let duration = seconds(length);
    Load::ConstantArrivalRate { rate, duration, max_vus: 100, distribution: Distribution::Even }
}
