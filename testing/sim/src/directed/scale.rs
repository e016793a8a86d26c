//! Merged metrics of many workers, while leaders and owners change.

use hyperscale_wire::ManagerToGate;

use super::*;

const LOAD_SECONDS: u64 = 30;

/// Runs one VU on each worker. A leading manager crashes, and then the job's owner.
fn run(datacenters: usize, workers_each: usize, mutation: Option<Mutation>) -> World {
    let vus = u32::try_from(datacenters * workers_each).unwrap();
    let datacenters = vec![datacenter(3, &vec![1; workers_each]); datacenters];
    let job = test(0, 8, users(vus, seconds(LOAD_SECONDS)));
    let mut world = world(scenario(3, datacenters, vec![job]), 5, mutation);

    world.run_until(at(16));
    world.crash(world.leading_manager().unwrap());
    world.run_until(at(26));
    world.crash(owner(&world));
    world
}

fn check_exact_totals(datacenters: usize, workers_each: usize) {
    let mut world = run(datacenters, workers_each, None);

    let outcome = world.finish();

    let mut reported = BTreeMap::new();
    for (.., message) in &world.delivered {
        if let Message::Delta(delta) = message {
            reported.insert((delta.attempt, delta.seq), delta.stats.stats.requests());
        }
    }
    let attempts: BTreeSet<_> = reported.keys().map(|(attempt, _)| attempt).collect();
    assert_eq!(attempts.len(), datacenters * workers_each, "no load has restarted");

    let requests = reported.values().sum();
    assert_eq!((outcome["test-0"].requests, outcome["test-0"].partial), (requests, false));
    let merged = world.delivered.iter().filter_map(|(.., message)| match message {
        Message::ManagerToGate(ManagerToGate::Batch { batch, .. }) => Some(batch.deltas.len()),
        _ => None,
    });
    assert_eq!(merged.max(), Some(workers_each));
}

#[test]
fn merged_metrics_count_once_after_a_change_of_leader_and_of_owner() {
    check_exact_totals(2, 12);
}

#[test]
fn a_batch_that_counts_twice_is_detected() {
    let mut world = run(2, 12, Some(Mutation::CountDuplicates));

    world.run_until(at(120));

    let violation = world.violation().unwrap();
    assert!(violation.contains("requests"), "{violation}");
}

#[test]
#[ignore = "it takes minutes, and several GiB of memory"]
fn ten_thousand_workers_in_ten_datacenters() {
    check_exact_totals(10, 1_000);
}
