//! Attempts that continue the load of an earlier one.

use std::collections::BTreeSet;

use hyperscale_plan::{HomeCores, ScaleLevel, VuIterations};

use super::*;

const LOOPING: Load = Load::ConstantVus { vus: 6, duration: Duration::from_secs(4) };
const PER_VU: Load = Load::PerVuIterations { vus: 3, iterations: 40, max_duration: HOUR };
const SHARED: Load = Load::SharedIterations { vus: 3, total: 120, max_duration: HOUR };

/// Stops a load after almost 2 s, and continues it in a second attempt with a single core.
fn run_with_move(case: impl Fn() -> Case) -> Vec<Begun> {
    run_with_move_by((millis(1_990), Event::Stop(Stop::Graceful)), case)
}

/// The second attempt is a standby, which learns where it continues only after its preparation.
fn run_with_move_by(event: (Duration, Event), case: impl Fn() -> Case) -> Vec<Begun> {
    let Observed { mut begun, counts, .. } = Case { event: Some(event), ..case() }.run();

    let iterations = case().workflow.load.iterations().map_or(0, |_| begun.len() as u64);
    let earlier = EarlierLoad { iterations, until: 2 * SECOND, counts };
    let continued = run_standby(case(), earlier).begun;

    assert!(!begun.is_empty() && !continued.is_empty());
    begun.extend(continued);
    begun
}

fn run_standby(case: Case, earlier: EarlierLoad) -> Observed {
    let mut work = Work { cores: vec![0], ..case.work() };
    work.attempt.number = AttemptNumber(2);
    Case { promotion: Some(earlier), ..case }.run_work(work)
}

/// Earlier attempts that have run for 2 s, and have reported these counts of their VUs.
fn earlier_load(iterations: u64, counts: &[u64]) -> EarlierLoad {
    let vus: Vec<_> = (0..).zip(counts).map(|(vu, &count)| VuIterations { vu, count }).collect();
    let counts = Arc::new(IterationCounts::new(Slice::whole(), &vus, 0));
    EarlierLoad { iterations, until: 2 * SECOND, counts: Some(counts) }
}

fn numbers_by_vu(begun: &[Begun]) -> BTreeMap<u64, Vec<u64>> {
    let mut numbers = BTreeMap::<u64, Vec<u64>>::new();
    for Begun { position, .. } in begun {
        numbers.entry(position.vu).or_default().push(position.iteration);
    }
    numbers
}

/// The most numbers that any one VU has skipped.
fn most_skipped(begun: &[Begun]) -> u64 {
    let of_vus = numbers_by_vu(begun).into_values();
    of_vus.map(|numbers| numbers.last().unwrap() + 1 - numbers.len() as u64).max().unwrap()
}

fn are_distinct<T: Ord>(mut values: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    values.all(|value| seen.insert(value))
}

#[track_caller]
fn assert_unique_numbers(begun: &[Begun], load: &Load) {
    let positions = || begun.iter().map(|iteration| iteration.position);
    assert!(
        are_distinct(positions().map(|position| (position.vu, position.iteration))),
        "{load:?}"
    );
    assert!(are_distinct(positions().map(|position| position.row)), "{load:?}");
    assert!(are_distinct(begun.iter().filter_map(|iteration| iteration.counted)), "{load:?}");
}

#[test]
fn no_executor_repeats_a_number_after_a_move() {
    let loads = [LOOPING, PER_VU, SHARED, rate(20.0, 4, 10)];
    // With several rates, some random schedules are ahead of the plan at the move.
    let random_loads = (10..20).map(|rate| Load::ConstantArrivalRate {
        rate: f64::from(rate),
        duration: 4 * SECOND,
        max_vus: 20,
        distribution: Distribution::Poisson,
    });

    for load in loads.into_iter().chain(random_loads) {
        let begun = run_with_move(|| Case::new(load.clone(), 100));

        assert_unique_numbers(&begun, &load);
        assert_eq!(most_skipped(&begun), 0, "{load:?}");
        assert!(load.iterations().is_none_or(|total| total == begun.len() as u64));
    }
}

