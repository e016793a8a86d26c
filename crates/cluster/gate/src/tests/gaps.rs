//! The worker, the times, and the amount of the gaps in a result.

use std::ops::Range;

use hyperscale_metrics::{LoadCause, LoadCounts, WorkerLabel};
use hyperscale_model::{ShardIndex, WorkflowIndex};
use hyperscale_plan::{Director, Pauses, Slice};
use hyperscale_results::GapView;
use hyperscale_wire::{
    AttemptHistory, EarlyEnd, PartResult, RefusePart, ShardHistory, WorkflowHistory,
};

use super::*;

const MICROS: u64 = 1_000_000;

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Starts a job whose VUs loop for a minute.
fn start(vus: u32) -> (Rig, PartId) {
    let mut plan = plan(vec![workflow("a")]);
    plan.workflows[0].load = Load::ConstantVus { vus, duration: seconds(60) };
    let mut rig = Rig::new();
    rig.ends = seconds(60);
    let part = rig.submit(&plan);
    rig.report(part, 1, 1, WorkflowState::Running);
    (rig, part)
}

fn attempt(PartId { job, part }: PartId, shard: u16, number: u32) -> AttemptId {
    let shard = ShardId { job, part, workflow: WorkflowIndex(0), shard: ShardIndex(shard) };
    AttemptId { shard, number: AttemptNumber(number) }
}

/// Reports that VUs ran in some seconds of the job, on a worker that is named after its shard.
fn report_load(rig: &mut Rig, attempt: AttemptId, vus: u64, windows: Range<u64>) {
    let shard = attempt.shard.shard.0;
    let worker = WorkerLabel { id: NodeId(10 + u64::from(shard)), name: format!("w{shard}") };
    let due = vus * MICROS;
    let load =
        LoadCounts { begins_at: windows.start * due, due, vu_time: due, ..Default::default() };
    let stats = WindowStats { load: Some(load), worker: Some(worker.into()), ..Default::default() };

    for (window, seq) in windows.zip((1..).map(DeltaSeq)) {
        let delta = Delta { attempt, seq, window, span: 1, stats: stats.clone() };
        rig.message(crate::tests::batch_of(&delta));
    }
}

/// The leader's report that an attempt with the whole load was closed, and that the next one started
/// at the end of the period.
pub(super) fn interruption(
    attempt: AttemptId,
    cause: LoadCause,
    period: Range<Duration>,
) -> WorkflowHistory {
    let early_end = EarlyEnd { cause, reported_until: period.start, used: None, is_pooled: false };
    let closed = AttemptHistory {
        number: attempt.number,
        worker: WorkerLabel { id: NodeId(10), name: "w0".to_owned() },
        started: Some(Duration::ZERO),
        load_sent: Duration::ZERO,
        early_end: Some(early_end),
    };
    let next = AttemptHistory {
        number: AttemptNumber(attempt.number.0 + 1),
        started: Some(period.end),
        early_end: None,
        ..closed.clone()
    };

    let attempts = vec![closed, next];
    let shard = ShardHistory {
        id: attempt.shard,
        slice: Slice::whole(),
        origin: None,
        split_at: None,
        attempts,
    };
    WorkflowHistory {
        started: Duration::ZERO,
        stopped: None,
        known_until: seconds(600),
        pauses: Pauses::default(),
        shards: vec![shard],
    }
}

fn loss(attempt: AttemptId, period: Range<u64>) -> WorkflowHistory {
    interruption(attempt, LoadCause::WorkerLost, seconds(period.start)..seconds(period.end))
}

fn drain(attempt: AttemptId, period: Range<u64>) -> WorkflowHistory {
    interruption(attempt, LoadCause::WorkerDrained, seconds(period.start)..seconds(period.end))
}

fn attempts_of(history: &mut WorkflowHistory) -> &mut Vec<AttemptHistory> {
    &mut history.shards[0].attempts
}

/// Ends the job with the leader's history, and returns the gaps of the result.
fn finish(rig: &mut Rig, part: PartId, mut interrupted: Vec<WorkflowHistory>) -> Vec<GapView> {
    interrupted.iter_mut().for_each(|history| history.pauses = rig.pauses.clone());
    let status = EndStatus::Completed;
    let report = rig.report(part, 1, 9, WorkflowState::Ended(status.clone()));
    let result =
        PartResult { report: PartReport { interrupted, ..report }, status, attempts: Vec::new() };

    rig.message(ManagerToGate::PartEnded(result.into()).into());
    rig.gate.results[&part.job].summary.gaps.clone()
}

