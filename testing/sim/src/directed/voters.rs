//! Small worlds in which only the operator acts: after a job has expired, it resizes ledgers or
//! restores old disk copies.

use super::*;

/// Asserts that the first seed that detects the mutation violates one of these invariants, and that
/// it passes without the mutation.
#[track_caller]
fn assert_detected(mutation: Mutation, invariants: &[&str], gates: usize, faults: &Faults) {
    let broken = |seed, mutation| {
        let tests = vec![test(0, 4, users(1, seconds(1)))];
        let mut scenario = scenario(gates, vec![datacenter(1, &[1])], tests);
        scenario.retention = seconds(2);
        scenario.snapshot_after = 5;
        scenario.faults = faults.clone();
        let mut world = world(scenario, seed, mutation);
        world.run_until(at(70));
        world.violation().map(str::to_owned)
    };

    let (seed, what) =
        (0..40).find_map(|seed| Some((seed, broken(seed, Some(mutation))?))).unwrap();

    assert!(invariants.iter().any(|name| what.starts_with(name)), "seed {seed}: {what}");
    assert_eq!(broken(seed, None), None, "seed {seed}");
}

#[test]
fn voters_change_only_once_the_next_ones_hold_the_results() {
    let faults = Faults { resize: true, mean_interval_ms: 1, ..Faults::default() };
    assert_detected(Mutation::ChangeUnsettled, &["INV-17"], 1, &faults);
}

#[test]
fn a_new_gate_gets_the_results_that_the_ledger_has_forgotten() {
    let faults = Faults { resize: true, mean_interval_ms: 1, ..Faults::default() };
    assert_detected(Mutation::FetchNothing, &["INV-17", "INV-18"], 1, &faults);
}

#[test]
fn a_node_with_an_old_copy_of_its_disk_stops() {
    let faults = Faults { restore: true, mean_interval_ms: 1, ..Faults::default() };
    assert_detected(Mutation::ForgetWitness, &["INV-19"], 3, &faults);
}
