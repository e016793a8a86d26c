//! A short sweep with debug assertions (`.ci/run` adds a longer, optimized one), and a check that
//! traces are the same across processes.

#![expect(clippy::unwrap_used, reason = "a test may fail")]

use std::ops::Range;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use hyperscale_sim::{Kind, Options, Outcome, on_every_core, run};

fn assert_no_violation(seeds: Range<u64>, options: &Options) {
    on_every_core(seeds, |seed| {
        let violation = run(seed, options).violation;
        assert!(violation.is_none(), "{}", violation.unwrap());
    });
}

#[test]
fn chs_01_no_seed_breaks_an_invariant() {
    let options = Options { faults: true, ..Options::default() };
    assert_no_violation(0..6, &options);
}

#[test]
fn chs_01_without_faults_everything_is_counted() {
    assert_no_violation(0..4, &Options::default());
}

#[test]
fn ldr_01_several_managers_break_no_invariant_under_faults() {
    let options = Options { kind: Kind::Cluster, faults: true, ..Options::default() };
    assert_no_violation(0..3, &options);
}

#[test]
fn orp_02_sta_05_nothing_restarts_and_all_is_counted_when_leaders_die() {
    let options = Options { kind: Kind::Cluster, falls: true, ..Options::default() };
    assert_no_violation(0..3, &options);
}

#[test]
fn jobs_continue_on_the_surviving_workers() {
    let options = Options { kind: Kind::Failover, faults: true, ..Options::default() };
    assert_no_violation(0..12, &options);
}

#[test]
fn directed_jobs_follow_their_commands_under_faults() {
    let options = Options { kind: Kind::Director, faults: true, ..Options::default() };
    assert_no_violation(0..8, &options);
}

/// Replays one seed of the director world.
fn assert_direction_holds(seed: u64) {
    let options = Options { kind: Kind::Director, faults: true, ..Options::default() };
    assert_no_violation(seed..seed + 1, &options);
}

#[test]
fn vus_that_a_drain_stops_before_the_first_command_stay_in_the_plan() {
    assert_direction_holds(1_798_992_968);
}

#[test]
fn vus_that_a_move_stops_just_before_the_finish_stay_in_the_plan() {
    assert_direction_holds(1_799_031_111);
}

#[test]
fn a_lost_worker_misses_no_load_after_the_director_has_finished() {
    assert_direction_holds(117);
}

#[test]
fn a_lost_worker_misses_no_load_after_a_finish_that_is_the_only_command() {
    assert_direction_holds(145);
}

#[test]
fn a_lost_worker_leaves_no_gap_if_the_director_has_never_asked_for_vus() {
    assert_direction_holds(1_799_436_779);
}

#[test]
fn the_gap_of_a_drain_excludes_the_time_in_which_directed_vus_still_ran() {
    assert_direction_holds(200);
}

/// Replays one seed of the failover world.
fn assert_failover_holds(seed: u64) {
    let options = Options { kind: Kind::Failover, faults: true, ..Options::default() };
    assert_no_violation(seed..seed + 1, &options);
}

#[test]
fn workflows_on_the_only_core_of_a_job_leave_a_draining_worker_one_by_one() {
    assert_failover_holds(90);
}

#[test]
fn a_teardown_moves_long_after_the_last_worker_has_died() {
    assert_failover_holds(269);
}

#[test]
fn the_gap_of_an_attempt_that_hands_over_while_its_ledger_is_lost_begins_at_its_end() {
    assert_failover_holds(10_093);
}

#[test]
fn the_gap_of_a_ledger_that_is_lost_during_a_handover_begins_when_the_replacement_stops() {
    assert_failover_holds(34_969);
}

#[test]
fn a_cancel_ends_in_time_if_no_datacenter_can_run_the_teardown() {
    assert_failover_holds(10_113);
}

#[test]
fn the_gap_of_a_ledger_that_is_lost_before_any_metrics_begins_when_the_lease_ends() {
    assert_failover_holds(10_239);
}

#[test]
fn a_capable_datacenter_cleans_up_after_a_load_that_another_could_not_run() {
    assert_failover_holds(10_306);
}

