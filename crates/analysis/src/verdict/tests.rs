mod evidence;

use hyperscale_metrics::LoadCause::{
    BestEffort, Cancelled, GeneratorLate, MaxDuration, NoFreeVu, NoLeader, RowsUsedUp, ScaledDown,
    Unexplained, WorkerLost,
};
use hyperscale_metrics::{Account, LoadCause, OwnLimit};
use hyperscale_model::Verdict::{Failed, Inconclusive, NotEvaluated, Passed};

use super::*;
use crate::sample;

/// An account of 1,000 planned iterations.
fn account(missing: &[(LoadCause, u64)], limited: u64) -> AccountView {
    let mut plan = sample::result().plan;
    plan.workflows[0].load = hyperscale_plan::Load::Once { max_duration: Default::default() };
    let iterations = 1_000 - missing.iter().map(|(_, amount)| amount).sum::<u64>();
    let account = Account {
        planned: 1_000,
        done: iterations - limited,
        cut: limited,
        missing: missing.to_vec(),
        iterations,
        limited: [(OwnLimit::ComputeTime, limited)].into_iter().filter(|it| it.1 > 0).collect(),
        repeated: 0,
    };
    AccountView::new(&plan, &plan.workflows[0], &account)
}

fn thresholds(passed: &[bool]) -> Vec<ThresholdView> {
    let view = |&passed| ThresholdView { passed, ..ThresholdView::of_load(String::new()) };
    passed.iter().map(view).collect()
}

fn verdict_of_load(
    thresholds: &[ThresholdView],
    accounts: &[AccountView],
    skew: Option<&DatacenterSkew>,
    max_missing: f64,
) -> (Verdict, Option<String>) {
    verdict(thresholds, work::load_objection(accounts, skew, max_missing).as_slice())
}

#[test]
fn the_table_of_verdicts() {
    type Row<'a> = (&'a [bool], &'a [(LoadCause, u64)], u64, f64, Verdict);
    let rows: &[Row<'_>] = &[
        (&[true], &[], 0, 0.1, Passed),
        (&[], &[], 0, 0.0, NotEvaluated),
        (&[true, false], &[], 0, 0.1, Failed),
        (&[false], &[(WorkerLost, 950)], 0, 0.1, Failed),
        (&[true], &[(WorkerLost, 950)], 0, 0.1, Inconclusive),
        (&[], &[(NoLeader, 101)], 0, 0.1, Inconclusive),
        (&[true], &[(NoLeader, 100)], 0, 0.1, Passed),
        (&[true], &[(NoFreeVu, 60), (GeneratorLate, 60)], 0, 0.1, Inconclusive),
        (&[true], &[(MaxDuration, 500)], 0, 0.1, Inconclusive),
        (&[true], &[(Unexplained, 1)], 0, 0.0, Inconclusive),
        (&[true], &[(LoadCause::EarlierRelease, 101)], 0, 0.1, Inconclusive),
        (&[true], &[(WorkerLost, 1_000)], 0, 1.0, Passed),
        (&[true], &[(BestEffort, 500), (Cancelled, 200), (RowsUsedUp, 200)], 0, 0.0, Passed),
        (&[true], &[(LoadCause::TooFewRows, 200)], 0, 0.1, Inconclusive),
        // 60 of the 500 that were still wanted.
        (&[true], &[(WorkerLost, 60), (ScaledDown, 500)], 0, 0.1, Inconclusive),
        (&[true], &[], 100, 0.1, Passed),
        (&[true], &[], 101, 0.1, Inconclusive),
    ];
    for &(passed, missing, limited, max_missing, expected) in rows {
        let accounts = [account(&[], 0), account(missing, limited)];

        let (found, reason) = verdict_of_load(&thresholds(passed), &accounts, None, max_missing);

        assert_eq!(found, expected, "{passed:?} {missing:?} {limited} {max_missing}");
        assert_eq!(reason.is_some(), expected == Inconclusive);
    }
}

#[test]
fn the_reason_has_the_share_and_the_largest_cause() {
    let accounts = [account(&[(NoFreeVu, 10), (WorkerLost, 945)], 0)];

    let (_, reason) = verdict_of_load(&[], &accounts, None, 0.1);

    assert_eq!(
        reason.unwrap(),
        "95.5 % of the load is missing, mainly because a worker was lost; `run.max_missing` allows 10.0 %"
    );
}

#[test]
fn a_threshold_that_is_not_judged_makes_a_job_inconclusive_unless_another_failed() {
    let mut views = thresholds(&[true, false]);
    (views[1].expression, views[1].not_judged) = ("failed < 1%".to_owned(), Some("why".to_owned()));

    let open = verdict_of_load(&views, &[], None, 0.1);
    views[0].passed = false;

    assert_eq!(open, (Inconclusive, Some("`failed < 1%` is inconclusive: why".to_owned())));
    assert_eq!(verdict_of_load(&views, &[], None, 0.1), (Failed, None));
}

#[test]
fn limits_and_datacenters_that_were_apart_give_their_reasons() {
    let apart = |share| DatacenterSkew {
        workflow: "w".to_owned(),
        datacenter: "us".to_owned(),
        by: std::time::Duration::from_secs(5),
        share,
    };
    let reason = |accounts: &[AccountView], share| {
        verdict_of_load(&[], accounts, Some(&apart(share)), 0.1).1
    };

    assert_eq!(reason(&[], 0.1), None);
    assert!(reason(&[account(&[], 200)], 0.3).unwrap().ends_with("us was 5.00 s late"));
    assert!(
        reason(&[account(&[], 400)], 0.3).unwrap().starts_with("40.0 % of the iterations reached")
    );
    let two = [account(&[], 0), account(&[(WorkerLost, 200)], 0)];
    assert_eq!(
        reason(&two, 0.0).unwrap(),
        "20.0 % of the load of browse is missing: a worker was lost; `run.max_missing` allows 10.0 %"
    );
}

#[test]
fn vus_that_spent_all_their_time_in_their_setup_sent_no_load() {
    let is_idle = |missing: &[(LoadCause, u64)], iterations, has_setup| {
        let account = AccountView { iterations, has_setup, ..account(missing, 0) };
        verdict_of_load(&[], &[account], None, 0.99)
            .1
            .is_some_and(|it| it.starts_with("no iteration started"))
    };
    let unfinished = LoadCause::SetupUnfinished;

    assert!(is_idle(&[], 0, true) && is_idle(&[(unfinished, 1_000)], 0, true));
    assert!(is_idle(&[(unfinished, 500), (WorkerLost, 90)], 0, true));
    assert!(!is_idle(&[(unfinished, 500), (WorkerLost, 91)], 0, true));
    assert!(
        !is_idle(&[], 1, true) && !is_idle(&[], 0, false) && !is_idle(&[(Cancelled, 1)], 0, true)
    );
}
