//! `hyperscale-accuracy-bench FROM..TO [ANSWER…]` prints each miss, and then the scores.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command line")]

use std::ops::Range;
use std::process::ExitCode;

use hyperscale_accuracy_bench::{ANSWERS, Score, score};

fn seeds_of(text: &str) -> Option<Range<u64>> {
    let (from, to) = text.split_once("..")?;
    Some(from.parse().ok()?..to.parse().ok()?).filter(|seeds| !seeds.is_empty())
}

/// Whether all goals are met; `None` for invalid arguments.
#[expect(clippy::cast_precision_loss, reason = "there are few seeds")]
fn run(arguments: &[String]) -> Option<bool> {
    let (seeds, answers) = arguments.split_first()?;
    let seeds = seeds_of(seeds)?;
    let answers = match answers {
        [] => ANSWERS.into(),
        _ => Vec::from_iter(answers.iter().map(String::as_str)),
    };
    let scores: Option<Vec<_>> = answers.into_iter().map(|it| score(it, seeds.clone())).collect();
    let scores: Vec<Score> = scores?.into_iter().flatten().collect();
    for Score { goal, misses, .. } in &scores {
        misses.iter().for_each(|(seed, text)| println!("seed {seed}, {}: {text}", goal.name));
    }
    let mut are_met = true;
    for Score { goal, misses, total } in &scores {
        let is_met = misses.len() as f64 <= goal.allowed * *total as f64;
        println!("{} {}: {} of {total}", if is_met { "✓" } else { "✗" }, goal.name, misses.len());
        are_met &= is_met;
    }
    Some(are_met)
}

fn main() -> ExitCode {
    match run(&std::env::args().skip(1).collect::<Vec<_>>()) {
        Some(true) => ExitCode::SUCCESS,
        Some(false) => ExitCode::FAILURE,
        None => {
            eprintln!("usage: hyperscale-accuracy-bench FROM..TO [{}]…", ANSWERS.join("|"));
            ExitCode::from(2)
        }
    }
}
