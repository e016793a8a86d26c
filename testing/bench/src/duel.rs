//! Compares Hyperscale with one other tool on the same work, in alternating rounds.

use std::process::Command;

use anyhow::Context as _;

use crate::Effort;
use crate::process::{Core, is_installed, run};

/// A command that completes a number of operations.
#[derive(Debug)]
pub(crate) struct Side {
    pub(crate) command: Command,
    /// `None` for wrk, which runs for a fixed time and prints its count.
    pub(crate) count: Option<u32>,
}

impl Side {
    /// Total and user CPU time per operation in microseconds, including the start of the process.
    fn round(&mut self) -> anyhow::Result<(f64, f64)> {
        let (text, used) = run(&mut self.command, Core::Last)?;
        let printed = || text.split_once(" requests in ")?.0.rsplit(' ').next()?.parse().ok();
        let scale = 1e6 / f64::from(self.count.or_else(printed).context("a number of requests")?);
        Ok((used.total().as_secs_f64() * scale, used.user.as_secs_f64() * scale))
    }
}

/// Prints the median cost of each side, and their ratio.
pub(crate) fn duel(
    name: &str,
    effort: Effort,
    mut ours: Side,
    mut theirs: Side,
) -> anyhow::Result<()> {
    let program = theirs.command.get_program().display().to_string();
    let peer = program.rsplit('/').next().unwrap_or_default();

    let mut our_costs = Vec::new();
    let mut their_costs = Vec::new();
    for _ in 0..effort.rounds() {
        our_costs.push(ours.round()?);
        if is_installed(&program) {
            their_costs.push(theirs.round()?);
        }
    }

    let report = |tool: &str, costs: Vec<(f64, f64)>| {
        let (totals, users) = costs.into_iter().unzip();
        let total = median(totals)?;
        let user = median(users)?;
        println!("figure {name}.{tool}.cpu {total:.2} us");
        println!("figure {name}.{tool}.user {user:.2} us");
        Some(total)
    };
    match report("hyperscale", our_costs).zip(report(peer, their_costs)) {
        Some((ours, theirs)) => println!("ratio {name}.cpu_{peer} {:.2}", theirs / ours),
        None => println!("# {peer} is not installed"),
    }
    Ok(())
}

/// Prints the median of the rounds with their range, and returns the median.
pub(crate) fn print_rounds(name: &str, unit: &str, rounds: &[f64]) -> Option<f64> {
    let middle = median(rounds.to_vec())?;
    let lowest = rounds.iter().copied().fold(middle, f64::min);
    let highest = rounds.iter().copied().fold(middle, f64::max);

    println!("figure {name} {middle:.2} {unit} ({lowest:.2} to {highest:.2})");
    Some(middle)
}

pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
