use hyperscale_model::WorkflowIndex;

use super::*;
use crate::{
    Aggregate, BuiltIn, CheckName, Comparison, MetricKind, Recorder, Sample, StepName, Tags, Unit,
};

const STEP: StepIndex = StepIndex(0);

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn sample(outcome: Outcome, latency: Duration) -> Sample {
    let (service_time, first_byte, connect, tls) = (latency, None, None, None);
    Sample {
        outcome,
        status: None,
        latency,
        service_time,
        first_byte,
        connect,
        tls,
        bytes_in: 0,
        bytes_out: 0,
    }
}

/// Records ended requests as (outcome, milliseconds, count), and interrupted ones as (progress,
/// age).
fn recorder(ended: &[(Outcome, u64, u64)], cut: &[(RequestProgress, u64)]) -> Recorder {
    let mut recorder = Recorder::new(2, 1);
    for &(outcome, took, count) in ended {
        (0..count).for_each(|_| recorder.request(STEP, &sample(outcome, ms(took))));
    }
    for &(progress, age) in cut {
        recorder.request(STEP, &sample(Outcome::Cancelled, ms(age)));
        recorder.interrupted_request(STEP, None, progress, ms(age));
    }
    recorder
}

fn settled(mut recorder: Recorder, thresholds: &[Threshold]) -> Stats<SparseHistogram> {
    let step = |name: &str| StepName {
        is_preparation: false,
        workflow: WorkflowIndex(0),
        name: name.to_owned(),
        tags: Tags::default(),
    };
    let (steps, checks) =
        ([step("w/a"), step("w/b")], [CheckName { step: STEP, name: "ok".to_owned() }]);
    let mut figures = recorder.take();
    let names = Names { steps: &steps, checks: &checks };
    OverdueClassifier::of(&figures, Duration::from_secs(10), thresholds, names)
        .classify(&mut figures);
    figures
}

fn silent(ages: &[u64]) -> Vec<(RequestProgress, u64)> {
    ages.iter().map(|age| (RequestProgress::Silent, *age)).collect()
}

#[test]
fn a_cut_request_is_unanswered_if_it_is_older_than_its_step_ordinarily_takes() {
    use Outcome::{Ok, Timeout};
    type Row<'a> = (&'a [(Outcome, u64, u64)], &'a [u64], u64);
    let rows: &[Row<'_>] = &[
        (&[(Ok, 10, 100)], &[5, 200], 0),
        (&[(Ok, 10, 100)], &[5, 300, 400, 500], 3),
        // One or two may be stragglers.
        (&[(Ok, 10, 100)], &[400, 700], 0),
        (&[(Ok, 10, 100)], &[400, 800], 1),
        (&[(Ok, 2_000, 100)], &[1_000, 3_000, 4_000], 0),
        // Timeouts are not ordinary.
        (&[(Ok, 10, 20), (Timeout, 30_000, 5)], &[1_000, 5_000, 20_000], 3),
        // A known tail explains a few interrupted requests, but not a hang.
        (&[(Ok, 10, 995), (Ok, 2_000, 5)], &[1_000, 1_500, 1_900], 0),
        (&[(Ok, 10, 995), (Ok, 2_000, 5)], &[1_000, 1_100, 1_200, 1_300, 1_400, 1_500], 6),
        (&[], &[900, 1_100], 1),
    ];
    for &(ended, ages, expected) in rows {
        let figures = settled(recorder(ended, &silent(ages)), &[]);

        let (step, known): (_, u64) =
            (figures.step(STEP).unwrap(), ended.iter().map(|it| it.2).sum());
        assert_eq!(step.unanswered(), expected, "{ended:?} {ages:?}");
        assert_eq!(step.latency.len(), known + expected, "only those have a latency");
        assert!(step.cut.is_empty());
    }
}

#[test]
fn a_cold_start_does_not_make_a_later_hang_ordinary_and_a_share_of_slow_requests_is_no_hang() {
    let unanswered = |slow, every_ms: usize, oldest| {
        let ages: Vec<u64> = (0..oldest).step_by(every_ms).collect();
        let ended = [(Outcome::Ok, 5, 40), (Outcome::Ok, 3_000, slow)];
        settled(recorder(&ended, &silent(&ages)), &[]).step(STEP).unwrap().unanswered()
    };

    assert_eq!(unanswered(1, 100, 6_000), 52);
    assert_eq!(unanswered(1, 100, 2_000), 12);
    // One in five is slow, and the rate at the end is six times the mean.
    assert_eq!(unanswered(10, 160, 3_000), 0);
}