fn periods(gaps: &[GapView]) -> Vec<(&str, Range<u64>)> {
    gaps.iter().map(|gap| (gap.worker.as_str(), gap.from_ms..gap.to_ms)).collect()
}

#[test]
fn the_gap_of_a_drain_includes_the_wait_for_the_slowest_vu() {
    let (mut rig, part) = start(4);
    let drained = attempt(part, 0, 1);
    report_load(&mut rig, drained, 4, 0..5);
    let gap = drain(drained, 7..8);

    let gaps = finish(&mut rig, part, vec![gap]);

    assert_eq!((gaps[0].from_ms, gaps[0].to_ms, gaps[0].vu_seconds), (5_000, 8_000, 12.0));
}

#[test]
fn the_gap_of_a_cut_off_worker_begins_when_it_stopped_even_after_a_restart_of_the_gate() {
    let (mut rig, part) = start(1);
    let lost = attempt(part, 0, 1);
    report_load(&mut rig, lost, 1, 0..5);
    rig.wait(seconds(2));

    rig.message(ManagerToGate::LastActive { attempt: lost, at: seconds(15) }.into());
    rig.wait(seconds(2));
    rig.restart();
    rig.lead();
    rig.connect(1);
    let gaps = finish(&mut rig, part, vec![loss(lost, 5..17)]);

    assert_eq!(periods(&gaps), [("w0", 15_000..17_000)]);
    assert_eq!((gaps[0].unreported_ms, gaps[0].vu_seconds), (Some(10_000), 12.0));
}

#[test]
fn the_gap_of_a_crash_late_in_a_window_begins_with_the_crash() {
    let (mut rig, part) = start(1);
    let lost = attempt(part, 0, 1);
    report_load(&mut rig, lost, 1, 0..5);

    let at = Duration::from_millis(5_950);
    rig.message(ManagerToGate::LastActive { attempt: lost, at }.into());
    let gaps = finish(&mut rig, part, vec![loss(lost, 5..17)]);

    assert_eq!(periods(&gaps), [("w0", 5_950..17_000)]);
}

#[test]
fn a_drain_that_delays_fixed_iterations_is_a_gap_only_if_it_is_slow() {
    for (resumed_ms, gap_count) in [(5_200, 0), (7_000, 1)] {
        let mut plan = plan(vec![workflow("a")]);
        plan.workflows[0].load =
            Load::PerVuIterations { vus: 1, iterations: 10, max_duration: seconds(60) };
        let mut rig = Rig::new();
        let part = rig.submit(&plan);
        rig.report(part, 1, 1, WorkflowState::Running);

        let period = seconds(5)..Duration::from_millis(resumed_ms);
        let handover = interruption(attempt(part, 0, 1), LoadCause::WorkerDrained, period);

        let gaps = finish(&mut rig, part, vec![handover]);

        assert_eq!(gaps.len(), gap_count, "{gaps:?}");
    }
}

#[test]
fn a_long_wait_for_leased_iterations_is_a_gap() {
    let (mut rig, part) = start(3);
    let attempt = attempt(part, 0, 1);

    for (waited_ms, window) in [0, 0, 1_000, 1_000, 400, 0].into_iter().zip(0..) {
        let mut load = LoadCounts::default();
        load.record_pause(LoadCause::RowsLate, 3, Duration::from_millis(waited_ms));
        let stats = WindowStats { load: Some(load), ..Default::default() };
        let delta = Delta { attempt, seq: DeltaSeq(window + 1), window, span: 1, stats };
        rig.message(crate::tests::batch_of(&delta));
    }
    let gaps = finish(&mut rig, part, Vec::new());

    assert_eq!(periods(&gaps), [("", 1_500..4_400)]);
    assert_eq!(gaps[0].cause, LoadCause::RowsLate);
}

#[test]
fn a_gap_neither_begins_nor_ends_in_a_pause() {
    for (pause, expected) in [(3..9, 9_000..17_000), (9..30, 5_000..9_000), (7..9, 5_000..17_000)] {
        let (mut rig, part) = start(1);
        rig.pauses.pause(seconds(pause.start));
        rig.pauses.resume(seconds(pause.end));

        let gaps = finish(&mut rig, part, vec![loss(attempt(part, 0, 1), 5..17)]);

        assert_eq!(periods(&gaps), [("w0", expected)]);
    }
}

