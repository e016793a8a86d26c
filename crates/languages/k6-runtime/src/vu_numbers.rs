//! The values of `__VU`.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use hyperscale_plan::{Load, Rounding, Stage, Workflow};

/// Consecutive VUs of a workflow, and the time in which they may run.
#[derive(Debug, Clone, Copy)]
struct Span {
    count: u64,
    from: Duration,
    until: Duration,
}

/// The VUs of a workflow.
#[derive(Debug, Clone)]
pub(crate) struct Vus {
    /// Those that exist from the start.
    first: Vec<Span>,
    /// Those that an arrival rate adds on demand.
    added: Span,
}

impl Vus {
    pub(crate) fn of(workflow: &Workflow, preallocated: Option<u64>) -> Self {
        let (all, from) = (u64::from(workflow.load.vus_max()), workflow.start_after);
        let until = from + workflow.load.duration() + workflow.graceful_stop;
        let whole = Span { count: preallocated.unwrap_or(all), from, until };
        let first = match &workflow.load {
            Load::RampingVus { start_vus, stages, graceful_ramp_down, rounding } => {
                of_ramp(whole, *start_vus, stages, *rounding, *graceful_ramp_down)
            }
            _ => vec![whole],
        };
        Self { first, added: Span { count: all - whole.count, ..whole } }
    }
}

/// A VU of a ramp keeps its number from its first start until `grace` after its last stop.
fn of_ramp(
    whole: Span,
    start: u32,
    stages: &[Stage<u32>],
    rounding: Rounding,
    grace: Duration,
) -> Vec<Span> {
    let mut spans = vec![Span { count: 1, ..whole }; start as usize];
    let (mut begin, mut from) = (whole.from, start);
    for stage in stages {
        let steps = stage.to.abs_diff(from);
        let time_of = |step, rounding: Rounding| begin + rounding.time_of(step, steps, stage.over);
        for step in 1..=steps {
            if stage.to < from {
                let stopped = time_of(step, Rounding::Reached);
                spans[(from - step) as usize].until = whole.until.min(stopped + grace);
            } else if let Some(known) = spans.get_mut((from + step - 1) as usize) {
                known.until = whole.until;
            } else {
                spans.push(Span { count: 1, from: time_of(step, rounding), ..whole });
            }
        }
        (begin, from) = (begin + stage.over, stage.to);
    }
    spans
}

/// The number, from 0, of each VU that does not continue the numbers of the one before it.
#[derive(Debug, Clone, Default)]
struct Runs {
    starts: Vec<(u64, u64)>,
    count: u64,
}

impl Runs {
    fn of(&self, vu: u64) -> u64 {
        let before = &self.starts[..self.starts.partition_point(|(start, _)| *start <= vu)];
        before.last().map_or(vu, |(start, number)| number + vu - start)
    }

    fn add(&mut self, number: u64, count: u64) {
        if self.of(self.count) != number {
            self.starts.push((self.count, number));
        }
        self.count += count;
    }
}

/// VUs with consecutive numbers, and the first of these.
type Numbered = (u64, Span);

/// Gives each VU, in the order of their starts, the lowest number that is free. So there are as
/// many numbers as VUs run at once at most.
fn assign<'a>(workflows: impl Iterator<Item = &'a [Span]>) -> (Vec<Runs>, Vec<Numbered>) {
    let (mut all, mut spans) = (Vec::new(), Vec::new());
    for (at, own) in workflows.enumerate() {
        all.push(Runs::default());
        spans.extend(own.iter().map(|span| (at, *span)));
    }
    spans.sort_by_key(|(_, span)| span.from);
    let mut free = BinaryHeap::from([Reverse((0, u64::MAX))]);
    let mut taken: BinaryHeap<Reverse<(Duration, u64, u64)>> = BinaryHeap::new();
    let mut numbered = Vec::new();
    for (at, Span { mut count, from, until }) in spans {
        while let Some(&Reverse((_, start, end))) = taken.peek().filter(|it| it.0.0 <= from) {
            taken.pop();
            free.push(Reverse((start, end)));
        }
        while count > 0
            && let Some(Reverse((start, end))) = free.pop()
        {
            let split = end.min(start + count);
            free.extend((split < end).then_some(Reverse((split, end))));
            taken.push(Reverse((until, start, split)));
            all[at].add(start, split - start);
            numbered.push((start, Span { count: split - start, from, until }));
            count -= split - start;
        }
    }
    (all, numbered)
}

