//! The worker, the times, and the amount of the gaps in a result.

use std::ops::Range;

use hyperscale_metrics::{LoadCause, LoadCounts, WorkerLabel};
use hyperscale_model::{ShardIndex, WorkflowIndex};
use hyperscale_plan::Director;
use hyperscale_results::GapView;
use hyperscale_wire::{GapRange, PartResult, RefusePart};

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
        rig.message(Message::Delta(delta.into()));
    }
}

/// The leader's report that a worker with one VU was lost.
fn loss(attempt: AttemptId, period: Range<u64>) -> Gap {
    Gap {
        shard: attempt.shard,
        from: seconds(period.start),
        to: seconds(period.end),
        starts: 0,
        vu_seconds: 0.0,
        cause: LoadCause::WorkerLost,
        worker: NodeId(10),
        worker_name: "w0".to_owned(),
        range: Some(GapRange {
            attempt: attempt.number,
            begins_at: period.start * MICROS,
            until: period.end * MICROS,
            scale: 1.0,
            vus: None,
            wanted: None,
        }),
    }
}

/// Ends the job with the leader's gaps, and returns those of the result.
fn finish(rig: &mut Rig, part: PartId, gaps: Vec<Gap>) -> Vec<GapView> {
    let status = EndStatus::Completed;
    let report = rig.report(part, 1, 2, WorkflowState::Ended(status.clone()));
    let result = PartResult { report: PartReport { gaps, ..report }, status, attempts: Vec::new() };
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
    let mut gap = Gap { cause: LoadCause::WorkerDrained, vu_seconds: 4.0, ..loss(drained, 7..8) };
    gap.range = gap.range.map(|range| GapRange { begins_at: 0, until: 32 * MICROS, ..range });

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

        let handover = Gap {
            from: seconds(5),
            to: Duration::from_millis(resumed_ms),
            cause: LoadCause::WorkerDrained,
            ..loss(attempt(part, 0, 1), 0..0)
        };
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
        rig.message(Message::Delta(delta.into()));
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
    let gap = Gap { from: seconds(7), to: seconds(19), ..loss(attempt(part, 0, 1), 5..5) };

    assert_eq!(finish(&mut rig, part, vec![gap]), []);
}

#[test]
fn a_gap_ends_when_its_shard_is_scaled_to_nothing() {
    let (mut rig, part) = start(1);
    let mut gap = loss(attempt(part, 0, 1), 5..17);
    gap.range.as_mut().unwrap().wanted = Some((seconds(5), seconds(8)));

    assert_eq!(periods(&finish(&mut rig, part, vec![gap])), [("w0", 5_000..8_000)]);
}

#[test]
fn the_last_of_repeated_gaps_lasts_until_a_late_replacement_really_starts() {
    let (mut rig, part) = start(1);
    report_load(&mut rig, attempt(part, 0, 1), 1, 0..5);
    report_load(&mut rig, attempt(part, 0, 3), 1, 14..60);
    let losses = vec![loss(attempt(part, 0, 1), 5..7), loss(attempt(part, 0, 2), 7..9)];

    let gaps = finish(&mut rig, part, losses);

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
        report.gaps.push(loss(lost, 5..17));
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
    let mut gap = Gap { cause: LoadCause::WorkerDrained, vu_seconds: 2.0, ..loss(drained, 7..8) };
    gap.range = gap.range.map(|range| GapRange { begins_at: 0, until: 16 * MICROS, ..range });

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
    rig.message(Message::Delta(delta.into()));
    let mut gap = Gap { cause: LoadCause::WorkerDrained, vu_seconds: 2.0, ..loss(drained, 7..8) };
    gap.range = gap.range.map(|range| GapRange { begins_at: 0, until: 16 * MICROS, ..range });
    let gaps = finish(&mut rig, part, vec![gap]);

    assert_eq!((gaps[0].from_ms, gaps[0].to_ms, gaps[0].vu_seconds), (6_000, 8_000, 4.0));
}
