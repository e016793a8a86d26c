//! Jobs that share a datacenter. Each test also shows that its invariant detects a mutation.
//!
//! `test(n, second, load)` is the job `test-n`, which is submitted at that second, and `arrivals`
//! takes a rate per second. A *part* is what one datacenter runs of a job, and a *mutation* is a
//! deliberate bug. `world.delivered` lists all messages with their arrival times.

use hyperscale_manager::Sizing;
use hyperscale_model::OverloadState;
use hyperscale_wire::ManagerToGate;

use super::*;
use crate::scenario::jobs::SteerRequest;
use crate::sharing::{Quirks, Sharing};

/// A second by which faults during startup have stopped excusing delays.
const CALM: u64 = 30;

/// One gate and one manager, which gives jobs only the cores that they need. `workers` has the
/// cores of each worker, and `quirks` the probabilities that attempts stall or are otherwise slow.
fn by_need(workers: &[u32], tests: Vec<Test>, quirks: Quirks) -> Scenario {
    let mut scenario = scenario(1, vec![datacenter(1, workers)], tests);
    scenario.sharing.sizing = Sizing::Need;
    scenario.behavior.quirks = quirks;
    scenario
}

/// Asserts that the mutation violates the invariant, then runs the scenario without the mutation.
#[track_caller]
fn run_after_detecting(
    scenario: Scenario,
    mutation: Mutation,
    invariant: &str,
) -> (World, BTreeMap<String, JobOutcome>) {
    let mut broken = world(scenario.clone(), 1, Some(mutation));
    broken.run_until(at(CALM + 100));
    assert!(
        broken.violation().is_some_and(|what| what.starts_with(invariant)),
        "{:?}",
        broken.violation()
    );
    let mut world = world(scenario, 1, None);
    world.run_until(at(CALM + 20));
    let outcome = world.finish();
    (world, outcome)
}

fn steer(after: u64, pause: Option<bool>, scale: Option<&str>) -> SteerRequest {
    let scale = scale.map(|amount| ("w".to_owned(), amount.to_owned())).into_iter().collect();
    SteerRequest { after: seconds(after), pause, scale }
}

impl World {
    /// The highest number of cores in any part report.
    fn most_cores(&self) -> u32 {
        let reports = self.delivered.iter().filter_map(|(.., message)| match message {
            Message::ManagerToGate(ManagerToGate::PartReport(report)) => Some(report.cores),
            _ => None,
        });
        reports.max().unwrap()
    }
}

#[test]
fn a_lost_core_takes_at_most_one_window_with_it() {
    let load = arrivals(20.0, seconds(30));
    let mut scenario = by_need(&[2, 2], vec![test(0, 3, load)], Quirks::default());
    scenario.behavior.core_loss = 0.02;
    let [sound, broken] = [None, Some(Mutation::HoardWindows)].map(|mutation| {
        let mut world = world(scenario.clone(), 1, mutation);
        world.run_until(at(90));
        assert!(world.oracle.is_over(), "{}", world.oracle.open_jobs());
        world.oracle.check_final_state(&world.hosts)
    });

    assert_eq!(sound, Ok(()));
    assert!(
        broken.as_ref().is_err_and(|error| error.to_string().starts_with("INV-16")),
        "{broken:?}"
    );
}

#[test]
fn thirty_small_jobs_run_at_once_on_four_cores() {
    let tests = (0..30).map(|number| test(number, 3, arrivals(5.0, seconds(20)))).collect();
    let mut world = world(by_need(&[2, 2], tests, Quirks::default()), 1, None);

    world.run_until(at(27));

    assert!(world.oracle.is_over(), "{}", world.oracle.open_jobs());
    let outcome = world.finish();
    assert_eq!(
        outcome.values().filter(|job| (job.requests, job.partial) == (100, false)).count(),
        30
    );
}

#[test]
fn a_rate_that_saturates_its_core_spreads_and_runs_each_iteration_once() {
    let strained = Quirks { strained: 1.0, ..Quirks::default() };
    let scenario = by_need(&[1, 1, 2], vec![test(0, CALM, arrivals(36.0, seconds(30)))], strained);

    let (world, outcome) = run_after_detecting(scenario, Mutation::SplitEarly, "INV-15");

    assert_eq!(world.most_cores(), 4);
    assert_eq!((outcome["test-0"].requests, outcome["test-0"].partial), (1_080, false));
}

#[test]
fn a_job_does_not_grow_beyond_its_clients_core_limit() {
    let strained = Quirks { strained: 1.0, ..Quirks::default() };
    let mut job = test(0, CALM, users(8, seconds(80)));
    job.plan.workflows[0].graceful_stop = seconds(10);
    let mut scenario = by_need(&[4, 4], vec![job], strained);
    scenario.sharing.cores_max = Some(3);

    let (world, outcome) = run_after_detecting(scenario, Mutation::IgnoreAllowance, "SHR-2");

    assert_eq!((world.most_cores(), outcome["test-0"].status.as_str()), (3, "completed"));
}