#[test]
fn a_worker_that_is_replaced_within_a_pause_leaves_no_gap() {
    let (mut rig, part) = start(1);
    rig.pauses.pause(seconds(5));
    rig.pauses.resume(seconds(30));
    report_load(&mut rig, attempt(part, 0, 1), 1, 0..5);
    let gap = loss(attempt(part, 0, 1), 7..19);

    assert_eq!(finish(&mut rig, part, vec![gap]), []);
}

#[test]
fn a_gap_ends_when_its_shard_is_scaled_to_nothing() {
    let (mut rig, part) = start(1);
    report_load(&mut rig, attempt(part, 0, 1), 1, 0..5);
    scale_at(&mut rig, part, 8, "0");

    let gaps = finish(&mut rig, part, vec![loss(attempt(part, 0, 1), 5..17)]);

    assert_eq!(periods(&gaps), [("w0", 5_000..8_000)]);
    assert_eq!(amounts(&gaps), [(LoadCause::WorkerLost, 3.0)]);
}

#[test]
fn the_last_of_repeated_gaps_lasts_until_a_late_replacement_really_starts() {
    let (mut rig, part) = start(1);
    report_load(&mut rig, attempt(part, 0, 1), 1, 0..5);
    report_load(&mut rig, attempt(part, 0, 3), 1, 14..60);
    let mut losses = loss(attempt(part, 0, 1), 5..7);
    let mut second = loss(attempt(part, 0, 2), 7..9);
    attempts_of(&mut second)[0].started = Some(seconds(7));
    attempts_of(&mut losses).splice(1.., attempts_of(&mut second).drain(..));

    let gaps = finish(&mut rig, part, vec![losses]);

    assert_eq!(periods(&gaps), [("w0", 5_000..7_000), ("w0", 7_000..14_000)]);
}

#[test]
fn each_worker_of_a_lost_datacenter_has_a_gap_until_the_planned_end() {
    let (mut rig, part) = start(4);
    report_load(&mut rig, attempt(part, 0, 1), 3, 0..5);
    report_load(&mut rig, attempt(part, 1, 1), 1, 0..5);
    let fence = rig.gate.owned_jobs[&part.job].fence();

    rig.message(ManagerToGate::LastActive { attempt: attempt(part, 1, 1), at: seconds(9) }.into());
    rig.message(ManagerToGate::PartRefused { part, fence, why: RefusePart::Unknown }.into());
    rig.wait(seconds(10));

    let gaps = &rig.gate.results[&part.job].summary.gaps;
    assert_eq!(periods(gaps), [("w0", 5_000..60_000), ("w1", 9_000..60_000)]);
    assert_eq!((gaps[0].cause, gaps[0].vu_seconds), (LoadCause::DatacenterLost, 165.0));
    assert_eq!((gaps[1].cause, gaps[1].vu_seconds), (LoadCause::DatacenterLost, 55.0));
}

/// The missing VU-seconds of a datacenter with four VUs that is lost after 10 s. It has applied the
/// first of two scale levels.
fn missing_after_scaling(applied: &str, unconfirmed: &str) -> u64 {
    let (mut rig, part) = start(4);
    let mut report = rig.report(part, 1, 2, WorkflowState::Running);
    rig.steer(part.job, None, &[("a", applied)]);
    report.seq = hyperscale_model::ProgressSeq(3);
    report.steering_version = rig.gate.state.jobs[&part.job].steering_version();
    rig.message(ManagerToGate::PartReport(report.into()).into());
    report_load(&mut rig, attempt(part, 0, 1), 4, 0..10);
    rig.steer(part.job, None, &[("a", unconfirmed)]);

    let fence = rig.gate.owned_jobs[&part.job].fence();
    rig.message(ManagerToGate::PartRefused { part, fence, why: RefusePart::Unknown }.into());
    rig.wait(seconds(10));

    let gaps = &rig.gate.results[&part.job].summary.gaps;
    gaps.iter().map(|gap| Duration::from_secs_f64(gap.vu_seconds).as_secs()).sum()
}

#[test]
fn a_lost_datacenter_misses_only_the_load_to_which_it_was_scaled() {
    assert_eq!(missing_after_scaling("1", "1"), 50);
    assert_eq!(missing_after_scaling("0", "0"), 0);
    assert_eq!(missing_after_scaling("1", "75%"), 150);
    assert_eq!(missing_after_scaling("2", "1"), 100, "it may still be running two VUs");
}

