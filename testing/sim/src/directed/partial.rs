//! Stops and results that must be delivered during a partial network partition.

use hyperscale_wire::StopMode;

use super::*;
use crate::scenario::jobs::Cancel;

/// A job whose owner crashes, and which is cancelled long after the takeover.
fn cancelled_after_a_takeover(mutation: Option<Mutation>) -> World {
    let mut job = test(0, 3, users(4, seconds(100)));
    job.cancel =
        Some(Cancel { after: seconds(60), workflows: Vec::new(), mode: StopMode::Graceful });
    let mut world = world(scenario(3, vec![datacenter(1, &[2])], vec![job]), 11, mutation);
    world.run_until(at(10));
    world.crash(owner(&world));
    world
}

#[test]
fn can_07_a_cancel_reaches_the_datacenters_of_a_job_that_was_taken_over() {
    let mut world = cancelled_after_a_takeover(None);
    let outcome = world.finish();
    assert_eq!(outcome["test-0"].status, "cancelled");
    assert!(world.now < at(75), "{}", world.now);

    let mut world = cancelled_after_a_takeover(Some(Mutation::LoseCancel));
    world.run_until(at(130));
    let broken = world.violation().unwrap();
    assert!(broken.contains("but its datacenter has not received the stop"), "{broken}");
}

/// A job that is cancelled while no gate reaches its datacenter.
fn cancelled_while_unreachable(mutation: Option<Mutation>) -> World {
    let mut job = test(0, 3, users(4, seconds(100)));
    job.cancel =
        Some(Cancel { after: seconds(20), workflows: Vec::new(), mode: StopMode::Graceful });
    let mut world = world(scenario(3, vec![datacenter(1, &[2])], vec![job]), 13, mutation);
    world.run_until(at(15));
    world.split(|node| usize::from(node.0 > 3));
    world
}

#[test]
fn can_06_a_cancel_waits_a_minute_for_a_datacenter_that_no_gate_reaches() {
    let mut world = cancelled_while_unreachable(None);
    let outcome = world.finish();
    assert_eq!((outcome["test-0"].status.as_str(), outcome["test-0"].partial), ("cancelled", true));
    assert!(world.now > at(80) && world.now < at(95), "{}", world.now);

    let mut world = cancelled_while_unreachable(Some(Mutation::AwaitSilent));
    world.run_until(at(130));
    let broken = world.violation().unwrap();
    assert!(broken.contains("CAN-06"), "{broken}");
}

/// A job that ends while its datacenter reaches only a gate that does not know the job.
fn ends_at_an_uninformed_gate(mutation: Option<Mutation>) -> World {
    let job = test(0, 5, arrivals(10.0, seconds(20)));
    let mut world = world(scenario(3, vec![datacenter(1, &[2])], vec![job]), 12, mutation);
    world.run_until(at(4));
    world.split(|node| usize::from(node.0 == 3));
    world.run_until(at(12));
    // Now the third gate is alone with the datacenter.
    world.network.cuts.clear();
    world.release();
    world.split(|node| usize::from(node.0 <= 2));
    world.run_until(at(40));
    world.heal();
    world
}

#[test]
fn a_part_result_is_kept_until_a_gate_that_knows_the_job_receives_it() {
    let outcome = ends_at_an_uninformed_gate(None).finish();
    let outcome = &outcome["test-0"];
    assert_eq!(
        (outcome.status.as_str(), outcome.partial, outcome.requests),
        ("completed", false, 200)
    );

    let mut world = ends_at_an_uninformed_gate(Some(Mutation::ForgetUnheard));
    world.run_until(at(300));
    let is_whole = world.violation().is_none() && world.finish()["test-0"] == *outcome;
    assert!(!is_whole, "nothing shows that its end was thrown away");
}

/// A job that is cancelled after its owner has permanently lost the datacenter, which the other
/// gates still reach.
fn out_of_its_owners_reach(mutation: Option<Mutation>) -> World {
    let mut job = test(0, 5, users(4, seconds(100)));
    job.cancel =
        Some(Cancel { after: seconds(20), workflows: Vec::new(), mode: StopMode::Graceful });
    let mut world = world(scenario(3, vec![datacenter(1, &[2])], vec![job]), 14, mutation);
    world.run_until(at(8));
    let gate = owner(&world);
    let manager = world.all(Role::Manager)[0];
    world.cut(gate, manager);
    world
}

#[test]
fn res_07_a_job_moves_to_a_gate_that_reaches_its_datacenter() {
    let mut world = out_of_its_owners_reach(None);
    let outcome = world.finish();
    assert_eq!(
        (outcome["test-0"].status.as_str(), outcome["test-0"].partial),
        ("cancelled", false)
    );
    assert!(world.now < at(35), "{}", world.now);

    let mut world = out_of_its_owners_reach(Some(Mutation::KeepJobs));
    world.run_until(at(60));
    assert!(!world.oracle.is_over(), "nothing shows that the job stayed where it was");
}
