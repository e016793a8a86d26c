//! Searches against a target whose steps share one resource.

use hyperscale_model::JobId;

use super::*;
use crate::{SearchEnd, TrialOutcome};

/// The steps of a test, with their fractions of the resource. All together, it serves 100/s.
type Demands<'a> = &'a [(&'a str, f64)];

fn search_of(demands: Demands<'_>) -> Search {
    Search {
        start_rate: 50.0,
        max_rate: 1_000.0,
        trial_s: 15.0,
        warm_up_s: 2.0,
        iterations_min: 400.0,
        left_s: 3_600.0,
        trials: Vec::new(),
        usual: None,
        optional_steps: demands.iter().map(|(step, _)| (*step).to_owned()).collect(),
    }
}

fn outcome_of(demands: Demands<'_>, state: &SearchState) -> TrialOutcome {
    let left_out = demands.iter().find(|(step, _)| Some(*step) == state.left_out_step());
    let demand = state.order.rate * (1.0 - left_out.map_or(0.0, |(_, fraction)| *fraction));
    if demand <= 100.0 { TrialOutcome::Holds } else { TrialOutcome::Fails }
}

fn run(mut search: Search, outcome_of: impl Fn(&SearchState) -> TrialOutcome) -> Search {
    while let Ok(order) = search.next() {
        let state = SearchState { search: search.clone(), order };
        search.left_s -= order.total_s();
        search.trials.push(Trial {
            job: JobId::from_parts(search.trials.len() as u64, 0),
            order,
            without: state.left_out_step().map(str::to_owned),
            outcome: outcome_of(&state),
            reason: String::new(),
            requests: 1_000,
            failed: 0,
            p50_us: 1_000.0,
            p95_us: 2_000.0,
            p99_us: 3_000.0,
            settles_s: 0.0,
            iteration_s: None,
            took_s: order.total_s(),
            broke: Vec::new(),
            excess: None,
        });
    }
    search
}

fn run_with(demands: Demands<'_>) -> Search {
    run(search_of(demands), |state| outcome_of(demands, state))
}

fn limiting_steps(search: &Search) -> Vec<&str> {
    match search.experiment_result() {
        Some(ExperimentResult::Limiting { steps, .. }) => steps,
        other => panic!("{other:?}"),
    }
}

const ONE_HEAVY: Demands<'_> = &[("list", 0.1), ("order", 0.8), ("pay", 0.1)];

#[test]
fn experiments_find_the_step_and_leave_the_capacity_as_it_is() {
    let plain = run(search_of(&[]), |state| outcome_of(&[], state));

    let search = run_with(ONE_HEAVY);

    assert_eq!(limiting_steps(&search), ["order"]);
    assert_eq!(plain.experiment_result(), None);
    let capacity = |search: &Search| search.bounds().passing.map(|bound| bound.rate);
    assert_eq!(capacity(&search), capacity(&plain));
    assert_eq!(search.trials.last().map(Trial::rate), capacity(&plain));
    assert_eq!(search.next(), Err(SearchEnd::Found));
}

#[test]
fn the_target_rests_after_each_experiment_that_fails() {
    let search = run_with(ONE_HEAVY);

    let failed = search.trials.windows(2).filter(|it| it[0].is_experiment() && it[0].has_failed());
    assert_eq!(failed.map(|pair| pair[1].is_recovery()).collect::<Vec<_>>(), [true; 3]);
}

#[test]
fn a_higher_rate_decides_between_steps_that_all_help() {
    let unequal = run_with(&[("list", 0.35), ("order", 0.6), ("pay", 0.05)]);
    let equal = run_with(&[("list", 0.4), ("order", 0.4), ("pay", 0.2)]);

    assert_eq!(limiting_steps(&unequal), ["order"]);
    assert_eq!(limiting_steps(&equal), ["list", "order"]);
}

#[test]
fn no_step_is_named_if_each_is_a_small_part_of_the_load() {
    let search = run_with(&[("a", 0.2), ("b", 0.2), ("c", 0.2), ("d", 0.2), ("e", 0.2)]);

    assert!(matches!(search.experiment_result(), Some(ExperimentResult::NoSingleStep(_))));
}

#[test]
fn no_step_is_named_unless_the_experiments_have_valid_results() {
    let with_experiments = |outcome| {
        run(search_of(ONE_HEAVY), |state| match state.order.kind {
            TrialKind::Experiment => outcome,
            _ => outcome_of(ONE_HEAVY, state),
        })
    };

    let scaled_up = with_experiments(TrialOutcome::Holds);
    let unsent = with_experiments(TrialOutcome::Generator);

    assert!(matches!(scaled_up.experiment_result(), Some(ExperimentResult::NotRepeated(_))));
    assert!(matches!(unsent.experiment_result(), Some(ExperimentResult::Undecided(_))));
    assert_eq!(unsent.next(), Err(SearchEnd::Found));
}

#[test]
fn experiments_respect_the_highest_rate_and_the_time_limit() {
    let plain = run(search_of(&[]), |state| outcome_of(&[], state));
    let needed_s = 3_600.0 - plain.left_s;
    let run_limited = |search| run(search, |state| outcome_of(ONE_HEAVY, state));

    let capped = run_limited(Search { max_rate: 110.0, ..search_of(ONE_HEAVY) });
    let hurried = run_limited(Search { left_s: needed_s + 45.0, ..search_of(ONE_HEAVY) });

    assert!(matches!(capped.experiment_result(), Some(ExperimentResult::NeedsRate(_))));
    assert!(capped.trials.iter().all(|trial| trial.rate() <= 110.0));
    assert_eq!((hurried.experiment_result(), hurried.next()), (None, Err(SearchEnd::Found)));
}