#[test]
fn the_gap_of_a_lost_datacenter_begins_when_the_job_is_scaled_up_from_nothing() {
    let (mut rig, part) = start(4);
    let mut report = rig.report(part, 1, 2, WorkflowState::Running);
    rig.steer(part.job, None, &[("a", "0")]);
    report.seq = hyperscale_model::ProgressSeq(3);
    report.steering_version = rig.gate.state.jobs[&part.job].steering_version();
    rig.message(ManagerToGate::PartReport(report.into()).into());
    report_load(&mut rig, attempt(part, 0, 1), 4, 0..1);

    rig.wait((Time::ZERO + seconds(5)).since(rig.now));
    rig.steer(part.job, None, &[("a", "4")]);
    let fence = rig.gate.owned_jobs[&part.job].fence();
    rig.message(ManagerToGate::PartRefused { part, fence, why: RefusePart::Unknown }.into());
    rig.wait(seconds(10));

    let gaps = &rig.gate.results[&part.job].summary.gaps;
    assert_eq!(periods(gaps), [("w0", 5_000..60_000)]);
}

#[test]
fn the_last_event_about_a_gap_has_its_corrected_start() {
    for is_notice_first in [false, true] {
        let (mut rig, part) = start(1);
        let lost = attempt(part, 0, 1);
        let mut report = rig.report(part, 1, 2, WorkflowState::Running);
        report.seq = hyperscale_model::ProgressSeq(3);
        report.interrupted.push(loss(lost, 5..17));
        let report = ManagerToGate::PartReport(report.into());
        let notice = ManagerToGate::LastActive { attempt: lost, at: seconds(15) };

        let messages = if is_notice_first { [notice, report] } else { [report, notice] };
        for message in messages {
            rig.message(message.into());
        }

        let events = rig.news(part.job, 0);
        let last = events.iter().rfind(|event| event.kind == "gap").unwrap();
        assert!(last.text.ends_with("a is missing load from +15.0 s"), "{events:?}");
    }
}

#[test]
fn the_gap_of_fixed_iterations_in_the_only_datacenter_lasts_until_the_job_ends() {
    let mut plan = plan(vec![workflow("a"), workflow("setup")]);
    plan.workflows[0].load =
        Load::PerVuIterations { vus: 1, iterations: 10, max_duration: seconds(60) };
    plan.workflows[1].load = Load::Once { max_duration: seconds(60) };
    let mut rig = Rig::new();
    rig.workflows = 2;
    let part = rig.submit(&plan);

    let mut report = rig.report(part, 1, 1, WorkflowState::Running);
    report.seq = hyperscale_model::ProgressSeq(2);
    report.workflows[1].state = WorkflowState::Ended(EndStatus::Completed);
    report.workflows[1].ended = report.workflows[1].started;
    rig.message(ManagerToGate::PartReport(report.into()).into());
    rig.wait((Time::ZERO + seconds(5)).since(rig.now));

    let fence = rig.gate.owned_jobs[&part.job].fence();
    rig.message(ManagerToGate::PartRefused { part, fence, why: RefusePart::Unknown }.into());
    rig.wait(seconds(10));

    let gaps = &rig.gate.results[&part.job].summary.gaps;
    let gap = gaps.iter().find(|gap| gap.workflow == "a").unwrap();
    assert_eq!((gap.from_ms, gap.starts), (0, 10));
    assert!((5_000..=15_000).contains(&gap.to_ms), "{gap:?}");
}

#[test]
fn a_worker_that_is_lost_before_it_reports_a_request_makes_the_test_inconclusive() {
    // The second loss is small enough for `max_missing`.
    for lost_at in [0, 59] {
        let (mut rig, part) = start(1);
        let lost = attempt(part, 0, 1);
        report_load(&mut rig, lost, 1, 0..lost_at);

        finish(&mut rig, part, vec![loss(lost, lost_at..60)]);

        let summary = &rig.gate.results[&part.job].summary;
        assert_eq!(summary.verdict, Verdict::Inconclusive, "{:?}", summary.thresholds);
        assert!(summary.inconclusive.as_ref().unwrap().contains("a worker was lost"));
        assert!(summary.never_ran.is_empty(), "{:?}", summary.never_ran);
    }
}

