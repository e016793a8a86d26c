use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{
    Batch, Delta, LoadCounts, StepIndex, StepStats, WindowStats, WorkerLabel,
};
#[cfg(feature = "slow-tests")]
use hyperscale_model::SplitMix;
use hyperscale_model::{
    AttemptId, AttemptNumber, DeltaSeq, JobId, NodeId, Outcome, ShardId, WorkflowIndex,
};

use super::*;

const NAMES: JobNames<'static> = JobNames { datacenters: &["eu"], workflows: &["shop"] };

/// What a worker reports for one window.
#[derive(Clone, Copy)]
struct Behavior {
    requests: u64,
    failed: u64,
    latency_ms: u64,
    busy: u16,
}

const HEALTHY: Behavior = Behavior { requests: 20, failed: 0, latency_ms: 20, busy: 200 };
const FAILING: Behavior = Behavior { failed: 10, ..HEALTHY };
const SLOW: Behavior = Behavior { latency_ms: 200, ..HEALTHY };
const BUSY: Behavior = Behavior { busy: 950, ..HEALTHY };
const IDLE: Behavior = Behavior { requests: 0, ..HEALTHY };

fn delta(worker: u64, window: u64, behavior: Behavior) -> Delta {
    let mut step = StepStats::<SparseHistogram>::default();
    step.outcomes[Outcome::Ok] = behavior.requests - behavior.failed;
    step.outcomes[Outcome::Timeout] = behavior.failed;
    step.latency.record_many(Duration::from_millis(behavior.latency_ms).into(), behavior.requests);

    let stats = WindowStats {
        stats: Stats { steps: vec![(StepIndex(0), step)], ..Stats::default() },
        busiest_core: behavior.busy,
        worker: Some(Box::new(WorkerLabel { id: NodeId(worker), name: format!("w{worker}") })),
        ..WindowStats::default()
    };
    let shard = ShardId {
        job: JobId::from_parts(1, 1),
        part: PartIndex(0),
        workflow: WorkflowIndex(0),
        shard: Default::default(),
    };
    let attempt = AttemptId { shard, number: AttemptNumber(1) };
    Delta { attempt, seq: DeltaSeq(window + 1), window, span: 1, stats }
}

#[cfg(feature = "slow-tests")]
fn add_request(delta: &mut Delta, outcome: Outcome, seconds: f64) {
    let (_, step) = &mut delta.stats.stats.steps[0];
    step.outcomes[outcome] += 1;
    step.latency.record_many(Duration::from_secs_f64(seconds).into(), 1);
}

#[derive(Default)]
struct TestJob {
    statistics: WorkerStatistics,
    totals: Stats<Histogram>,
}

impl TestJob {
    /// A job of 30 windows, in which each worker keeps its behavior.
    fn of(behaviors: &[Behavior]) -> Self {
        let mut job = Self::default();
        for (worker, behavior) in (0..).zip(behaviors) {
            job.run(worker, 0..30, *behavior);
        }
        job
    }

    fn add(&mut self, delta: &Delta) {
        self.add_batch(&delta.into());
    }

    fn add_batch(&mut self, batch: &Batch) {
        self.statistics.add(batch);
        self.totals.merge(&batch.stats);
    }

    fn run(&mut self, worker: u64, windows: Range<u64>, behavior: Behavior) {
        for window in windows {
            self.add(&delta(worker, window, behavior));
        }
    }

    fn findings(&self) -> WorkerFindings {
        summarize(&self.statistics, NAMES, &self.totals.to_sparse())
    }
}

fn requests_by_name(rows: &[WorkerSummary]) -> Vec<(&str, u64)> {
    rows.iter().map(|row| (row.name.as_str(), row.requests)).collect()
}

#[test]
fn a_worker_that_differs_is_named_and_listed_first() {
    let cases = [
        (FAILING, format!("an error rate of {}", share_of(50)), share_of(0)),
        (SLOW, "a typical latency of 200 ms".to_owned(), "20.0 ms".to_owned()),
        (BUSY, format!("a CPU utilization of {}", share_of(95)), share_of(20)),
    ];
    for (behavior, own, peers) in cases {
        let findings = TestJob::of(&[HEALTHY, HEALTHY, behavior]).findings();

        let expected = format!(
            "Worker w2 had {own}, compared with {peers} on other workers at the same time."
        );
        assert_eq!(findings.warnings, [expected]);
        assert_eq!(requests_by_name(&findings.rows), [("w2", 600), ("w0", 600), ("w1", 600)]);
    }
}

