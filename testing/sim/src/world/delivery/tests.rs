use hyperscale_model::Time;
use hyperscale_plan::{Load, LoadSteering, Supply};
use hyperscale_wire::DrawOrder;

use super::*;
use crate::Options;
use crate::scenario::Datacenter;
use crate::staged::{at, scenario, seconds, test};

const WORKER: NodeId = World::worker_id(0, 0);

/// A world whose only worker runs this load.
fn running_world(load: Load, mutation: Option<Mutation>) -> World {
    let datacenters = vec![Datacenter { managers: 1, workers: vec![1] }];
    let scenario = scenario(1, datacenters, vec![test(0, 2, load)]);
    let mut world = World::of(scenario, 1, &Options { mutation, ..Options::default() });
    world.run_until(at(6));
    world
}

/// The commands that neither create, start, nor stop an attempt, with a stale fencing token.
fn stale_commands(world: &World) -> Vec<ManagerToWorker> {
    let attempt = world.hosts[&WORKER].engine_attempts().next().unwrap();
    let fence = Fence::NONE;
    let steering = LoadSteering { version: 9, ..LoadSteering::default() };
    let order = DrawOrder { batches: Vec::new(), supply: Supply::UsedUp, recall: None };

    vec![
        ManagerToWorker::Lead { fence },
        ManagerToWorker::LeaseGranted {
            sent_at: Time::from_secs(6),
            fence,
            lease: seconds(60),
            stop: Vec::new(),
            forget: Vec::new(),
            steer: Vec::new(),
            hand_over: Vec::new(),
            orders: Default::default(),
        },
        ManagerToWorker::SteerAttempt { attempt, fence, steering },
        ManagerToWorker::LeaseRows { attempt, fence, until: 1_000_000 },
        ManagerToWorker::SupplyAttempt { attempt, fence, order },
    ]
}

/// Delivers each stale command, and returns the violations.
fn violations_under(mutation: Option<Mutation>) -> Vec<String> {
    let load = Load::SharedIterations { vus: 2, total: 10_000, max_duration: seconds(60) };
    let mut world = running_world(load, mutation);
    let manager = world.managers_at(Some(0))[0];

    let mut violations = Vec::new();
    for command in stale_commands(&world) {
        world.deliver(manager, WORKER, command.into());
        violations.extend(world.violation.take());
    }
    violations
}

#[test]
fn a_worker_ignores_stale_commands() {
    assert_eq!(violations_under(None), Vec::<String>::new());
}

#[test]
fn a_refusal_does_not_hide_that_a_stale_command_was_obeyed() {
    let violations = violations_under(Some(Mutation::ObeyAfterRefusal));

    assert_eq!(violations.len(), 5, "{violations:?}");
    assert!(violations.iter().all(|text| text.contains("obeyed")), "{violations:?}");
}