/// Starts a directed job that plans two VUs for 600 s. Its metrics end at 5 s.
fn start_directed() -> (Rig, PartId) {
    let mut rig = Rig::new();
    let part = rig.run_directed(Director::Optional);
    rig.wait(seconds(5));
    report_load(&mut rig, attempt(part, 0, 1), 2, 0..5);
    (rig, part)
}

fn set_vus_at(rig: &mut Rig, part: PartId, second: u64, vus: u32) {
    rig.wait(seconds(second).saturating_sub(rig.gate.elapsed(rig.now, part.job)));
    rig.set_vus(part.job, second, vus);
}

/// Reports that the datacenter has applied all load changes so far.
fn confirm_changes(rig: &mut Rig, part: PartId) {
    let mut report = rig.report(part, 1, 2, WorkflowState::Running);
    report.seq = hyperscale_model::ProgressSeq(3);
    report.steering_version = rig.gate.state.jobs[&part.job].steering_version();
    rig.message(ManagerToGate::PartReport(report.into()).into());
}

fn lose_datacenter(rig: &mut Rig, part: PartId) -> hyperscale_results::Summary {
    let fence = rig.gate.owned_jobs[&part.job].fence();
    rig.message(ManagerToGate::PartRefused { part, fence, why: RefusePart::Unknown }.into());
    rig.wait(seconds(10));
    rig.gate.results[&part.job].summary.clone()
}

fn amounts(gaps: &[GapView]) -> Vec<(LoadCause, f64)> {
    gaps.iter().map(|gap| (gap.cause, gap.vu_seconds)).collect()
}

#[test]
fn a_lost_datacenter_misses_the_directed_vus_instead_of_the_planned_ones() {
    for (vus, missing) in [(0, 10.0), (1, 600.0), (10, 5_910.0)] {
        let (mut rig, part) = start_directed();
        set_vus_at(&mut rig, part, 10, vus);
        confirm_changes(&mut rig, part);

        let summary = lose_datacenter(&mut rig, part);

        let account = &summary.account[0];
        assert_eq!((account.planned, account.missing), (10.0 + missing, missing));
        assert_eq!(amounts(&summary.gaps), [(LoadCause::DatacenterLost, missing)]);
    }
}

#[test]
fn a_lost_datacenter_that_has_confirmed_no_command_may_still_follow_the_plan() {
    let (mut rig, part) = start_directed();
    set_vus_at(&mut rig, part, 10, 0);

    let summary = lose_datacenter(&mut rig, part);

    assert_eq!(amounts(&summary.gaps), [(LoadCause::DatacenterLost, 1_190.0)]);
}

#[test]
fn an_unconfirmed_command_can_only_raise_the_load_of_a_lost_datacenter() {
    for (unconfirmed, missing) in [(0, 600.0), (3, 1_760.0)] {
        let (mut rig, part) = start_directed();
        set_vus_at(&mut rig, part, 10, 1);
        confirm_changes(&mut rig, part);
        set_vus_at(&mut rig, part, 20, unconfirmed);

        let summary = lose_datacenter(&mut rig, part);

        assert_eq!(amounts(&summary.gaps), [(LoadCause::DatacenterLost, missing)]);
    }
}

#[test]
fn scaling_applies_to_a_lost_datacenter_until_the_first_command() {
    let mut rig = Rig::new();
    let part = rig.run_directed(Director::Optional);
    rig.steer(part.job, None, &[("a", "0")]);
    confirm_changes(&mut rig, part);
    rig.wait(seconds(5));
    report_load(&mut rig, attempt(part, 0, 1), 2, 0..5);
    set_vus_at(&mut rig, part, 10, 1);

    let summary = lose_datacenter(&mut rig, part);

    assert_eq!(amounts(&summary.gaps), [(LoadCause::DatacenterLost, 590.0)]);
    assert_eq!(periods(&summary.gaps), [("w0", 10_000..600_000)]);
}

#[test]
fn a_later_command_does_not_shorten_the_gap_of_a_drain() {
    let mut rig = Rig::new();
    rig.ends = seconds(600);
    let part = rig.run_directed(Director::Optional);
    let drained = attempt(part, 0, 1);
    report_load(&mut rig, drained, 2, 0..5);
    let gap = drain(drained, 7..8);

    rig.wait(seconds(10));
    rig.set_vus(part.job, 1, 3);
    let gaps = finish(&mut rig, part, vec![gap]);

    assert_eq!((gaps[0].from_ms, gaps[0].to_ms, gaps[0].vu_seconds), (5_000, 8_000, 6.0));
}

