//! A bench for three answers: the comparison with a baseline, the capacity, and the cause.
//!
//! A seed draws a target, which runs in virtual time. The product gets the metrics that a gate
//! would have, and its answer is scored against what the model knows.

#![expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "counts and times of the model are small and positive"
)]

mod baseline;
mod capacity;
mod cause;
mod draw;
mod report;
mod run;
mod target;

use std::ops::Range;

/// A way in which an answer can be wrong.
#[derive(Debug, Clone, Copy)]
pub struct Goal {
    /// The answer, and what is wrong with it.
    pub name: &'static str,
    /// The share of cases in which that is allowed.
    pub allowed: f64,
}

/// The result of one seed.
#[derive(Debug)]
struct Case<const GOALS: usize> {
    /// For each goal, whether the answer is wrong in that way.
    misses: [bool; GOALS],
    /// The truth, and the answer.
    text: String,
}

/// The seeds that missed a goal.
#[derive(Debug)]
pub struct Score {
    /// The goal.
    pub goal: Goal,
    /// Each seed, with its truth and its answer.
    pub misses: Vec<(u64, String)>,
    /// The number of runs that were scored.
    pub total: u64,
}

/// The names of the answers that [`score`] takes.
pub const ANSWERS: [&str; 4] = ["baseline", "capacity", "journeys", "cause"];

/// Scores an answer on these seeds; `None` if it is not one of [`ANSWERS`].
#[must_use]
pub fn score(answer: &str, seeds: Range<u64>) -> Option<Vec<Score>> {
    match answer {
        "baseline" => Some(tally(baseline::GOALS, baseline::case, seeds)),
        "capacity" => Some(tally(capacity::GOALS, capacity::case, seeds)),
        "journeys" => Some(tally(capacity::JOURNEY_GOALS, capacity::journey_case, seeds)),
        "cause" => Some(tally(cause::GOALS, cause::case, seeds)),
        _ => None,
    }
}

fn tally<const GOALS: usize>(
    goals: [Goal; GOALS],
    case: fn(u64) -> Case<GOALS>,
    seeds: Range<u64>,
) -> Vec<Score> {
    let total = seeds.end - seeds.start;
    let mut scores = Vec::from(goals.map(|goal| Score { goal, misses: Vec::new(), total }));
    for seed in seeds {
        let Case { misses, text } = case(seed);
        for (score, _) in scores.iter_mut().zip(misses).filter(|(_, is_missed)| *is_missed) {
            score.misses.push((seed, text.clone()));
        }
    }
    scores
}

#[cfg(test)]
mod tests {
    /// The short form of the bench. A few seeds cannot show a rate, so each goal may be missed by
    /// as many as its share rounds to.
    fn assert_goals(answer: &str, seeds: u64) {
        for score in super::score(answer, 0..seeds).unwrap() {
            let allowed = (score.goal.allowed * seeds as f64).round() as usize;
            assert!(score.misses.len() <= allowed, "{score:#?}");
        }
    }

    #[test]
    fn a_baseline_finds_each_regression() {
        assert_goals("baseline", 30);
    }

    #[test]
    fn a_capacity_is_just_below_the_limit() {
        assert_goals("capacity", 12);
    }

    #[test]
    fn the_capacity_for_a_slow_journey_is_below_the_limit() {
        assert_goals("journeys", 20);
    }

    #[test]
    fn the_first_finding_names_the_cause() {
        assert_goals("cause", 30);
    }
}
