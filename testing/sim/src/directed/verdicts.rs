//! Faults that hide a target's failure from a threshold, and one that hides nothing.

use hyperscale_metrics::LoadCause;
use hyperscale_model::Verdict;
use hyperscale_plan::{BestEffort, DatacenterFilter, Split, Stage, Threshold};
use hyperscale_results::Summary;

use super::*;
use crate::target::{Symptom, Weakness};
use crate::twins::case::{Case, CaseRun, Fault, Harm, Victim, failed_below, latency_below_limit};

/// A test that allows the load of a failover to be missing.
fn case(datacenters: usize, workers: u32, load: Load, threshold: Threshold) -> Case {
    let mut case = Case::new(datacenters, workers);
    case.plan.run.max_missing = Some(0.1);
    case.add_workflow(load, 1, Duration::ZERO);
    case.plan.thresholds.push(threshold);
    case
}

/// A ramping arrival rate; each stage is a final rate and a duration in seconds.
fn ramp(start_rate: f64, stages: &[(f64, u64)]) -> Load {
    let stages = stages.iter().map(|&(to, over)| Stage { to, over: seconds(over) }).collect();
    Load::RampingArrivalRate { start_rate, stages, max_vus: 100, distribution: Distribution::Even }
}

fn kill_a_worker(second: u64) -> Fault {
    Fault { at: Some(seconds(second)), victim: Victim::Worker(0, 1), harm: Harm::Kill }
}

/// Asserts the verdict without faults, then runs the case with the fault.
#[track_caller]
fn run(case: &Case, without_faults: Verdict, fault: Fault) -> CaseRun {
    let run = |faults| case.run(faults, 1, &Options::default()).unwrap();
    assert_eq!(run(&[]).result.summary.verdict, without_faults);
    run(&[fault])
}

/// The reason why the only threshold is inconclusive, in a test that sent nearly all of its load.
#[track_caller]
fn not_judged_reason(summary: &Summary) -> &str {
    assert_eq!(summary.verdict, Verdict::Inconclusive);
    let reason = summary.inconclusive.as_ref().unwrap();
    assert!(reason.contains("is inconclusive"), "{reason}");
    assert!(!summary.thresholds[0].passed);
    summary.thresholds[0].not_judged.as_ref().unwrap()
}

#[test]
fn a_threshold_on_a_spike_that_lacked_a_worker_is_not_judged() {
    let load = ramp(40.0, &[(40.0, 60), (80.0, 0), (80.0, 6), (40.0, 0), (40.0, 14)]);
    let during = Some((seconds(60), seconds(66)));
    let mut case = case(1, 2, load, Threshold { during, ..latency_below_limit(95.0) });
    case.weakness = Weakness::Above(55.0);
    let CaseRun { result, log, .. } = run(&case, Verdict::Failed, kill_a_worker(59));
    assert!(log.iter().all(|request| request.load < 55));
    let why = not_judged_reason(&result.summary);
    let (share, rest) = why.split_once(" % ").unwrap();
    assert!((share.parse::<f64>().unwrap() - 50.0).abs() < 1.0, "{why}");
    assert_eq!(rest, "of its load is missing: a worker was lost");
    let sentences = format!("{:?}", result.summary);
    assert!(!sentences.contains("generator was the limit"), "{sentences}");
}

#[test]
fn a_threshold_is_not_judged_if_the_peak_was_never_sent() {
    let load = ramp(50.0, &[(50.0, 55), (100.0, 5)]);
    let mut case = case(1, 2, load, latency_below_limit(95.0));
    case.weakness = Weakness::Above(66.0);
    let CaseRun { result, .. } = run(&case, Verdict::Failed, kill_a_worker(55));
    let why = not_judged_reason(&result.summary);
    assert!(why.contains("of its peak load is missing"), "{why}");
}

#[test]
fn a_threshold_on_one_datacenter_needs_the_peak_of_the_other() {
    let load = ramp(40.0, &[(40.0, 60), (80.0, 0), (80.0, 6), (40.0, 0), (40.0, 14)]);
    let mut threshold = latency_below_limit(95.0);
    threshold.filter.datacenter = DatacenterFilter::Named(vec!["dc0".to_owned()]);
    let mut case = case(2, 1, load, threshold);
    case.weakness = Weakness::Above(52.0);
    let victim = Victim::Worker(1, 0);
    let harm = Harm::Freeze(seconds(7));
    let CaseRun { result, .. } =
        run(&case, Verdict::Failed, Fault { at: Some(seconds(59)), victim, harm });
    let why = not_judged_reason(&result.summary);
    assert!(why.contains("of its peak load is missing"), "{why}");
}

#[test]
fn a_datacenter_that_is_left_out_stays_in_the_plan() {
    let mut threshold = latency_below_limit(95.0);
    threshold.filter.datacenter = DatacenterFilter::Each;
    let mut case = case(2, 1, arrivals(10.0, seconds(10)), threshold);
    case.plan.run.split = Split::Each;
    let fault = Fault { at: None, victim: Victim::Datacenter(1), harm: Harm::CutOff(seconds(200)) };
    let CaseRun { result, .. } = run(&case, Verdict::Passed, fault);
    let summary = &result.summary;
    let account = &result.summary.account[0];
    assert_eq!(summary.verdict, Verdict::Inconclusive);
    assert_eq!((account.planned, account.done), (200.0, 100.0));
    assert_eq!(account.causes[0].cause, LoadCause::DatacenterLeftOut);
    let why = "50.0 % of its peak load is missing: a datacenter was left out";
    assert_eq!(summary.thresholds[0].not_judged.as_deref(), Some(why));
}