#[test]
fn a_rate_that_was_scaled_up_repeats_no_number_after_a_move() {
    let load = rate(20.0, 4, 20);

    let begun = run_with_move(|| {
        let mut case = Case::new(load.clone(), 100);
        case.workflow.ceiling = Some(200);
        case.steering.version = 1;
        case.steering.amount = Some(ScaleLevel::parse("200%", &load, Some(200)).unwrap());
        case
    });

    assert!(begun.len() > 150);
    assert_unique_numbers(&begun, &load);
}

#[test]
fn overlapping_attempts_skip_at_most_the_starts_that_a_lane_had_left() {
    let load = rate(20.0, 4, 10);
    let handover = (millis(1_020), Event::HandOver(2 * SECOND));

    let begun = run_with_move_by(handover, || Case::new(load.clone(), 230));

    assert_eq!(begun.len(), 80);
    assert_unique_numbers(&begun, &load);
    assert!((1..=10).contains(&most_skipped(&begun)));
}

#[test]
fn overlapping_attempts_of_a_random_rate_repeat_no_number() {
    for rate in (10..20).map(f64::from) {
        let distribution = Distribution::Poisson;
        let load =
            Load::ConstantArrivalRate { rate, duration: 4 * SECOND, max_vus: 20, distribution };
        let handover = (SECOND, Event::HandOver(2 * SECOND));

        let begun = run_with_move_by(handover, || Case::new(load.clone(), 230));

        assert_unique_numbers(&begun, &load);
        assert!(begun.iter().all(|iteration| iteration.position.row < 200));
    }
}

#[test]
fn each_vu_runs_the_rest_of_its_own_iterations_and_passes_its_count_on() {
    let observed = run_standby(Case::new(PER_VU, 100), earlier_load(116, &[37, 39, 40]));

    assert_eq!(numbers_by_vu(&observed.begun), [(0, vec![37, 38, 39]), (1, vec![39])].into());
    assert_eq!(observed.totals(), [4, 0, 0]);
    let counts = observed.counts.unwrap();
    assert_eq!([0, 1, 2].map(|vu| counts.of_vu(vu)), [40; 3]);
}

#[test]
fn counts_that_miss_the_iterations_of_a_crashed_attempt_add_no_load() {
    let observed = run_standby(Case::new(PER_VU, 100), earlier_load(90, &[5, 5, 5]));

    assert_eq!(observed.begun.len(), 30);
}

#[test]
fn vus_count_from_zero_after_a_crash() {
    for load in [LOOPING, PER_VU, SHARED, rate(20.0, 4, 10)] {
        let iterations = load.iterations().map_or(0, |total| total / 2);
        let earlier = EarlierLoad { iterations, until: 2 * SECOND, counts: None };

        let observed = run_standby(Case::new(load, 100), earlier);

        assert_eq!(most_skipped(&observed.begun), 0);
    }
}

#[test]
fn a_standby_skips_the_load_that_was_sent_since_its_preparation() {
    for (load, iterations, rows) in [(SHARED, 100, 100..120), (rate(20.0, 4, 10), 0, 40..80)] {
        let observed = run_standby(Case::new(load, 100), earlier_load(iterations, &[]));

        let begun: Vec<u64> = observed.begun.iter().map(|begun| begun.position.row).collect();
        assert_eq!(begun, Vec::from_iter(rows));
    }
}

#[test]
fn numbers_begin_at_zero_if_no_earlier_attempt_has_started() {
    let case = Case::new(LOOPING, 100);
    let mut work = Work { cores: vec![0], ..case.work() };
    work.attempt.number = AttemptNumber(2);

    let first = case.run_work(work).begun.remove(0);

    assert_eq!((first.position.iteration, first.position.row, first.counted), (0, 0, Some(0)));
}

#[test]
fn vus_keep_the_lanes_of_their_home_on_any_number_of_cores() {
    for (count, cores) in [(3, vec![0]), (3, vec![0, 1]), (1, vec![0, 1])] {
        let case = Case::new(LOOPING, 900);
        let home = Some(HomeCores { allocation: case.work().attempt, count });
        let work = Work { home, cores, ..case.work() };

        let observed = case.run_work(work);

        assert_eq!(observed.totals(), [30, 0, 0]);
        assert_eq!(observed.windows[1].vus, 6);
        for Begun { lane, position, .. } in observed.begun {
            assert_eq!(lane as u64, position.vu % u64::from(count));
        }
    }
}