/// Gives VUs the lowest numbers that no others have at any time of their span.
fn fill(span: Span, numbered: &mut Vec<Numbered>) -> Runs {
    let others = numbered.iter().filter(|(_, it)| it.from < span.until && span.from < it.until);
    let mut taken: Vec<_> = others.map(|(start, it)| (*start, start + it.count)).collect();
    taken.sort_unstable();
    let (mut runs, mut next) = (Runs::default(), 0);
    for (start, end) in taken.into_iter().chain([(u64::MAX, u64::MAX)]) {
        let count = start.saturating_sub(next).min(span.count - runs.count);
        if count > 0 {
            runs.add(next, count);
            numbered.push((next, Span { count, ..span }));
        }
        next = next.max(end);
    }
    runs
}

/// Numbers a workflow's VUs from 1, as k6 does: first the initial VUs of all workflows, then those
/// that are added on demand.
#[derive(Debug, Clone, Default)]
pub(crate) struct Numbers {
    first: Runs,
    added: Runs,
    /// The highest number of an initial VU of any workflow.
    pub(crate) vus_max: u64,
}

impl Numbers {
    /// The numbering of each workflow. No two VUs have the same number at the same time.
    pub(crate) fn of_all(workflows: &[Vus]) -> Vec<Self> {
        let (first, mut numbered) = assign(workflows.iter().map(|it| &it.first[..]));
        let vus_max = numbered.iter().map(|(start, it)| start + it.count).max().unwrap_or(0);
        let added = workflows.iter().map(|it| fill(it.added, &mut numbered));
        first.into_iter().zip(added).map(|(first, added)| Self { first, added, vus_max }).collect()
    }

    /// Returns whether a VU is added on demand.
    pub(crate) const fn is_added(&self, vu: u64) -> bool {
        vu >= self.first.count
    }

    /// The value of `__VU` for a VU that is counted from 0 within its workflow.
    pub(crate) fn of(&self, vu: u64) -> u64 {
        match vu.checked_sub(self.first.count) {
            None => self.first.of(vu) + 1,
            Some(other) => self.added.of(other) + 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(count: u64, from: u64, until: u64) -> Span {
        Span { count, from: Duration::from_secs(from), until: Duration::from_secs(until) }
    }

    fn vus(first: u64, all: u64, from: u64, until: u64) -> Vus {
        Vus { first: vec![span(first, from, until)], added: span(all - first, from, until) }
    }

    fn numbers(workflows: &[Vus]) -> (Vec<Vec<u64>>, u64) {
        let all = Numbers::of_all(workflows);
        let of = |it: &Numbers| (0..it.first.count + it.added.count).map(|vu| it.of(vu)).collect();
        (all.iter().map(of).collect(), all[0].vus_max)
    }

    #[test]
    fn vus_that_exist_from_the_start_have_the_first_numbers() {
        let workflows = [vus(2, 50, 0, 5), vus(3, 3, 0, 5), vus(3, 50, 0, 5), vus(3, 3, 5, 9)];

        let (of, first) = numbers(&workflows);

        assert_eq!(first, 8);
        assert_eq!((&of[0][..3], &of[1][..]), (&[1, 2, 9][..], &[3, 4, 5][..]));
        assert_eq!((&of[2][..4], &of[3][..]), (&[6, 7, 8, 57][..], &[1, 2, 3][..]));
        let mut all = of[..3].concat();
        all.sort_unstable();
        assert!(all.is_sorted_by(|a, b| a < b), "a number comes twice: {all:?}");
    }

    #[test]
    fn a_later_scenario_takes_the_numbers_that_are_free() {
        let workflows = [vus(4, 4, 2, 9), vus(3, 3, 0, 1), vus(2, 2, 0, 3)];

        assert_eq!(numbers(&workflows), (vec![vec![1, 2, 3, 6], vec![1, 2, 3], vec![4, 5]], 6));
    }

    #[test]
    fn vus_that_are_added_take_the_numbers_of_other_times() {
        let workflows = [vus(1, 3, 0, 1), vus(1, 2, 0, 9), vus(3, 3, 2, 9)];

        assert_eq!(numbers(&workflows), (vec![vec![1, 3, 4], vec![2, 5], vec![1, 3, 4]], 4));
    }

    #[test]
    fn a_ramp_holds_a_number_only_while_it_needs_it() {
        let stage = |to, seconds| Stage { to, over: Duration::from_secs(seconds) };
        let stages = [stage(1, 4), stage(3, 4), stage(1, 2), stage(1, 9)];
        let first = of_ramp(span(3, 0, 19), 1, &stages, Rounding::Nearest, Duration::from_secs(1));
        let ramp = Vus { first, added: span(0, 0, 19) };

        let found = numbers(&[vus(2, 2, 0, 4), ramp, vus(2, 2, 11, 15)]);

        assert_eq!(found, (vec![vec![1, 2], vec![3, 1, 2], vec![1, 2]], 3));
    }
}
