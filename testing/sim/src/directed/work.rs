//! Shared iterations go to whichever worker or datacenter has a free VU.

use hyperscale_metrics::LoadCause;
use hyperscale_plan::{DataIndex, OnEnd, Workflow};

use super::*;
use crate::scenario::jobs::{add_unique_rows, step_that_reads};

/// Three VUs share 300 iterations, in datacenters whose workers have these cores.
fn sharing(workers: &[&[u32]], mutation: Option<Mutation>) -> World {
    let load = Load::SharedIterations { vus: 3, total: 300, max_duration: seconds(56) };
    let datacenters = workers.iter().map(|cores| datacenter(1, cores)).collect();
    let mut world = world(scenario(1, datacenters, vec![test(0, 3, load)]), 31, mutation);
    world.excused_until.all = Time::ZERO;
    world
}

/// A test of which each iteration needs one of that many unique rows.
fn reading_rows(load: Load, rows: u64) -> Test {
    let mut job = test(0, 3, load);
    job.blobs.push(add_unique_rows(&mut job.plan, rows, OnEnd::Stop));
    job.plan.workflows[0].steps.push(step_that_reads(DataIndex(0)));
    job
}

#[test]
fn the_last_rows_are_too_few_and_not_late() {
    for rows in [333, 350, 401] {
        let datacenters = vec![datacenter(1, &[1, 1]), datacenter(1, &[1])];
        let job = reading_rows(arrivals(60.0, seconds(15)), rows);
        let mut world = world(scenario(1, datacenters, vec![job]), 34, None);
        world.excused_until.all = Time::ZERO;

        world.finish();

        let account = &world.result("test-0").summary.account[0];
        let is_late =
            |missing: &hyperscale_results::MissingView| missing.cause == LoadCause::RowsLate;
        assert!(account.iterations == rows && !account.causes.iter().any(is_late), "{account:?}");
    }
}

#[test]
fn uneven_shares_of_vus_run_all_iterations_in_the_time_of_one_machine() {
    // Each VU runs two iterations a second; alone, one would need 75 s for half of them.
    for workers in [&[&[1, 1][..]][..], &[&[1], &[1]], &[&[1], &[1], &[1], &[1]]] {
        let mut world = sharing(workers, None);

        world.finish();

        let account = &world.result("test-0").summary.account[0];
        assert_eq!(
            (account.iterations, account.causes.len()),
            (300, 0),
            "{workers:?}: {account:?}"
        );
    }
}

#[test]
fn wrk_2_work_that_is_left_reaches_a_free_vu() {
    let mut world = sharing(&[&[1], &[1]], Some(Mutation::KeepStocks));

    world.run_until(at(70));

    assert!(
        world.violation().is_some_and(|what| what.starts_with("WRK-2")),
        "{:?}",
        world.violation()
    );
}

#[test]
fn wrk_2_unused_draws_are_taken_from_a_slow_workflow() {
    let broken = |mutation| {
        let mut job = reading_rows(users(1, seconds(40)), 50);
        let slow = &job.plan.workflows[0];
        let fast =
            Workflow { name: "fast".to_owned(), load: arrivals(10.0, seconds(40)), ..slow.clone() };
        job.plan.workflows.push(fast);
        let mut scenario = scenario(1, vec![datacenter(1, &[1, 1])], vec![job]);
        scenario.behavior.pace = 0.1;
        let mut world = world(scenario, 32, mutation);
        world.excused_until.all = Time::ZERO;
        world.run_until(at(60));
        world.violation().map(str::to_owned)
    };

    assert_eq!(broken(None), None);
    assert!(broken(Some(Mutation::KeepDraws)).is_some_and(|what| what.starts_with("WRK-2")));
}

#[test]
fn the_wait_for_a_datacenter_that_has_no_work_left_is_not_part_of_the_test() {
    let load = Load::SharedIterations { vus: 4, total: 80, max_duration: seconds(100) };
    let datacenters = vec![datacenter(1, &[1]), datacenter(1, &[1])];
    let mut world = world(scenario(1, datacenters, vec![test(0, 3, load)]), 33, None);
    world.run_until(at(6));
    let away: BTreeSet<_> =
        world.hosts.values().filter(|host| host.dc_index == Some(1)).map(|host| host.id).collect();
    world.split(|node| usize::from(away.contains(&node)));
    world.run_until(at(40));
    world.heal();

    world.finish();

    let summary = world.result("test-0").summary;
    assert_eq!((summary.totals.iterations, summary.inconclusive), (80, None));
    assert!((10_000..=11_000).contains(&summary.duration_ms), "{}", summary.duration_ms);
}
