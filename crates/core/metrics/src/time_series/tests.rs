use hyperscale_model::{AttemptNumber, DeltaSeq, JobId, Outcome, ShardId};

use super::*;
use crate::{Delta, Recorder, Sample, StepIndex, WindowStats};

fn add<P: IntervalData>(series: &mut TimeSeries<P>, delta: &Delta) {
    series.add(&Batch::from(delta), &[]);
}

fn delta(window: u64, requests: u64) -> Delta {
    let shard = ShardId {
        job: JobId::from_parts(0, 0),
        part: Default::default(),
        workflow: Default::default(),
        shard: Default::default(),
    };
    let mut recorder = Recorder::new(1, 0);
    for _ in 0..requests {
        recorder.request(StepIndex(0), &sample());
    }
    Delta {
        attempt: AttemptId { shard, number: AttemptNumber(1) },
        seq: DeltaSeq(1),
        window,
        span: 1,
        stats: WindowStats { stats: recorder.take(), vus: 1, ..Default::default() },
    }
}

fn sample() -> Sample {
    Sample {
        outcome: Outcome::Ok,
        status: Some(200),
        latency: Duration::from_millis(1),
        service_time: Duration::from_millis(1),
        first_byte: None,
        connect: None,
        tls: None,
        bytes_in: 1,
        bytes_out: 1,
    }
}

#[test]
fn sta_07_a_long_job_keeps_all_counts_in_bounded_memory() {
    let mut timeline = TimeSeries::<Point>::new(Duration::from_millis(250));
    let windows = 4 * 3_600 * 2;

    for window in 0..windows {
        add(&mut timeline, &delta(window, 1));
    }

    let points = timeline.iter().count();
    assert!(points < 1_500, "{points} points are kept");
    let requests: u64 = timeline.iter().map(|(_, _, point)| point.stats.requests()).sum();
    assert_eq!(requests, windows, "aging must move counts, not drop them");
    let starts: Vec<Duration> = timeline.iter().map(|(at, ..)| at).collect();
    assert!(starts.is_sorted(), "points must come in the order of time");
}

#[test]
fn late_delta_enters_the_longer_window_that_took_its_place() {
    let mut timeline = TimeSeries::<Point>::new(Duration::from_millis(250));
    for window in 0..4 * 120 {
        add(&mut timeline, &delta(window, 1));
    }

    add(&mut timeline, &delta(3, 5));

    let first = timeline.between(Duration::ZERO, Duration::from_secs(1));
    assert_eq!(first.requests(), 4 + 5);
}

#[test]
fn late_deltas_add_their_vus_only_once_to_a_longer_point() {
    let mut series = TimeSeries::<Point>::new(Duration::from_millis(250));
    let mut charts = TimeSeries::<crate::ChartPoint>::new(series.window());
    let mut report = |attempt: AttemptNumber, windows: std::ops::Range<u64>, vus: u32| {
        for window in windows {
            let mut delta = delta(window, 1);
            delta.attempt.number = attempt;
            delta.stats.vus = vus;
            add(&mut series, &delta);
            add(&mut charts, &delta);
        }
    };

    // The second attempt is cut off within its first second, and catches up two minutes later.
    report(AttemptNumber(2), 0..2, 10);
    report(AttemptNumber(1), 0..4 * 120, 100);
    report(AttemptNumber(2), 2..6, 10);
    report(AttemptNumber(2), 6..7, 30);
    report(AttemptNumber(2), 7..12, 20);

    let in_series: Vec<u32> = series.iter().map(|(.., point)| point.vus).collect();
    let in_charts: Vec<u32> = charts.iter().map(|(.., point)| point.sources[0].vus).collect();
    assert_eq!(in_series[..4], [110, 130, 120, 100]);
    assert_eq!(in_charts, in_series);
}

#[test]
fn the_vus_of_a_long_period_do_not_overflow() {
    let end = Duration::from_secs(5_000);
    let mut timeline = TimeSeries::<Point>::new(Duration::from_secs(1));
    timeline.track_periods(&[(Duration::ZERO, end)]);

    for window in 0..5_000 {
        let mut delta = delta(window, 1);
        delta.stats.vus = 1_000_000;
        add(&mut timeline, &delta);
    }

    assert_eq!(timeline.between(Duration::ZERO, end).requests(), 5_000);
}

#[test]
fn a_kept_period_stays_exact_while_it_moves_and_its_windows_are_merged() {
    let second = Duration::from_secs(1);
    let mut timeline = TimeSeries::<Point>::new(second);
    // Its start becomes known late, its end moves both ways, and then past what was counted.
    let moves = [(0, 3, 900), (9, 7, 904), (800, 7, 915), (850, 7, 911), (912, 7, 913)];

    for window in 0..5_000 {
        for (_, from, to) in moves.into_iter().filter(|(at, ..)| *at == window) {
            timeline.track_periods(&[(second * from, second * to)]);
        }
        add(&mut timeline, &delta(window, 1));
    }
    add(&mut timeline, &delta(8, 5));

    assert_eq!(timeline.between(second * 7, second * 913).requests(), 906 + 5);
}

#[test]
fn points_never_overlap_and_lose_nothing_with_any_window_and_lateness() {
    for window_ms in [50, 250, 300, 1_000, 7_000, 60_000] {
        let mut random = hyperscale_model::SplitMix::new(window_ms);
        let mut series = TimeSeries::<Point>::new(Duration::from_millis(window_ms));
        let border = Duration::from_millis(95_500);
        let mut newest = 0;

        for _ in 0..1_500 {
            newest += random.below(20_000 / window_ms + 2);
            let window = if random.below(5) == 0 { random.below(newest + 1) } else { newest };
            series.add(&Batch::from(&delta(window, 1)), &[border]);
        }

        let times: Vec<_> = series.iter().map(|(at, length, _)| at..at + length).collect();
        assert!(times.windows(2).all(|pair| pair[0].end <= pair[1].start), "{window_ms} ms");
        assert!(times.iter().all(|time| !time.is_empty()), "{window_ms} ms");
        assert_eq!(series.between(Duration::ZERO, Duration::MAX).requests(), 1_500);
    }
}