#[test]
fn a_paused_job_lends_its_cores_and_resumes_when_it_has_them_back() {
    let mut tests = vec![
        test(0, CALM, arrivals(9.0, seconds(10))),
        test(1, CALM + 8, arrivals(9.0, seconds(60))),
    ];
    tests.iter_mut().for_each(|test| test.plan.run.cores = Some(2));
    tests[0].steers = vec![steer(4, Some(true), None), steer(60, Some(false), None)];

    let (_, outcome) = run_after_detecting(
        by_need(&[1, 1], tests, Quirks::default()),
        Mutation::KeepCores,
        "SHR-3",
    );

    assert_eq!((outcome["test-0"].requests, outcome["test-0"].partial), (90, false));
    assert_eq!((outcome["test-1"].requests, outcome["test-1"].partial), (540, false));
}

#[test]
fn mem_07_an_attempt_without_progress_is_given_to_another_worker() {
    let stalls = Quirks { stalls: 1.0, ..Quirks::default() };
    let scenario = by_need(&[1, 1], vec![test(0, CALM, arrivals(9.0, seconds(90)))], stalls);

    let (_, outcome) = run_after_detecting(scenario, Mutation::HideStalls, "SHR-4");

    assert_eq!(outcome["test-0"].status, "failed", "the job stalls on every worker");
}

#[test]
fn tmo_06_a_slow_preparation_gets_more_time_only_if_it_shows_progress() {
    let mut job = test(0, CALM, arrivals(9.0, seconds(20)));
    job.plan.run.deadline = seconds(23);
    let with = |quirks| by_need(&[1], vec![job.clone()], quirks);
    let mut slow = world(with(Quirks { slow: 1.0, ..Quirks::default() }), 1, None);
    slow.run_until(at(CALM + 5));

    let silent = with(Quirks { silent: 1.0, ..Quirks::default() });
    let (_, outcome) = run_after_detecting(silent, Mutation::FakeProgress, "SHR-5");

    assert_eq!(outcome["test-0"].status, "timed_out");
    let outcome = &slow.finish()["test-0"];
    assert_eq!((outcome.status.as_str(), outcome.requests), ("completed", 180));
}

#[test]
fn bpr_05_an_overloaded_leader_gets_longer_windows_refuses_new_parts_and_loses_nothing() {
    let tests =
        vec![test(0, 3, arrivals(9.0, seconds(70))), test(1, CALM + 5, arrivals(9.0, seconds(5)))];
    // The manager is overloaded between these two times, and the second job arrives meanwhile.
    let overload = Some((at(CALM), at(CALM + 30), OverloadState::Overloaded));
    let scenario = by_need(&[1], tests, Quirks::default());
    let scenario = Scenario { sharing: Sharing { overload, ..scenario.sharing }, ..scenario };

    // SHR-6 requires an overloaded leader to renew leases; the mutation drops the renewals.
    let (world, outcome) = run_after_detecting(scenario, Mutation::ShedLeases, "SHR-6");

    let during = |from: u64, to: u64| {
        let delivered =
            world.delivered.iter().filter(move |(when, ..)| (at(from)..at(to)).contains(when));
        delivered.map(|(.., message)| message)
    };
    // A delta is a message with metrics, and its span is the number of one-second windows in it.
    let spans = |from, to| -> BTreeSet<u32> {
        let deltas = during(from, to).filter_map(|message| match message {
            Message::Delta(delta) => Some(delta.span),
            _ => None,
        });
        deltas.collect()
    };
    assert_eq!(
        [spans(5, CALM), spans(CALM + 5, CALM + 30), spans(CALM + 34, CALM + 40)],
        [[1], [5], [1]].map(BTreeSet::from)
    );
    let count = |name| during(CALM + 4, CALM + 30).filter(|message| message.name() == name).count();
    assert_eq!(count("part_accepted"), 0);
    // An overloaded leader reports every 3 s instead of every second: about 9 times in these 26 s.
    assert!(count("part_refused") > 0 && count("part_report") < 12, "{}", count("part_report"));
    assert_eq!((outcome["test-0"].requests, outcome["test-0"].partial), (630, false));
    assert_eq!((outcome["test-1"].requests, outcome["test-1"].partial), (45, false));
}

#[test]
fn a_load_is_raised_up_to_its_ceiling() {
    let mut job = test(0, CALM, arrivals(4.0, seconds(40)));
    job.plan.workflows[0].ceiling = Some(300);
    job.steers = vec![steer(10, None, Some("300%")), steer(20, None, Some("301%"))];

    let (_, outcome) = run_after_detecting(
        by_need(&[1], vec![job], Quirks::default()),
        Mutation::RaiseTooFar,
        "INV-15",
    );

    assert!((390..=415).contains(&outcome["test-0"].requests), "{outcome:?}");
}
