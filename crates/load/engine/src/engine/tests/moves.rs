//! Attempts that continue the load of an earlier one.

use std::collections::BTreeSet;

use hyperscale_plan::{HomeCores, ScaleLevel};

use super::*;

const LOOPING: Load = Load::ConstantVus { vus: 6, duration: Duration::from_secs(4) };

/// Stops a load after almost 2 s, and continues it in a second attempt with a single core.
fn run_with_move(case: impl Fn() -> Case) -> Vec<Begun> {
    let stop = (millis(1_990), Event::Stop(Stop::Graceful));
    let mut begun = Case { event: Some(stop), ..case() }.run().begun;

    let mut work = Work { load_sent: 2 * SECOND, cores: vec![0], ..case().work() };
    work.attempt.number = AttemptNumber(2);
    if case().workflow.load.iterations().is_some() {
        work.iterations_done = begun.len() as u64;
    }
    let continued = case().run_work(work).begun;

    assert!(!begun.is_empty() && !continued.is_empty());
    begun.extend(continued);
    begun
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
    let loads = [
        LOOPING,
        Load::PerVuIterations { vus: 3, iterations: 40, max_duration: HOUR },
        Load::SharedIterations { vus: 3, total: 120, max_duration: HOUR },
        rate(20.0, 4, 10),
    ];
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