#[test]
fn the_gaps_of_a_shard_that_splits_after_its_loss_name_the_lost_worker() {
    assert_failover_holds(10_484);
}

#[test]
fn time_without_load_needs_no_gate_for_abort_thresholds() {
    assert_failover_holds(10_708);
}

#[test]
fn a_new_leader_fails_no_job_before_a_capable_worker_has_found_it() {
    assert_failover_holds(20_426);
}

#[test]
fn a_link_that_closes_after_a_missed_report_does_not_date_the_crash() {
    assert_failover_holds(20_675);
}

#[test]
fn a_job_that_loses_its_only_datacenter_in_a_later_phase_lasts_until_then() {
    assert_failover_holds(21_244);
}

#[test]
fn a_replacement_skips_no_load_for_a_pause_that_was_confirmed_in_time() {
    assert_failover_holds(22_022);
}

#[test]
fn the_delay_of_a_workflow_does_not_pass_while_an_earlier_one_is_prepared() {
    assert_failover_holds(25_611);
}

#[test]
fn a_queued_job_waits_for_a_capable_worker_that_reconnects() {
    assert_failover_holds(27_814);
}

#[test]
fn a_teardown_runs_although_it_starts_at_the_end_of_a_stop_without_gates() {
    assert_failover_holds(27_750);
}

#[test]
fn a_spread_that_was_planned_just_before_a_drain_does_not_interrupt_the_load() {
    assert_failover_holds(31_648);
}

#[test]
fn a_spread_does_not_take_the_cores_of_the_standby_of_another_shard() {
    assert_failover_holds(32_544);
}

#[test]
fn faults_turn_no_clear_failure_into_a_pass() {
    let options = Options { kind: Kind::Twins, faults: true, ..Options::default() };
    let clear = AtomicUsize::new(0);
    on_every_core(0..6, |seed| {
        let Outcome { violation, twins, .. } = run(seed, &options);
        assert!(violation.is_none(), "{}", violation.unwrap());
        clear.fetch_add(usize::from(twins.unwrap().is_clear), Ordering::Relaxed);
    });
    assert!(clear.into_inner() > 0, "no run without faults failed clearly");
}

/// A worker is cut off when a spike is due, which then starts after the time of its threshold.
#[test]
fn a_spike_that_starts_late_passes_no_threshold_on_its_time() {
    let options = Options { kind: Kind::Twins, faults: true, ..Options::default() };

    let twins = run(5_002_443, &options).twins.unwrap();

    assert!(twins.is_clear && twins.verdict == hyperscale_model::Verdict::Inconclusive, "{twins}");
}

/// A worker is cut off, and runs out of shared iterations before its lease ends.
#[test]
fn vus_that_wait_for_iterations_pass_no_threshold_on_that_time() {
    let options = Options { kind: Kind::Twins, faults: true, ..Options::default() };

    let twins = run(1_798_662_717, &options).twins.unwrap();

    assert!(twins.is_clear && twins.verdict == hyperscale_model::Verdict::Inconclusive, "{twins}");
}

/// One workflow uses up the rows while the only attempts of the other are lost before their start.
#[test]
fn iterations_that_never_got_a_row_have_their_cause() {
    let options = Options { kind: Kind::Cluster, faults: true, ..Options::default() };
    assert_no_violation(7_120_397..7_120_398, &options);
}

/// The trace's hash, as printed by a separate process.
fn trace(world: &str, seed: u64) -> String {
    let seeds = format!("{seed}..{}", seed + 1);
    let arguments = ["--seeds", &seeds, "--world", world, "--trace"];
    let output = Command::new(env!("CARGO_BIN_EXE_hyperscale-sim")).args(arguments).output();
    let text = String::from_utf8(output.unwrap().stdout).unwrap();
    text.lines().find(|line| line.starts_with("trace=")).unwrap().to_owned()
}

#[test]
fn chs_02_equal_seeds_give_equal_traces_in_two_processes() {
    for world in ["local", "cluster", "failover"] {
        let first = trace(world, 7);
        assert_eq!(first, trace(world, 7));
        assert_ne!(first, trace(world, 8));
    }
}