#[test]
fn one_slow_request_of_another_step_excuses_no_step_that_never_answers() {
    let mut recorder = recorder(&[], &silent(&[500, 3_000, 5_000]));
    [4_000, 5, 5].map(ms).into_iter().for_each(|took| {
        recorder.request(StepIndex(1), &sample(Outcome::Ok, took));
    });

    assert_eq!(settled(recorder, &[]).step(STEP).unwrap().unanswered(), 2);
}

#[test]
fn a_step_without_a_success_may_take_as_long_as_the_slowest_other() {
    let mut recorder = recorder(&[], &silent(&[3_000, 5_000]));
    recorder.request(StepIndex(1), &sample(Outcome::Ok, ms(2_000)));

    assert_eq!(settled(recorder, &[]).step(STEP).unwrap().unanswered(), 1);
}

#[test]
fn no_other_step_excuses_one_that_has_not_answered_for_half_of_the_test() {
    let mut recorder = recorder(&[], &silent(&[4_000, 6_000, 9_000]));
    recorder.request(StepIndex(1), &sample(Outcome::Ok, ms(5_000)));

    assert_eq!(settled(recorder, &[]).step(STEP).unwrap().unanswered(), 2);
}

#[test]
fn an_age_above_a_limit_is_a_latency_and_leaves_the_outcome_alone() {
    let limit = Threshold::of(BuiltIn::Latency, Aggregate::Max, Comparison::Less, 1.5, "");
    let mut of_other = limit.clone();
    (of_other.value, of_other.filter.step) = (0.1, vec!["w/b".to_owned()]);

    let figures = settled(
        recorder(&[(Outcome::Ok, 1_000, 10)], &silent(&[1_200, 1_800])),
        &[limit, of_other],
    );

    let step = figures.step(STEP).unwrap();
    assert_eq!((step.latency.len(), step.unanswered()), (11, 0));
    assert_eq!(step.latency.to_dense().max(), ms(1_800));
}

#[test]
fn an_age_above_a_limit_is_not_the_latency_of_a_success() {
    let limit = Threshold::of(
        BuiltIn::Latency,
        Aggregate::Max,
        Comparison::Less,
        0.1,
        "latency.max < 100ms",
    );
    let recorder = recorder(&[(Outcome::Ok, 400, 50)], &silent(&[300, 9_000]));

    let mut step = StepStats::<Histogram>::default();
    step.merge(settled(recorder, &[limit]).step(STEP).unwrap());

    assert_eq!((step.latency.len(), step.unanswered()), (52, 1));
    assert_eq!(step.success_latency().len(), 50);
}

#[test]
fn checks_fail_and_first_bytes_are_late_only_where_nothing_came() {
    let cut = [
        (RequestProgress::Silent, 5_000),
        (RequestProgress::Begun, 5_000),
        (RequestProgress::Held, 5_000),
    ];

    let figures = settled(recorder(&[(Outcome::Ok, 10, 10)], &cut), &[]);

    let step = figures.step(STEP).unwrap();
    assert_eq!((step.latency.len(), step.first_byte.len(), step.unanswered()), (13, 1, 2));
    assert_eq!(figures.checks[0].1.failed, 2);
}

#[test]
fn a_stream_that_still_delivers_is_unanswered_if_all_others_ended_much_sooner() {
    let unanswered = |ended: &[(Outcome, u64, u64)], age| {
        let figures = settled(recorder(ended, &[(RequestProgress::Flowing, age); 20]), &[]);
        figures.step(STEP).unwrap().unanswered()
    };
    let ended = [(Outcome::Ok, 100, 199), (Outcome::Ok, 1_000, 1)];

    assert_eq!([2_200, 2_300].map(|age| unanswered(&ended, age)), [0, 20]);
    assert_eq!(unanswered(&[], 9_000), 0, "nothing says how long such a stream lasts");
}

#[test]
fn a_step_stays_the_sum_of_its_parts() {
    let mut recorder = Recorder::new(2, 1);
    for (name, took) in [("fast", 10), ("slow", 3_000)] {
        let part = Some(recorder.part(STEP, name));
        (0..50).for_each(|_| recorder.request_of_part(STEP, part, &sample(Outcome::Ok, ms(took))));
        recorder.interrupted_request(STEP, part, RequestProgress::Silent, ms(2_000));
    }

    let figures = settled(recorder, &[]);

    let parts: Vec<u64> = figures.parts.iter().map(|(_, part)| part.unanswered()).collect();
    assert_eq!((parts, figures.step(STEP).unwrap().unanswered()), (vec![1, 0], 1));
}

