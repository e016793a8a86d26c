//! The numbers of `sequence()`, which are unique in a workflow without any coordination.
//!
//! A workflow's load is divided into shards, and each execution of a shard on a worker is an
//! attempt. A shard's [`Slice`] assigns it a fixed subset of all numbers, such as every second one.

mod by_iteration;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use hyperscale_engine::{Position, Work};
use hyperscale_plan::expr::{Expr, Function, Value};
use hyperscale_plan::{Load, Slice, Workflow, walk};

use self::by_iteration::{IterationNumbers, unconditional_part};

/// A lost attempt may have used any of its numbers, so the next one has its own range.
const NUMBERS_PER_ATTEMPT: u64 = 1 << 40;
/// Shards take turns, so one of two would get only even numbers. Rotating each block of this size
/// by its position gives every shard all remainders.
const BLOCK: u64 = 64;

/// The counters that the cores of an attempt share.
#[derive(Debug)]
pub(crate) struct Sequences {
    /// For each sequence, how many numbers of the slice have been used.
    drawn: BTreeMap<String, AtomicU64>,
    /// The sequences that follow the numbers of iterations instead of the slice.
    by_iteration: BTreeMap<String, IterationNumbers>,
    /// The shard's share of the numbers in `outer`.
    slice: Slice,
    /// With shared iterations, the numbers of all shards that take from the same iterations.
    outer: Slice,
    /// Whether other shards have some of the numbers.
    is_divided: bool,
    /// The start of this attempt's range.
    first: u64,
}

impl Sequences {
    /// Creates the counters for the attempt that `work` describes. `work.slice` is its part of the
    /// load. `work.rows` is its lease: the numbers that it may draw for unique rows or iterations.
    /// The lease has `batches` if those numbers come from a pool that shards share.
    pub(crate) fn new(workflow: &Workflow, work: &Work) -> Self {
        // Shards take pooled iterations on demand, so they do not know how many they will run.
        let pooled_iterations = match workflow.load {
            Load::SharedIterations { total, .. } if work.rows.batches.is_some() => Some(total),
            _ => None,
        };
        // The lease of pooled iterations has the same slice in all shards of a datacenter.
        let (slice, outer) = if pooled_iterations.is_some() {
            (work.slice.clone(), work.rows.slice.clone())
        } else {
            // This slice is already the shard's part within its datacenter's part of the numbers.
            (work.rows.slice.clone(), Slice::whole())
        };
        // `share` is the fraction of all numbers that is left after both slices.
        let is_divided = slice.within(&outer).share() < 1.0;

        let calls = count_calls(workflow);
        // Shards run unequal numbers of pooled iterations, so fixed slices would leave gaps.
        let by_iteration = match pooled_iterations {
            Some(total) if is_divided && !calls.is_empty() => {
                iteration_sequences(workflow, &calls, total)
            }
            _ => BTreeMap::new(),
        };

        let drawn = calls.into_keys().map(|name| (name, AtomicU64::new(0))).collect();
        let first = work.earlier_attempts() * NUMBERS_PER_ATTEMPT;
        Self { drawn, by_iteration, slice, outer, is_divided, first }
    }

    pub(crate) fn next(&self, name: &str, position: &Position) -> Option<u64> {
        if let Some(numbers) = self.by_iteration.get(name) {
            // Additional calls get numbers beyond those of all iterations.
            let number =
                numbers.take(position).or_else(|| numbers.end().checked_add(self.draw(name)?))?;
            return Some(self.first + self.outer.global(number)?);
        }

        let number = self.outer.global(self.draw(name)?)?;
        let rotation = if self.is_divided { number / BLOCK } else { 0 };
        Some(self.first + number / BLOCK * BLOCK + (number + rotation) % BLOCK)
    }

    /// Takes the next number of the shard's fixed share.
    fn draw(&self, name: &str) -> Option<u64> {
        self.slice.global(self.drawn.get(name)?.fetch_add(1, Ordering::Relaxed))
    }
}

/// Finds the sequences that every iteration calls equally often, because none of their `calls` is
/// in a branch or a loop.
fn iteration_sequences(
    workflow: &Workflow,
    calls: &BTreeMap<String, u64>,
    iterations: u64,
) -> BTreeMap<String, IterationNumbers> {
    let mut sequences = BTreeMap::new();
    for (name, count) in count_calls(&unconditional_part(workflow)) {
        let numbers = IterationNumbers::new(iterations, count);
        // The rest of the attempt's range is for additional calls.
        if calls.get(&name) == Some(&count) && numbers.end() < NUMBERS_PER_ATTEMPT / BLOCK {
            sequences.insert(name, numbers);
        }
    }
    sequences
}

/// The number of places in which a workflow calls each sequence.
fn count_calls(workflow: &Workflow) -> BTreeMap<String, u64> {
    let mut calls = BTreeMap::new();
    walk::expressions(workflow, &mut |expr| {
        if let Expr::Call(Function::Sequence, args) = expr
            && let [Expr::Literal(Value::Text(name))] = &args[..]
        {
            *calls.entry(name.to_string()).or_insert(0_u64) += 1;
        }
    });
    calls
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn sequences(slice: Slice) -> Sequences {
        Sequences {
            drawn: [("n".to_owned(), 0.into())].into(),
            by_iteration: BTreeMap::new(),
            is_divided: slice.share() < 1.0,
            slice,
            outer: Slice::whole(),
            first: 0,
        }
    }

    fn numbers(slice: Slice, count: usize) -> Vec<u64> {
        let all = sequences(slice);
        (0..count).map(|_| all.next("n", &Position::default()).unwrap()).collect()
    }

    #[test]
    fn a_retry_takes_no_number_of_another_iteration() {
        let mut half = sequences(Slice::whole().split_evenly(2).remove(1));
        half.by_iteration.insert("n".to_owned(), IterationNumbers::new(6, 1));

        let taken = [2, 2, 3, 3].map(|row| {
            half.next("n", &Position { row, is_in_iteration: true, ..Position::default() }).unwrap()
        });

        assert_eq!(taken, [2, 7, 3, 9]);
    }

    #[test]
    fn one_shard_counts_and_several_share_no_number_and_all_remainders() {
        assert_eq!(numbers(Slice::whole(), 200), (0..200).collect::<Vec<_>>());

        let halves = Slice::whole().split_evenly(2).into_iter().map(|half| numbers(half, 640));
        let halves: Vec<Vec<u64>> = halves.collect();

        let all: BTreeSet<u64> = halves.concat().into_iter().collect();
        assert_eq!(all, (0..1_280).collect());
        assert_eq!(halves[0].iter().filter(|number| *number % 2 == 0).count(), 320);
    }
}
