//! Execution leases while workers and leaders cannot reach each other.

use hyperscale_wire::{ManagerToWorker, Message};

use super::*;

/// Runs 40 iterations per second for 40 s on two of three workers, and cuts one of the two off.
fn cut_worker(period: u64, mutation: Option<Mutation>) -> (World, NodeId) {
    let mut job = test(0, 3, arrivals(40.0, seconds(40)));
    job.plan.workflows[0].cores = Some(2);
    let datacenters = vec![datacenter(1, &[1, 1, 1])];
    let mut world = world(scenario(1, datacenters, vec![job]), 8, mutation);
    world.run_until(at(8));
    let manager = world.leading_manager().unwrap();
    let busy = world.delivered_from(manager, at(3), |m| {
        matches!(m, Message::ManagerToWorker(ManagerToWorker::StartAttempt { .. }))
    });
    let worker = busy[0].1;
    world.split(|node| usize::from(node == worker));
    let end = world.now + seconds(period);
    world.run_until(end);
    (world, worker)
}

#[test]
fn orp_03_a_worker_whose_leader_is_back_before_its_lease_has_ended_goes_on() {
    let (mut world, worker) = cut_worker(7, None);
    world.heal();

    let outcome = &world.finish()["test-0"];

    assert_eq!(world.oracle.lost(), 0, "nothing was given to anyone else");
    assert_eq!(
        (outcome.requests, outcome.partial),
        (1_600, false),
        "nothing of {worker} is missing"
    );
}

#[test]
fn orp_03_a_worker_goes_on_under_the_next_leader_that_claims_it_in_time() {
    let mut job = test(0, 3, arrivals(40.0, seconds(30)));
    job.plan.workflows[0].cores = Some(2);
    let datacenters = vec![datacenter(3, &[1, 1])];
    let mut world = world(scenario(1, datacenters, vec![job]), 9, None);
    world.run_until(at(10));
    let first = world.leading_manager().unwrap();

    // Longer than the job runs.
    world.freeze(first, seconds(100));
    let outcome = world.finish();

    assert_eq!(world.oracle.lost(), 0, "nothing was restarted");
    assert_eq!((outcome["test-0"].requests, outcome["test-0"].partial), (1_200, false));
}

#[test]
fn orp_03_orp_05_a_lost_worker_has_stopped_and_its_late_metrics_do_not_count() {
    let (mut world, worker) = cut_worker(25, None);
    let requests = world.oracle.requests_of(|node| node == worker);
    assert_eq!(world.oracle.lost(), 1, "the work was reassigned");
    world.heal();
    // Within a second or two, the worker learns that its attempt is closed, and frees its core.
    let end = world.now + seconds(4);
    world.run_until(end);
    let Some(Node::Worker { worker: state, .. }) = &world.hosts[&worker].node else { panic!() };
    assert_eq!((state.running().count(), state.free_cores()), (0, 1));

    let outcome = world.finish();

    // The oracle checks throughout that two attempts of a shard never send at once, and that
    // nothing from a closed attempt is counted.
    let after = world.oracle.requests_of(|node| node == worker);
    assert_eq!(after, requests, "the worker sent load after its replacement had started");
    let outcome = &outcome["test-0"];
    assert!(outcome.partial, "the gap is reported");
    assert!((1_200..1_600).contains(&outcome.requests), "{outcome:?}");
}

#[test]
fn orp_05_mutations_that_send_load_twice_are_detected() {
    let broken = [Mutation::IgnoreLease, Mutation::EarlyRedispatch].map(|mutation| {
        let (mut world, _) = cut_worker(25, Some(mutation));
        world.heal();
        let end = world.now + seconds(20);
        world.run_until(end);
        world.violation().map(str::to_owned)
    });

    for what in broken {
        assert!(what.as_deref().is_some_and(|what| what.starts_with("INV-15")), "{what:?}");
    }
}

/// Clones the only worker while it sends 40 iterations per second for 30 s.
fn clone_busy_worker(mutation: Option<Mutation>) -> World {
    let job = test(0, 3, arrivals(40.0, seconds(30)));
    let mut world = world(scenario(1, vec![datacenter(1, &[1])], vec![job]), 8, mutation);
    world.run_until(at(8));

    world.clone_worker(World::worker_id(0, 0));
    world.run_until(at(25));
    world
}

#[test]
fn a_cloned_worker_is_a_separate_worker_and_adds_no_load() {
    let mut world = clone_busy_worker(None);

    let outcome = &world.finish()["test-0"];

    assert_eq!(world.all(Role::Worker).len(), 2);
    assert_eq!((world.oracle.lost(), outcome.partial), (0, false));
    assert_eq!(world.oracle.requests_of(|node| node == World::worker_id(0, 0)), outcome.requests);
    assert_eq!(world.oracle.requests_of(|node| node != World::worker_id(0, 0)), 0);
}

#[test]
fn a_clone_that_keeps_the_node_id_exceeds_the_planned_load() {
    let world = clone_busy_worker(Some(Mutation::TrustCopiedIdentity));

    let violation = world.violation();

    assert!(violation.is_some_and(|text| text.starts_with("INV-15")), "{violation:?}");
}