#[test]
fn the_gap_of_a_directed_drain_includes_the_wait_for_the_slowest_vu() {
    let mut rig = Rig::new();
    rig.ends = seconds(600);
    let part = rig.run_directed(Director::Optional);
    rig.set_vus(part.job, 1, 2);
    let drained = attempt(part, 0, 1);
    report_load(&mut rig, drained, 2, 0..5);

    // One VU leaves at 5 s, and the other at 7 s. Both continue elsewhere at 8 s.
    let load = LoadCounts {
        due: 4 * MICROS,
        surplus: -2_000_000,
        vu_time: 2 * MICROS,
        stopped_vu_time: 2 * MICROS,
        ..Default::default()
    };
    let stats = WindowStats { load: Some(load), ..Default::default() };
    let delta = Delta { attempt: drained, seq: DeltaSeq(6), window: 5, span: 2, stats };
    rig.message(crate::tests::batch_of(&delta));
    let gap = drain(drained, 7..8);
    let gaps = finish(&mut rig, part, vec![gap]);

    assert_eq!((gaps[0].from_ms, gaps[0].to_ms, gaps[0].vu_seconds), (6_000, 8_000, 4.0));
}

fn scale_at(rig: &mut Rig, part: PartId, second: u64, amount: &str) {
    rig.wait(seconds(second).saturating_sub(rig.gate.elapsed(rig.now, part.job)));
    rig.steer(part.job, None, &[("a", amount)]);
}

#[test]
fn scaling_down_shrinks_only_the_later_part_of_a_gap() {
    let (mut rig, part) = start(10);
    report_load(&mut rig, attempt(part, 0, 1), 10, 0..5);
    scale_at(&mut rig, part, 7, "1");

    let gaps = finish(&mut rig, part, vec![loss(attempt(part, 0, 1), 5..9)]);

    assert_eq!(amounts(&gaps), [(LoadCause::WorkerLost, 22.0)]);
}

#[test]
fn a_shard_that_was_scaled_to_no_vus_misses_nothing() {
    let (mut rig, part) = start(2);
    scale_at(&mut rig, part, 1, "1");
    let mut losses = Vec::new();
    for (half, shard) in Slice::whole().split_evenly(2).into_iter().zip(0..) {
        report_load(&mut rig, attempt(part, shard, 1), 1, 0..5);
        losses.push(loss(attempt(part, shard, 1), 5..20));
        losses[usize::from(shard)].shards[0].slice = half;
    }

    let gaps = finish(&mut rig, part, losses);

    assert_eq!(amounts(&gaps), [(LoadCause::WorkerLost, 15.0)]);
}

#[test]
fn scaling_applies_to_a_gap_until_the_first_command() {
    let mut rig = Rig::new();
    rig.ends = seconds(600);
    let part = rig.run_directed(Director::Optional);
    scale_at(&mut rig, part, 5, "1");
    report_load(&mut rig, attempt(part, 0, 1), 2, 0..5);
    set_vus_at(&mut rig, part, 10, 3);

    let gaps = finish(&mut rig, part, vec![loss(attempt(part, 0, 1), 5..20)]);

    assert_eq!(amounts(&gaps), [(LoadCause::WorkerLost, 35.0)]);
}

#[test]
fn a_gap_ends_with_a_stop_but_keeps_the_load_that_its_worker_may_have_sent() {
    let (mut rig, part) = start(1);
    report_load(&mut rig, attempt(part, 0, 1), 1, 0..5);
    let mut lost = WorkflowHistory {
        stopped: Some(seconds(8)),
        known_until: seconds(16),
        ..loss(attempt(part, 0, 1), 5..9)
    };
    attempts_of(&mut lost).truncate(1);

    let gaps = finish(&mut rig, part, vec![lost]);

    assert_eq!(periods(&gaps), [("w0", 5_000..8_000)]);
    assert_eq!(amounts(&gaps), [(LoadCause::WorkerLost, 11.0)]);
}

#[test]
fn a_replacement_that_dies_before_its_start_prolongs_the_gap_of_the_first_worker() {
    let (mut rig, part) = start(1);
    report_load(&mut rig, attempt(part, 0, 1), 1, 0..5);
    let mut lost = loss(attempt(part, 0, 1), 5..9);
    let [first, replacement] = &mut attempts_of(&mut lost)[..] else { unreachable!() };
    replacement.started = None;
    replacement.early_end = first.early_end.clone();

    let gaps = finish(&mut rig, part, vec![lost]);

    assert_eq!(periods(&gaps), [("w0", 5_000..60_000)]);
}

