//! The numbers of `sequence()`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use hyperscale_engine::Work;
use hyperscale_plan::expr::{Expr, Function, Value};
use hyperscale_plan::{Slice, Workflow, walk};

/// A lost attempt may have used any of its numbers, so the next one has its own range.
const NUMBERS_PER_ATTEMPT: u64 = 1 << 40;
/// Shards take turns, so one of two would get only even numbers. Rotating each block of this size
/// by its position gives every shard all remainders.
const BLOCK: u64 = 64;

/// The counters that the cores of an attempt share.
#[derive(Debug)]
pub(crate) struct Sequences {
    drawn: BTreeMap<String, AtomicU64>,
    slice: Slice,
    first: u64,
}

impl Sequences {
    pub(crate) fn new(workflow: &Workflow, work: &Work) -> Self {
        let mut drawn = BTreeMap::new();
        walk::expressions(workflow, &mut |expr| {
            if let Expr::Call(Function::Sequence, args) = expr
                && let [Expr::Literal(Value::Text(name))] = &args[..]
            {
                drawn.insert(name.to_string(), AtomicU64::new(0));
            }
        });
        let lost = u64::from(work.attempt.number.0 + work.ancestor_attempts).saturating_sub(1);
        Self { drawn, slice: work.rows.slice.clone(), first: lost * NUMBERS_PER_ATTEMPT }
    }

    pub(crate) fn next(&self, name: &str) -> Option<u64> {
        let number = self.slice.global(self.drawn.get(name)?.fetch_add(1, Ordering::Relaxed))?;
        let turn = if self.slice.share() < 1.0 { number / BLOCK } else { 0 };
        Some(self.first + number / BLOCK * BLOCK + (number + turn) % BLOCK)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn numbers(slice: Slice, count: usize) -> Vec<u64> {
        let all = Sequences { drawn: [("n".to_owned(), 0.into())].into(), slice, first: 0 };
        (0..count).map(|_| all.next("n").unwrap()).collect()
    }

    #[test]
    fn one_shard_counts_and_several_share_no_number_and_all_remainders() {
        assert_eq!(numbers(Slice::whole(), 200), (0..200).collect::<Vec<_>>());

        let halves = Slice::whole().split_evenly(2).into_iter().map(|it| numbers(it, 640));
        let halves: Vec<Vec<u64>> = halves.collect();

        let all: BTreeSet<u64> = halves.concat().into_iter().collect();
        assert_eq!(all, (0..1_280).collect());
        assert_eq!(halves[0].iter().filter(|it| *it % 2 == 0).count(), 320);
    }
}
