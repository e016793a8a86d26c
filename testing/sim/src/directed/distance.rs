//! Nodes that are far apart.
//!
//! `test(n, second, load)` is the job `test-n`, which is submitted at that second. `scenario` takes
//! the number of gates first, `datacenter` the number of managers and the cores of each worker, and
//! `world` a seed and an optional deliberate bug. `finish` runs until all jobs have ended, and
//! returns their outcomes by name. A *part* is what one datacenter runs of a job.

use hyperscale_wire::{GateToManager, Message};

use super::*;

/// Gates on three continents and datacenters on two others, all `one_way` apart. Jitter can double
/// the delay.
fn wide(one_way: Duration, tests: Vec<Test>) -> World {
    let datacenters = vec![datacenter(3, &[2, 2]), datacenter(3, &[2, 2])];
    let wide = Scenario { distance: one_way, ..scenario(3, datacenters, tests) };
    world(wide, 1, None)
}

#[test]
fn tmo_07_distant_nodes_are_not_considered_late_or_dead() {
    // Each link adds up to 20 ms before jitter, so round trips take about 260 to 600 ms.
    let one_way = Duration::from_millis(130);
    let jobs = (0..8).map(|n| test(n, 10 + n as u64 * 4, arrivals(10.0, seconds(10)))).collect();
    let mut world = wide(one_way, jobs);
    world.run_until(at(9));
    let leader = world.leading_gate().expect("a gate leads by now");
    let term = world.term(leader);

    world.run_until(at(65));
    assert!(world.is_quiet(), "the last job ends in time");
    let outcome = world.finish();

    assert_eq!(outcome.len(), 8);
    for (name, outcome) in &outcome {
        assert_eq!((outcome.status.as_str(), outcome.partial), ("completed", false), "{name}");
        assert_eq!(outcome.requests, 100, "{name}");
    }
    assert_eq!((world.leading_gate(), world.term(leader)), (Some(leader), term), "same leader");
    let mut offers: BTreeMap<String, usize> = BTreeMap::new();
    for (.., message) in &world.delivered {
        if let Message::GateToManager(GateToManager::OfferPart(offer)) = message {
            *offers.entry(format!("{:?}", offer.part)).or_default() += 1;
        }
    }
    // Each of the eight jobs has a part in both datacenters. A gate would repeat an offer if it
    // took the slow response for a lost one.
    assert_eq!(offers.len(), 16);
    assert!(offers.values().all(|times| *times == 1), "no offer is treated as lost: {offers:?}");
}

#[test]
fn tmo_07_a_gate_that_dies_far_away_is_found_dead_as_soon_as_a_near_one() {
    let jobs = (0..6).map(|n| test(n, 10 + n as u64 * 4, arrivals(10.0, seconds(10)))).collect();
    let mut world = wide(Duration::from_millis(100), jobs);
    world.run_until(at(20));
    let leader = world.leading_gate().expect("a gate leads by now");

    world.split(|node| usize::from(node == leader));
    let died = world.now;
    while world.leading_gate().is_none_or(|gate| gate == leader) {
        assert!(world.now < died + seconds(12), "nobody leads");
        let soon = world.now + Duration::from_millis(100);
        world.run_until(soon);
    }
    let took = world.now - died;
    assert!(took <= seconds(6), "{took:?}");
    world.heal();
    assert_eq!(world.finish().len(), 6);
}

#[test]
fn parts_of_a_job_start_at_once_however_far_apart_their_datacenters_are() {
    let jobs = (0..8).map(|n| test(n, 30 + n as u64 * 4, arrivals(10.0, seconds(3)))).collect();
    let datacenters = vec![datacenter(1, &[2, 2]), datacenter(1, &[2, 2])];
    let mut world = world(scenario(1, datacenters, jobs), 1, None);
    // The node IDs of the second datacenter start at 200.
    let is_far = |node: NodeId| node.0 >= 200;
    for (&(a, b), link) in &mut world.network.links {
        if is_far(a) != is_far(b) {
            link.delay = Duration::from_millis(150);
        }
    }
    world.run_until(at(70));
    assert_eq!(world.finish().len(), 8);

    // For each job, this has the start time that the first `StartPart` gives to its far (`true`)
    // and its near part. `at` is the arrival time of the message.
    let mut starts: BTreeMap<_, BTreeMap<bool, Time>> = BTreeMap::new();
    for (at, _, to, message) in &world.delivered {
        if let Message::GateToManager(GateToManager::StartPart { part, start_in, .. }) = message {
            let of_job = starts.entry(part.job).or_default();
            of_job.entry(is_far(*to)).or_insert(*at + *start_in);
        }
    }
    assert_eq!(starts.len(), 8);
    // This is how many milliseconds after the near part the far part starts.
    let late = |of_job: &BTreeMap<bool, Time>| {
        of_job[&true].as_nanos() as f64 / 1e6 - of_job[&false].as_nanos() as f64 / 1e6
    };
    let late: Vec<f64> = starts.values().map(late).collect();
    // The gate delays the near part by half the difference between the mean round-trip times. An
    // error remains, because a message to the far datacenter takes anywhere from 150 to 300 ms.
    assert!(late.iter().all(|ms| ms.abs() <= 100.0), "{late:?}");
}