#[test]
fn the_gap_of_an_arrival_rate_lasts_until_the_replacement_stops_skipping_iterations() {
    let mut plan = plan(vec![workflow("a")]);
    let distribution = hyperscale_plan::Distribution::Even;
    plan.workflows[0].load =
        Load::ConstantArrivalRate { rate: 1.0, duration: seconds(60), max_vus: 1, distribution };
    let mut rig = Rig::new();
    let part = rig.submit(&plan);
    let mut lost = loss(attempt(part, 0, 1), 0..2);
    attempts_of(&mut lost)[0].load_sent = seconds(16);

    let gaps = finish(&mut rig, part, vec![lost]);

    assert_eq!((periods(&gaps), gaps[0].starts), (vec![("w0", 0..16_000)], 16));
}

#[test]
fn a_move_that_costs_each_vu_a_millisecond_is_not_a_gap() {
    for (length_ms, gap_count) in [(1, 0), (100, 1)] {
        let (mut rig, part) = start(4);
        report_load(&mut rig, attempt(part, 0, 1), 4, 0..5);
        let period = seconds(5)..seconds(5) + Duration::from_millis(length_ms);

        let gaps = finish(
            &mut rig,
            part,
            vec![interruption(attempt(part, 0, 1), LoadCause::Moved, period)],
        );

        assert_eq!(gaps.len(), gap_count, "{gaps:?}");
    }
}

#[test]
fn a_lost_worker_is_called_by_its_name() {
    let (mut rig, part) = start(2);
    let mut report = rig.report(part, 1, 2, WorkflowState::Running);
    report.seq = hyperscale_model::ProgressSeq(3);
    for (shard, id) in [(0, NodeId(7)), (1, NodeId(8))] {
        let mut lost = loss(attempt(part, shard, 1), 1..2);
        attempts_of(&mut lost)[0].worker = WorkerLabel { id, name: String::new() };
        report.interrupted.push(lost);
    }

    rig.message(ManagerToGate::PartReport(report.into()).into());

    let texts: Vec<String> = rig.news(part.job, 0).into_iter().map(|event| event.text).collect();
    let is_told =
        |name: &str| texts.iter().any(|text| text.contains(&format!("was lost ({name})")));
    assert!(is_told("eu-worker-7"), "{texts:?}");
    assert!(is_told("node_0000000000000008"), "one without a name has its ID: {texts:?}");
}

#[test]
fn a_gap_that_an_earlier_release_has_stored_keeps_its_times_and_its_amount() {
    #[derive(serde::Deserialize)]
    enum Change {
        Report { interrupted: Vec<WorkflowHistory> },
    }
    #[derive(serde::Serialize)]
    struct Position {
        attempt: AttemptNumber,
        begins_at: u64,
        until: u64,
        scale: f64,
    }
    #[derive(serde::Serialize)]
    struct StoredGap {
        shard: ShardId,
        from: Duration,
        to: Duration,
        vu_seconds: f64,
        cause: LoadCause,
        worker: NodeId,
        worker_name: &'static str,
        stretch: Position,
    }
    let (mut rig, part) = start(4);
    let lost = attempt(part, 0, 1);
    report_load(&mut rig, lost, 1, 0..5);
    let stored = StoredGap {
        shard: lost.shard,
        from: seconds(5),
        to: seconds(17),
        vu_seconds: 12.0,
        cause: LoadCause::WorkerLost,
        worker: NodeId(10),
        worker_name: "w0",
        stretch: Position { attempt: lost.number, begins_at: 0, until: 17 * MICROS, scale: 1.0 },
    };

    let changes = [BTreeMap::from([("Report", BTreeMap::from([("gaps", [stored])]))])];
    let changes = hyperscale_wire::encode_value(&changes).unwrap();

    let mut changes = hyperscale_migrate::checkpoint_changes(&changes).unwrap();
    let Change::Report { interrupted } = changes.remove(0);
    let gaps = finish(&mut rig, part, interrupted);

    assert_eq!(periods(&gaps), [("w0", 5_000..17_000)]);
    assert_eq!(amounts(&gaps), [(LoadCause::WorkerLost, 12.0)]);
}
