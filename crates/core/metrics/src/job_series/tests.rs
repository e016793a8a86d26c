use hyperscale_model::{AttemptId, AttemptNumber, DeltaSeq, JobId, Outcome, ShardId, SplitMix};

use super::*;
use crate::{Delta, SparseHistogram, Stats, StepIndex, StepStats, WindowStats};

const MINUTE: Duration = Duration::from_secs(60);

/// A window with 50 requests, which take between one and two times `latency_ms`.
fn batch(window: u64, latency_ms: u64, failed: u64) -> Batch {
    let mut random = SplitMix::new(window);
    let mut step = StepStats::<SparseHistogram>::default();
    step.outcomes[Outcome::Ok] = 50 - failed;
    step.outcomes[Outcome::Timeout] = failed;
    for _ in 0..50 {
        let micros = latency_ms * (1_000 + random.below(1_000));
        step.latency.record_many(Duration::from_micros(micros).into(), 1);
    }

    let shard = ShardId {
        job: JobId::from_parts(1, 1),
        part: Default::default(),
        workflow: Default::default(),
        shard: Default::default(),
    };
    let stats = Stats { steps: vec![(StepIndex(0), step)], ..Stats::default() };
    Batch::from(&Delta {
        attempt: AttemptId { shard, number: AttemptNumber(1) },
        seq: DeltaSeq(window + 1),
        window,
        span: 1,
        stats: WindowStats { stats, vus: 5, ..WindowStats::default() },
    })
}

fn times<P: crate::IntervalData>(series: &TimeSeries<P>) -> Vec<Range<Duration>> {
    series.iter().map(|(at, length, _)| at..at + length).collect()
}

#[test]
fn a_test_of_several_days_stays_whole() {
    let mut series = JobSeries::new(MINUTE);

    (0..3_000).for_each(|minute| series.add(&batch(minute, 20, 0)));

    let points = times(series.all());
    assert_eq!(points.len(), POINTS_MAX);
    assert_eq!((points[0].start, points[POINTS_MAX - 1].end), (Duration::ZERO, MINUTE * 3_000));
    assert_eq!(series.all().between(Duration::ZERO, Duration::MAX).requests(), 150_000);
    assert_eq!(times(series.charts()), points);
    assert!(!series.is_coarse());
}

#[test]
fn spikes_keep_their_own_points_while_steady_hours_are_joined() {
    let (slow, failing, bytes_max) = (700, 4_321, 30_000);
    let mut series = JobSeries::new(MINUTE);

    for minute in 0..7 * 24 * 60 {
        let latency_ms = if minute == slow { 100 } else { 20 };
        series.add(&batch(minute, latency_ms, if minute == failing { 10 } else { 0 }));
        series.shrink(bytes_max, RECENT);
    }

    let points = times(series.charts());
    assert!(points.len() < 70 && series.estimated_bytes() < bytes_max + 5_000, "{}", points.len());
    for minute in [slow, failing] {
        let start = series.all().start_of(minute);
        assert!(points.contains(&(start..start + MINUTE)), "minute {minute}: {points:?}");
    }
    assert!(points.iter().all(|time| time.end - time.start < MINUTE * 12 * 60), "{points:?}");
}

#[test]
fn a_tracked_period_stays_exact_and_is_not_joined_with_its_neighbors() {
    let second = Duration::from_secs(1);
    let period = (second * 95, second * 1_234);
    let mut series = JobSeries::new(second);
    series.track_periods(&[period], false);
    let mut expected = Stats::<SparseHistogram>::default();

    for window in 0..5_000 {
        let batch = batch(window, 20, 0);
        if (95..1_234).contains(&window) {
            expected.merge(&batch.stats);
        }
        series.add(&batch);
        series.shrink(10_000, RECENT);
    }

    assert!(series.is_coarse());
    assert_eq!(series.all().between(period.0, period.1), expected);
    let in_points = series.all().within(period.0, period.1).map(|point| point.stats.requests());
    assert_eq!(in_points.sum::<u64>(), expected.requests());
}

const SECOND: Duration = Duration::from_secs(1);

/// A batch with the requests of several windows.
fn long_batch(first: u64, span: u32) -> Batch {
    let mut long = Batch { span, ..batch(first, 20, 0) };
    for window in first + 1..long.end_window() {
        long.stats.merge(&batch(window, 20, 0).stats);
    }
    long
}

fn rates(series: &JobSeries) -> Vec<u64> {
    series
        .all()
        .iter()
        .map(|(_, length, point)| point.stats.requests() / length.as_secs())
        .collect()
}

#[test]
fn a_batch_of_several_windows_has_its_true_rate() {
    let mut series = JobSeries::new(SECOND);

    (0..40).for_each(|number| series.add(&long_batch(5 * number, 5)));
    series.finish();

    assert_eq!(rates(&series), [50; 40]);
    assert_eq!(times(series.charts()), times(series.all()));
}

#[test]
fn overlapping_batches_do_not_join_the_whole_test() {
    let mut series = JobSeries::new(SECOND);

    for window in 0..40 {
        series.add(&batch(window, 20, 0));
        series.add(&long_batch(window, 2));
    }
    series.finish();

    assert_eq!(rates(&series)[..18], [150; 18]);
    assert_eq!(times(series.all())[17], SECOND * 34..SECOND * 36);
}

#[test]
fn a_long_batch_takes_in_no_point_beyond_the_border_of_a_period() {
    let mut series = JobSeries::new(SECOND);
    series.track_periods(&[(SECOND * 3, MINUTE)], false);

    series.add(&long_batch(0, 5));
    (0..20).for_each(|window| series.add(&batch(window, 20, 0)));
    series.finish();

    assert_eq!(times(series.all())[..2], [Duration::ZERO..SECOND * 3, SECOND * 3..SECOND * 4]);
}