fn share_of(percent: u64) -> String {
    hyperscale_results::share(percent, 100)
}

#[test]
fn many_odd_workers_give_few_warnings() {
    let mut behaviors = [HEALTHY; 40];
    behaviors[..7].fill(SLOW);

    let warnings = TestJob::of(&behaviors).findings().warnings;

    assert_eq!(warnings[NAMED_MAX..], ["2 more workers differed from the others."]);
}

#[test]
fn fast_failures_do_not_make_the_healthy_worker_slow() {
    let refused = Behavior { failed: 20, latency_ms: 1, ..HEALTHY };

    let warnings = TestJob::of(&[HEALTHY, refused]).findings().warnings;

    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("Worker w1 had an error rate"), "{warnings:?}");
}

#[test]
fn a_worker_that_ran_only_in_bad_times_is_not_named() {
    for behavior in [FAILING, SLOW, BUSY] {
        let mut job = TestJob::default();
        for worker in 0..5 {
            job.run(worker, 0..45, HEALTHY);
            job.run(worker, 45..64, behavior);
        }
        job.run(5, 45..64, behavior);

        assert_eq!(job.findings().warnings, Vec::<String>::new());
    }
}

#[test]
fn few_requests_and_a_single_burst_name_no_worker() {
    let mut job = TestJob::of(&[HEALTHY; 8]);
    job.run(8, 0..12, Behavior { requests: 1, ..SLOW });
    job.run(9, 0..9, HEALTHY);
    job.run(9, 9..11, Behavior { requests: 5_000, failed: 5_000, ..HEALTHY });
    job.run(9, 11..30, HEALTHY);

    assert_eq!(job.findings().warnings, Vec::<String>::new());
}

#[test]
fn workers_of_other_workflows_and_datacenters_are_not_compared() {
    let mut job = TestJob::of(&[HEALTHY; 3]);
    for window in 0..30 {
        let mut far = delta(3, window, SLOW);
        far.attempt.shard.part = PartIndex(1);
        job.add(&far);

        let mut other = delta(4, window, FAILING);
        other.attempt.shard.workflow = WorkflowIndex(1);
        job.add(&other);
    }

    assert_eq!(job.findings().warnings, Vec::<String>::new());
}

#[test]
fn a_worker_without_a_route_is_named() {
    let mut job = TestJob::of(&[HEALTHY; 2]);
    let mut unsent = delta(2, 0, IDLE);
    unsent.stats.stats.steps[0].1.unsent = 80;
    unsent.stats.load =
        Some(LoadCounts { missing: vec![(LoadCause::NoRoute, 80)], ..LoadCounts::default() });

    job.add(&unsent);

    assert_eq!(
        job.findings().warnings,
        ["Worker w2 could not send 80 of 80 requests, because it had no route to the target."]
    );
}

#[test]
fn rows_include_what_nodes_of_earlier_releases_have_handled() {
    let mut job = TestJob::of(&[HEALTHY]);
    let mut from_old_manager = delta(0, 30, HEALTHY);
    from_old_manager.stats.worker = None;
    let counted_by_old_gate = delta(0, 31, FAILING);

    job.add(&from_old_manager);
    job.totals.merge(&counted_by_old_gate.stats.stats);

    let rows = job.findings().rows;
    assert_eq!(requests_by_name(&rows), [("w0", 600), ("unidentified workers", 40)]);
    assert_eq!(rows[1].failed, 10);
}