#[test]
fn iterations_that_find_no_time_after_a_loss_are_missing_because_of_it() {
    let vus = 2;
    let max_duration = seconds(20);
    let shared = Load::SharedIterations { vus, total: 60, max_duration: seconds(17) };
    for load in [shared, Load::PerVuIterations { vus, iterations: 30, max_duration }] {
        let case = case(1, 2, load, latency_below_limit(95.0));
        let CaseRun { result, .. } = run(&case, Verdict::Passed, kill_a_worker(3));
        let account = &result.summary.account[0];
        assert_eq!(result.summary.verdict, Verdict::Inconclusive, "{account:?}");
        let causes: Vec<_> = account.causes.iter().map(|missing| missing.cause).collect();
        assert_eq!(causes, [LoadCause::WorkerLost]);
        assert!(account.missing > 6.0, "{account:?}");
    }
}

#[test]
fn vus_with_fixed_iterations_are_missing_while_they_are_stalled() {
    let vus = 20;
    let max_duration = seconds(120);
    let loads = [
        Load::SharedIterations { vus, total: 2_400, max_duration },
        Load::PerVuIterations { vus, iterations: 120, max_duration },
    ];
    for (load, harm) in loads.into_iter().zip([Harm::Kill, Harm::Freeze(seconds(8))]) {
        let during = Some((seconds(21), seconds(27)));
        let mut case = case(1, 2, load, Threshold { during, ..latency_below_limit(95.0) });
        case.weakness = Weakness::Above(26.0);
        // More than the share of lost iterations, so that only the idle VUs can be the reason.
        case.plan.run.max_missing = Some(0.2);
        let CaseRun { result, .. } =
            run(&case, Verdict::Failed, Fault { harm, ..kill_a_worker(19) });
        let why = not_judged_reason(&result.summary);
        assert!(why.contains("of its peak load is missing"), "{why}");
    }
}

#[test]
fn requests_that_are_lost_with_a_worker_could_break_a_threshold() {
    // In the first case, the requests were in flight when their worker died; in the second, they
    // had ended since its last report.
    for (symptom, from, killed) in
        [(Symptom::SlowError, 21_500, 23_000), (Symptom::Error, 23_050, 23_780)]
    {
        let [from, killed] = [from, killed].map(Duration::from_millis);
        let mut case = case(1, 2, arrivals(100.0, seconds(25)), failed_below(1));
        case.weakness = Weakness::OfWorker(World::worker_id(0, 1), from..Duration::MAX);
        case.symptom = symptom;
        case.plan.workflows[0].graceful_stop = seconds(5);
        let fault = Fault { at: Some(killed), ..kill_a_worker(0) };
        let CaseRun { result, log, .. } = run(&case, Verdict::Failed, fault);
        let failed =
            log.iter().filter(|request| request.outcome != hyperscale_model::Outcome::Ok).count();
        assert!(failed * 100 > log.len(), "{failed} of {}", log.len());
        assert_eq!(result.summary.thresholds[0].value, Some(0.0));
        let why = not_judged_reason(&result.summary);
        assert!(why.contains("whose metrics were lost"), "{why}");
    }
}

#[test]
fn best_effort_does_without_a_datacenter_unless_a_threshold_names_it() {
    let mut case = case(2, 1, arrivals(10.0, seconds(30)), failed_below(1));
    case.plan.run.best_effort = Some(BestEffort { min_datacenters: 1, deadline: seconds(60) });
    case.weakness = Weakness::OfDatacenter(1, seconds(7)..Duration::MAX);
    case.symptom = Symptom::Error;
    let victim = Victim::Datacenter(1);
    let harm = Harm::CutOff(seconds(600));
    let fault = Fault { at: Some(seconds(6)), victim, harm };
    assert_eq!(run(&case, Verdict::Failed, fault).result.summary.verdict, Verdict::Passed);

    case.plan.thresholds[0].filter.datacenter = DatacenterFilter::Named(vec!["dc1".to_owned()]);
    let CaseRun { result, .. } = run(&case, Verdict::Failed, fault);
    let why = not_judged_reason(&result.summary);
    assert!(why.contains("of its load is missing"), "{why}");
}

#[test]
fn five_steady_minutes_on_ten_workers_pass_although_one_is_killed() {
    let mut case = case(1, 10, arrivals(50.0, seconds(300)), latency_below_limit(95.0));
    case.plan.thresholds.push(failed_below(1));
    let CaseRun { result, .. } = case.run(&[kill_a_worker(150)], 1, &Options::default()).unwrap();
    let summary = &result.summary;
    assert_eq!(summary.verdict, Verdict::Passed, "{:?}", summary.inconclusive);
    let missing = &summary.account[0].causes[0];
    assert_eq!(missing.cause, LoadCause::WorkerLost);
    assert!(
        (40.0..80.0).contains(&missing.amount),
        "a tenth of the load for one lease: {missing:?}"
    );
}
