//! The laws of the timeline, for generated ramps with scaling and lost workers.

use std::collections::VecDeque;

use hyperscale_metrics::{LoadCause, LoadCounts};
use hyperscale_model::{ShardIndex, WorkflowIndex};
use hyperscale_plan::{Distribution, PlannedLoad, ScaleLevel, Slice, Stage};
use hyperscale_results::JobResult;
use hyperscale_wire::{PartResult, WorkflowHistory};
use proptest::prelude::*;

use super::gaps::interruption;
use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// An arrival rate, and what happens to it. All times are seconds.
#[derive(Debug, Clone)]
struct Case {
    /// The final rate and the length of each stage.
    stages: Vec<(u32, u32)>,
    /// When the job is scaled, and to which percentage.
    scaling: (u32, u32),
    /// For each shard, when its worker is lost and for how long.
    losses: Vec<Option<(u32, u32)>>,
}

fn cases() -> impl Strategy<Value = Case> {
    let stages = prop::collection::vec((0..20_u32, 2..6_u32), 1..4);
    let losses = prop::collection::vec(prop::option::of((0..12_u32, 1..8_u32)), 1..4);
    (stages, (1..12_u32, 0..=100_u32), losses).prop_map(|(stages, scaling, losses)| Case {
        stages,
        scaling,
        losses,
    })
}

impl Case {
    fn load(&self) -> Load {
        let stages =
            self.stages.iter().map(|&(to, over)| Stage { to: to.into(), over: over * SECOND });
        Load::RampingArrivalRate {
            start_rate: 5.0,
            stages: stages.collect(),
            max_vus: 10,
            distribution: Distribution::Even,
        }
    }

    fn seconds(&self) -> u32 {
        self.stages.iter().map(|(_, over)| over).sum()
    }

    /// Runs the job. `order` decides which attempt reports next, and how the histories are listed.
    fn run(&self, order: &[usize]) -> Arc<JobResult> {
        let mut plan = plan(vec![workflow("a")]);
        plan.workflows[0].load = self.load();
        let mut rig = Rig::new();
        rig.ends = self.seconds() * SECOND;
        let part = rig.submit(&plan);
        rig.report(part, 1, 1, WorkflowState::Running);

        let (scaled_at, percent) = self.scaling;
        rig.wait((scaled_at * SECOND).saturating_sub(rig.gate.elapsed(rig.now, part.job)));
        rig.steer(part.job, None, &[("a", &format!("{percent}%"))]);

        let (mut attempts, mut interrupted) = self.facts(&rig, part);
        let mut order = order.iter().cycle();
        while !attempts.is_empty() {
            let next = order.next().unwrap() % attempts.len();
            match attempts[next].pop_front() {
                Some(delta) => rig.message(crate::tests::batch_of(&delta)),
                None => drop(attempts.remove(next)),
            }
        }
        let turns = order.next().unwrap() % interrupted.len().max(1);
        interrupted.rotate_left(turns);

        let status = EndStatus::Completed;
        let report = rig.report(part, 1, 2, WorkflowState::Ended(status.clone()));
        let result = PartResult {
            report: PartReport { interrupted, ..report },
            status,
            attempts: Vec::new(),
        };
        rig.message(ManagerToGate::PartEnded(result.into()).into());
        Arc::clone(&rig.gate.results[&part.job])
    }

    /// The deltas of each attempt, and the leader's histories.
    fn facts(&self, rig: &Rig, part: PartId) -> (Vec<VecDeque<Delta>>, Vec<WorkflowHistory>) {
        let load = self.load();
        let (scaled_at, percent) = self.scaling;
        let end = self.seconds();

        let mut attempts = Vec::new();
        let mut interrupted = Vec::new();
        let slices = Slice::whole().split_evenly(self.losses.len());
        for ((slice, loss), index) in slices.iter().zip(&self.losses).zip(0..) {
            let mut planned = PlannedLoad::new(&load, Duration::ZERO).of_slice(slice);
            planned
                .change_level(scaled_at * SECOND, Some(ScaleLevel::Share(percent * 10_000)).into());

            let PartId { job, part: part_index } = part;
            let shard = ShardId {
                job,
                part: part_index,
                workflow: WorkflowIndex(0),
                shard: ShardIndex(index),
            };
            let [first, second] =
                [1, 2].map(|number| AttemptId { shard, number: AttemptNumber(number) });
            let request = rig.delta_with_request(part, 1, 0);

            let Some((lost_at, length)) = loss.filter(|(lost_at, _)| *lost_at < end) else {
                attempts.push(deltas(&planned, first, 0..end, &request));
                continue;
            };
            let resumed_at = end.min(lost_at + length);
            attempts.push(deltas(&planned, first, 0..lost_at, &request));
            attempts.push(deltas(&planned, second, resumed_at..end, &request));

            let mut history =
                interruption(first, LoadCause::WorkerLost, lost_at * SECOND..resumed_at * SECOND);
            history.shards[0].slice = slice.clone();
            interrupted.push(history);
        }
        (attempts, interrupted)
    }
}