#[test]
fn a_cut_iteration_counts_if_it_is_overdue_and_not_if_all_last_until_the_end() {
    for (ended, expected) in [(20, 23), (0, 0)] {
        let mut recorder = Recorder::new(2, 1);
        let key = SeriesKey {
            metric: "iteration_duration".to_owned(),
            tags: Tags::default(),
            unit: Unit::SECONDS,
        };
        let series = recorder.series(key, MetricKind::Distribution);
        (0..ended).for_each(|_| recorder.record(series, Duration::ZERO, 0.1));
        [100, 2_000, 3_000, 4_000]
            .into_iter()
            .for_each(|age| recorder.interrupted_duration(series, ms(age)));

        let figures = settled(recorder, &[]);

        let count = figures.series.iter().filter_map(|(_, it)| match it {
            Values::Distribution(times) => Some(times.len()),
            _ => None,
        });
        assert_eq!(count.sum::<u64>(), expected);
    }
}

#[test]
fn a_request_counts_in_its_due_window_however_late_it_is_reported() {
    use hyperscale_model::{AttemptId, AttemptNumber, DeltaSeq, JobId, ShardId};
    let (second, mut timeline) =
        (Duration::from_secs(1), crate::TimeSeries::new(Duration::from_secs(1)));
    timeline.track_periods(&[(Duration::ZERO, second)]);
    let shard = ShardId {
        job: JobId::from_parts(1, 1),
        part: Default::default(),
        workflow: WorkflowIndex(0),
        shard: Default::default(),
    };
    let mut recorder = Recorder::new(1, 1);
    let mut report = |recorder: &mut Recorder, open, window| {
        let (attempt, figures) =
            (AttemptId { shard, number: AttemptNumber(1) }, recorder.take_window(open, window));
        timeline.add_by_due(
            &crate::Batch::from(&crate::Delta {
                attempt,
                seq: DeltaSeq::NONE,
                window,
                span: 1,
                stats: figures,
            }),
            &[],
        );
    };

    recorder.request(STEP, &sample(Outcome::Ok, ms(5)));
    report(&mut recorder, 0, 0);
    recorder.request(STEP, &sample(Outcome::Ok, ms(7)));
    report(&mut recorder, 1, 1);
    // The core stalls from window 2 to window 4.
    recorder.request(STEP, &sample(Outcome::Ok, ms(9)));
    for (window, outcome, took) in [(0, Outcome::Timeout, 4_000), (4, Outcome::Ok, 11)] {
        recorder.set_due_window(Some(window));
        recorder.request(STEP, &sample(outcome, ms(took)));
        recorder.check(CheckIndex(0), outcome == Outcome::Ok);
    }
    report(&mut recorder, 2, 4);

    let due = |from: u32, to: u32| {
        let figures = timeline.between(second * from, second * to);
        let (step, failed) =
            (figures.step(STEP).unwrap(), figures.checks.first().map_or(0, |it| it.1.failed));
        (step.outcomes.total(), step.latency.to_dense().max().as_millis(), failed)
    };
    assert_eq!([due(0, 1), due(1, 4), due(4, 5)], [(2, 4_000, 1), (2, 9, 0), (1, 11, 0)]);
    assert_eq!(timeline.iter().last().unwrap().2.stats.requests(), 3, "by their ends, they stay");
}

#[test]
fn the_tail_of_another_step_explains_a_few_interrupted_requests() {
    let seconds = Duration::from_secs_f64;
    let step = |fast: u64, slow: u64| {
        let mut step = StepStats::<SparseHistogram>::default();
        step.outcomes[Outcome::Ok] = fast + slow;
        step.latency.record_many(seconds(0.02).into(), fast);
        step.latency.record_many(seconds(2.5).into(), slow);
        step
    };

    // The other step has a tail, or is always slow.
    for (other, interrupted, unanswered) in
        [(step(48, 2), 2, 0), (step(48, 2), 3, 3), (step(1, 49), 2, 2)]
    {
        let mut own = step(50, 0);
        (0..interrupted).for_each(|_| own.record_cut(RequestProgress::Silent, seconds(2.0)));
        let mut stats =
            Stats { steps: vec![(StepIndex(0), own), (StepIndex(1), other)], ..Stats::default() };

        let names = Names { steps: &[], checks: &[] };
        OverdueClassifier::of(&stats, seconds(8.0), &[], names).classify(&mut stats);

        assert_eq!(stats.step(StepIndex(0)).unwrap().unanswered(), unanswered);
    }
}