#[test]
fn a_request_that_was_due_in_the_warmup_belongs_to_it() {
    let mut job = TestJob::default();
    let first = delta(0, 0, BUSY);
    let mut second = delta(0, 1, HEALTHY);
    let late = delta(0, 0, Behavior { requests: 3, ..SLOW }).stats.stats;
    second.stats.stats.merge(&late);
    second.stats.due_elsewhere.push((0, late));

    for delta in [&first, &second] {
        job.add_batch(&Batch { warmup_windows: 1, ..Batch::from(delta) });
    }

    let findings = job.findings();
    let after = &findings.rows_after_warmup[0];
    assert_eq!((findings.rows[0].requests, after.requests), (43, 20));
    assert!(after.latency_us.max < 21_000.0, "{after:?}");
    assert!((after.busy_share - 0.2).abs() < 1e-9, "{after:?}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn one_of_ten_thousand_workers_is_named_from_a_small_checkpoint() {
    let mut random = SplitMix::new(1);
    let mut job = TestJob::default();
    for window in 0..16 {
        for worker in 0..10_000 {
            let base = if worker == 7_777 { 0.1 } else { 0.01 };
            let mut delta = delta(worker, window, IDLE);
            for _ in 0..5 {
                add_request(&mut delta, Outcome::Ok, base * (3.0 * random.unit()).exp2());
            }
            job.add(&delta);
        }
    }

    let checkpoint = hyperscale_wire::encode_value(&job.statistics).unwrap();
    job.statistics = hyperscale_wire::decode_value(&checkpoint).unwrap();
    let WorkerFindings { rows, warnings, .. } = job.findings();

    assert!(checkpoint.len() < 10_000 * 1_000, "{} bytes", checkpoint.len());
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].starts_with("Worker w7777 had a typical latency"), "{warnings:?}");
    assert_eq!(rows[0].name, "w7777");
    assert_eq!(requests_by_name(&rows[ROWS_MAX..]), [("9,950 other workers", 9_950 * 80)]);
}

#[test]
fn a_long_job_keeps_a_worker_small_and_its_percentiles_close() {
    let mut tally = Tally::default();
    let mut group = PeerGroup::default();

    for window in 0..5_000 {
        let delta = delta(0, window, Behavior { latency_ms: window + 1, ..HEALTHY });
        let batch = Batch::from(&delta);
        tally.ended.merge(&batch.deltas[0].ended, hyperscale_metrics::latency_buckets_max(20_000));
        group.add(NodeId(0), &batch, &batch.deltas[0]);
    }

    let latency = combined_row([&tally]).latency_us;
    assert!((latency.p50 / 2_500_000.0 - 1.0).abs() < 0.13, "{latency:?}");
    assert!(hyperscale_wire::encode_value(&(tally, group)).unwrap().len() < 1_200);
}

/// A job on equal workers, with a ramp, an outage, bursts on single workers, two kinds of requests,
/// unequal loads, and workers that join late or die.
#[cfg(feature = "slow-tests")]
fn job_on_equal_workers(random: &mut SplitMix) -> TestJob {
    let windows = 5 + random.below(40);
    let outage_start = random.below(windows * 2);
    let outage = outage_start..outage_start + random.below(windows);
    let ramp_octaves = 6.0 * random.unit();
    let usual_error_rate = 0.2 * random.unit().powi(3);
    let burst_rate = 0.1 * random.unit();

    let mut job = TestJob::default();
    for worker in 0..2 + random.below(8) {
        let start = if random.chance(0.3) { random.below(windows) } else { 0 };
        let end = if random.chance(0.2) { start + random.below(windows - start) } else { windows };
        let requests = 1 + random.below(20);

        for window in start..end {
            let is_down = outage.contains(&window) || random.chance(burst_rate);
            let error_rate = if is_down { 0.9 } else { usual_error_rate };
            let is_stalled = random.chance(burst_rate);
            let ramp = (ramp_octaves * window as f64 / windows as f64).exp2();
            let slowdown = if is_stalled { 20.0 * ramp } else { ramp };
            let busy = if is_stalled { 1_000 } else { 900 * window / windows };

            let busy = u16::try_from(busy).unwrap();
            let mut delta = delta(worker, window, Behavior { busy, ..IDLE });
            for _ in 0..requests {
                let outcome = if random.chance(error_rate) { Outcome::Reset } else { Outcome::Ok };
                let base = if random.chance(0.3) { 0.3 } else { 0.005 };
                add_request(&mut delta, outcome, base * slowdown * (1.0 + random.unit()));
            }
            job.add(&delta);
        }
    }
    job
}

#[cfg(feature = "slow-tests")]
#[test]
fn at_most_one_in_a_hundred_jobs_on_equal_workers_names_one() {
    let mut false_alarms = Vec::new();

    for seed in 0..500 {
        let warnings = job_on_equal_workers(&mut SplitMix::new(seed)).findings().warnings;
        if !warnings.is_empty() {
            false_alarms.push((seed, warnings));
        }
    }

    assert!(false_alarms.len() <= 5, "{false_alarms:?}");
}