/// The windows of an attempt that sends all wanted load. Each iteration is like `request`.
fn deltas(
    planned: &PlannedLoad<'_>,
    attempt: AttemptId,
    seconds: std::ops::Range<u32>,
    request: &Delta,
) -> VecDeque<Delta> {
    let begins_at = planned.position(seconds.start * SECOND);

    let mut deltas = VecDeque::new();
    for (second, seq) in seconds.zip((1..).map(DeltaSeq)) {
        let demand = planned.demand(second * SECOND..(second + 1) * SECOND);
        let mut counts = LoadCounts { begins_at, due: demand.scheduled, ..LoadCounts::default() };
        counts.count_missing(LoadCause::ScaledDown, demand.omitted);

        let mut stats = WindowStats { load: Some(counts), ..WindowStats::default() };
        (0..demand.wanted).for_each(|_| stats.stats.merge(&request.stats.stats));
        stats.stats.iterations = demand.wanted;
        deltas.push_back(Delta { attempt, seq, window: second.into(), span: 1, stats });
    }
    deltas
}

fn is_close(one: f64, other: f64) -> bool {
    (one - other).abs() < 1e-4
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn planned_load_is_done_interrupted_or_missing(case in cases()) {
        let summary = &case.run(&[0]).summary;

        let account = &summary.account[0];
        let lost = account.causes.iter().filter(|missing| missing.cause != LoadCause::ScaledDown);
        let in_gaps: u64 = summary.gaps.iter().map(|gap| gap.starts).sum();
        prop_assert!(is_close(account.planned, case.load().total_due(&Slice::whole()) as f64));
        prop_assert!(is_close(account.planned, account.done + account.cut + account.missing));
        prop_assert!(is_close(account.done, summary.totals.requests as f64));
        prop_assert!(is_close(lost.map(|missing| missing.amount).sum(), in_gaps as f64));
    }

    #[test]
    fn stages_and_charts_add_up_to_the_totals(case in cases()) {
        let result = case.run(&[0]);

        let JobResult { summary, charts, .. } = &*result;
        let stages = &summary.stages;
        let cells = || charts.windows.iter().flat_map(|window| &window.cells);
        let total = |load: fn(hyperscale_results::StageLoad) -> f64| -> f64 {
            let seconds = |stage: &hyperscale_results::StageView| (stage.to_ms - stage.from_ms) as f64 / 1e3;
            stages.iter().map(|stage| load(stage.rate.unwrap()) * seconds(stage)).sum()
        };
        prop_assert!(is_close(total(|rate| rate.planned), summary.account[0].planned));
        prop_assert!(is_close(total(|rate| rate.planned - rate.actual), summary.account[0].missing));
        prop_assert_eq!(stages.iter().map(|stage| stage.requests).sum::<u64>(), summary.totals.requests);
        prop_assert_eq!(cells().map(|cell| cell.requests).sum::<u64>(), summary.totals.requests);
    }

    #[test]
    fn the_order_of_the_facts_does_not_matter(case in cases(), order in prop::collection::vec(0..100_usize, 1..20)) {
        let [sorted, shuffled] = [&[0], &order[..]].map(|order| case.run(order));

        prop_assert_eq!(&sorted.summary.account, &shuffled.summary.account);
        prop_assert_eq!(&sorted.summary.gaps, &shuffled.summary.gaps);
        prop_assert_eq!(&sorted.summary.stages, &shuffled.summary.stages);
        prop_assert_eq!(&sorted.charts, &shuffled.charts);
    }
}
