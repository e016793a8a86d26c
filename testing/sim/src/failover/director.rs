//! The director world: a client sets the VUs of a running job, and then ends it or falls silent.
//!
//! Cases begin as those of the failover world. Some get the random faults of the cluster world
//! instead of the aimed ones.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_api::Directive;
use hyperscale_model::{SplitMix, Time};
use hyperscale_plan::{Director, Load, Plan, Rounding, Split, Stage};

use super::draw::{aim_fault, draw_case};
use super::run_case;
use crate::random::{between, between_u32, one_of};
use crate::scenario::Scenario;
use crate::scenario::jobs::{Command, Test, plain_workflow};
use crate::scenario::phases::add_workflow;
use crate::staged::seconds;
use crate::world::{RunRecord, World};
use crate::{Kind, Options};

/// Random faults end at this time, when most jobs have ended too.
const CALM: Time = Time::from_secs(80);

/// Simulates one seed.
pub(crate) fn run(seed: u64, options: &Options) -> RunRecord {
    let mut random = SplitMix::new(seed.rotate_left(24) ^ 0xd1);
    let (mut scenario, mut faults) = draw_case(seed);
    make_directed(&mut random, &mut scenario.tests[0]);
    if seed % 8 == 3 {
        lose_director_early(&mut random, &mut scenario.tests[0]);
    }

    if seed % 8 == 7 {
        add_random_faults(seed, options, &mut scenario);
        return World::of(scenario, seed, options).run();
    }

    for fault in &mut faults {
        *fault = aim_fault(&mut random, &scenario.tests[0].plan, fault.harm);
    }
    run_case(scenario, faults, seed, options)
}

/// Takes the faults and the replicated ledgers from the cluster world of the same seed.
fn add_random_faults(seed: u64, options: &Options, scenario: &mut Scenario) {
    let cluster = Scenario::draw(seed, Kind::Cluster, options.faults);
    scenario.gates = cluster.gates.min(3);
    scenario.datacenters[0].managers = cluster.datacenters[0].managers.min(3);
    scenario.snapshot_after = cluster.snapshot_after;
    scenario.behavior = cluster.behavior;
    scenario.faults = cluster.faults;

    scenario.calm = CALM;
    scenario.min_end = CALM;
    scenario.limit(options);
}

/// Gives a test new workflows and a director. Its placement, pauses, and cancellation remain.
fn make_directed(random: &mut SplitMix, test: &mut Test) {
    let Test { plan, blobs, cancel, steers, commands, .. } = test;
    // Only a long load outlasts the wait for a silent director.
    let duration = seconds(one_of(random, &[25, 40, 60, 120]));

    plan.workflows.clear();
    plan.steps.clear();
    for index in 0..one_of(random, &[1, 1, 2]) {
        add_workflow(plan, plain_workflow(format!("w{index}"), draw_load(random, duration)));
    }
    if let Some(cancel) = cancel {
        cancel.workflows.retain(|name| plan.workflows.iter().any(|known| known.name == *name));
    }

    // Directed jobs support neither data rows, nor copies of the load, nor scaling.
    plan.data.clear();
    blobs.clear();
    if plan.run.split == Split::Each {
        plan.run.split = Split::Even;
    }
    steers.retain(|steer| steer.pause.is_some());
    steers.iter_mut().for_each(|steer| steer.scale.clear());

    let runs_until_stopped = random.chance(0.5);
    plan.policies.runs_until_stopped = runs_until_stopped;
    let marked = plan.set_director(one_of(random, &[Director::Optional, Director::Required]));
    assert_eq!(marked, Ok(()), "the drawn plan must allow a director");

    *commands = draw_commands(random, plan, duration);
}

/// Lets a director die early in a long job that needs it. Few other jobs outlast the wait for it.
fn lose_director_early(random: &mut SplitMix, Test { plan, commands, cancel, .. }: &mut Test) {
    for workflow in &mut plan.workflows {
        workflow.load = draw_load(random, seconds(120));
    }
    let marked = plan.set_director(Director::Required);
    assert_eq!(marked, Ok(()), "the drawn plan must allow a director");

    let dies_after = seconds(between(random, 2, 20));
    commands.retain(|command| command.after < dies_after && !command.directive.finish);
    *cancel = None;
}

/// The load that applies until the first command.
fn draw_load(random: &mut SplitMix, duration: Duration) -> Load {
    let vus = between_u32(random, 1, 8);
    match random.below(3) {
        0 => Load::ConstantVus { vus, duration },
        1 => Load::ExternallyControlled { vus: 0, max_vus: vus, duration },
        _ => Load::RampingVus {
            start_vus: 1,
            stages: vec![Stage { to: vus, over: duration }],
            graceful_ramp_down: Duration::ZERO,
            rounding: Rounding::Nearest,
        },
    }
}

/// Draws commands until a random time, at which the director ends the job or dies.
fn draw_commands(random: &mut SplitMix, plan: &Plan, duration: Duration) -> Vec<Command> {
    let end = duration.mul_f64(random.unit() * 1.2);
    let interval_max_ms = one_of(random, &[2_000, 10_000, 25_000]);
    let finishes = random.chance(0.6);

    let mut commands = Vec::new();
    let mut after = Duration::ZERO;
    for sequence in 1.. {
        after += Duration::from_millis(between(random, 0, interval_max_ms));
        let is_last = after >= end;
        let finish = is_last && finishes;
        // A command without VUs only shows that the director is alive.
        let vus =
            if finish || random.chance(0.2) { BTreeMap::new() } else { draw_vus(random, plan) };

        commands.push(Command { after, directive: Directive { sequence, vus, finish } });
        if is_last {
            break;
        }
    }
    commands
}

fn draw_vus(random: &mut SplitMix, plan: &Plan) -> BTreeMap<String, u32> {
    let most = one_of(random, &[0, 3, 12, 12, 30]);
    let names = plan.workflows.iter().map(|workflow| workflow.name.clone());
    names.map(|name| (name, between_u32(random, 0, most))).collect()
}
