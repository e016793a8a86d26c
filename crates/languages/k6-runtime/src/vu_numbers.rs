//! The values of `__VU`.
//!
//! In k6, all scenarios take their VUs from one pool, so a scenario reuses the numbers of those
//! that have ended. Our cores share no pool. Instead, each computes the same numbering from the
//! plan, which says when each VU can run.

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
pub(crate) struct PlannedVus {
    /// The VUs that are initialized before the load.
    initial: Vec<Span>,
    /// The VUs that an arrival rate adds on demand.
    added: Span,
}

impl PlannedVus {
    pub(crate) fn of(workflow: &Workflow, preallocated: Option<u64>) -> Self {
        let vus_max = u64::from(workflow.load.vus_max());
        let from = workflow.start_after;
        let until = from + workflow.load.duration() + workflow.graceful_stop;
        let whole = Span { count: preallocated.unwrap_or(vus_max), from, until };

        let initial = match &workflow.load {
            Load::RampingVus { start_vus, stages, graceful_ramp_down, rounding } => {
                ramp_spans(whole, *start_vus, stages, *rounding, *graceful_ramp_down)
            }
            _ => vec![whole],
        };
        Self { initial, added: Span { count: vus_max - whole.count, ..whole } }
    }
}

/// Returns one span for each VU of a ramp. A VU keeps its number from its first start until `grace`
/// after its last stop. `whole` is the span of the whole workflow.
fn ramp_spans(
    whole: Span,
    start_vus: u32,
    stages: &[Stage<u32>],
    rounding: Rounding,
    grace: Duration,
) -> Vec<Span> {
    let mut spans = vec![Span { count: 1, ..whole }; start_vus as usize];
    let mut stage_start = whole.from;
    let mut vus_before = start_vus;

    for stage in stages {
        // Each step of a stage starts or stops one VU.
        let steps = stage.to.abs_diff(vus_before);
        for step in 1..=steps {
            if stage.to < vus_before {
                // The last VU stops first, at the latest when the ramp reaches the lower count.
                let stopped = stage_start + Rounding::Reached.time_of(step, steps, stage.over);
                spans[(vus_before - step) as usize].until = whole.until.min(stopped + grace);
            } else if let Some(restarted) = spans.get_mut((vus_before + step - 1) as usize) {
                restarted.until = whole.until;
            } else {
                // `time_of` is the time of a step within its stage. Rounding to the nearest number
                // of VUs makes it half a step earlier than `Reached`.
                let started = stage_start + rounding.time_of(step, steps, stage.over);
                spans.push(Span { count: 1, from: started, ..whole });
            }
        }

        stage_start += stage.over;
        vus_before = stage.to;
    }
    spans
}

/// Maps the indexes of a workflow's VUs to their numbers in the test. Both count from 0.
#[derive(Debug, Clone, Default)]
struct NumberMap {
    /// The index and the number of each VU whose number does not follow that of the previous VU.
    jumps: Vec<(u64, u64)>,
    /// The number of VUs in the map.
    count: u64,
}

impl NumberMap {
    fn number_of(&self, vu: u64) -> u64 {
        let earlier = &self.jumps[..self.jumps.partition_point(|(index, _)| *index <= vu)];
        earlier.last().map_or(vu, |(index, number)| number + vu - index)
    }

    /// Appends `count` VUs with consecutive numbers.
    fn push(&mut self, first_number: u64, count: u64) {
        if self.number_of(self.count) != first_number {
            self.jumps.push((self.count, first_number));
        }
        self.count += count;
    }
}

/// Consecutive numbers that are in use during a span.
struct Assignment {
    first_number: u64,
    span: Span,
}

impl Assignment {
    /// The number after the last one.
    const fn end(&self) -> u64 {
        self.first_number + self.span.count
    }
}

/// Gives each initial VU, in the order of their starts, the lowest number that is free. So there
/// are only as many numbers as VUs run at once. Returns a map for each workflow. Also adds the
/// numbers to `assigned`, so that VUs that are added on demand can avoid them.
fn number_initial_vus(workflows: &[PlannedVus], assigned: &mut Vec<Assignment>) -> Vec<NumberMap> {
    let mut spans = Vec::new();
    for (workflow, vus) in workflows.iter().enumerate() {
        spans.extend(vus.initial.iter().map(|span| (workflow, *span)));
    }
    spans.sort_by_key(|(_, span)| span.from);

    // Both heaps hold ranges `start..end` of numbers. `free` yields the lowest range first, and
    // `taken` the range that is released first.
    let mut free = BinaryHeap::from([Reverse((0, u64::MAX))]);
    let mut taken: BinaryHeap<Reverse<(Duration, u64, u64)>> = BinaryHeap::new();
    let mut maps = vec![NumberMap::default(); workflows.len()];

    for (workflow, span) in spans {
        while let Some(&Reverse((released_at, start, end))) = taken.peek()
            && released_at <= span.from
        {
            taken.pop();
            free.push(Reverse((start, end)));
        }

        let mut needed = span.count;
        while needed > 0
            && let Some(Reverse((start, end))) = free.pop()
        {
            let count = needed.min(end - start);
            if start + count < end {
                free.push(Reverse((start + count, end)));
            }
            taken.push(Reverse((span.until, start, start + count)));
            maps[workflow].push(start, count);
            assigned.push(Assignment { first_number: start, span: Span { count, ..span } });
            needed -= count;
        }
    }
    maps
}

/// Gives VUs the lowest numbers that no others have at any time of their span.
fn number_added_vus(span: Span, assigned: &mut Vec<Assignment>) -> NumberMap {
    let mut taken: Vec<_> = assigned
        .iter()
        .filter(|other| other.span.from < span.until && span.from < other.span.until)
        .map(|other| (other.first_number, other.end()))
        .collect();
    taken.sort_unstable();
    // The loop fills the gap before each range, so this sentinel provides all higher numbers.
    taken.push((u64::MAX, u64::MAX));

    let mut map = NumberMap::default();
    let mut gap_start = 0;
    for (start, end) in taken {
        let count = start.saturating_sub(gap_start).min(span.count - map.count);
        if count > 0 {
            map.push(gap_start, count);
            assigned.push(Assignment { first_number: gap_start, span: Span { count, ..span } });
        }
        gap_start = gap_start.max(end);
    }
    map
}

/// Numbers a workflow's VUs from 1, as k6 does: first the initial VUs of all workflows, then those
/// that are added on demand.
#[derive(Debug, Clone, Default)]
pub(crate) struct VuNumbers {
    initial: NumberMap,
    added: NumberMap,
    /// The highest number of an initial VU of any workflow.
    pub(crate) vus_max: u64,
}

impl VuNumbers {
    /// The numbering of each workflow. No two VUs have the same number at the same time.
    pub(crate) fn of_all(workflows: &[PlannedVus]) -> Vec<Self> {
        let mut assigned = Vec::new();
        let initial_maps = number_initial_vus(workflows, &mut assigned);
        let vus_max = assigned.iter().map(Assignment::end).max().unwrap_or(0);

        let mut numberings = Vec::new();
        for (vus, initial) in workflows.iter().zip(initial_maps) {
            let added = number_added_vus(vus.added, &mut assigned);
            numberings.push(Self { initial, added, vus_max });
        }
        numberings
    }

    /// Returns whether a VU is added on demand.
    pub(crate) const fn is_added(&self, vu: u64) -> bool {
        vu >= self.initial.count
    }

    /// The value of `__VU` for a VU that is counted from 0 within its workflow.
    pub(crate) fn of(&self, vu: u64) -> u64 {
        match vu.checked_sub(self.initial.count) {
            None => self.initial.number_of(vu) + 1,
            Some(added) => self.added.number_of(added) + 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(count: u64, from: u64, until: u64) -> Span {
        Span { count, from: Duration::from_secs(from), until: Duration::from_secs(until) }
    }

    fn vus(initial: u64, all: u64, from: u64, until: u64) -> PlannedVus {
        PlannedVus {
            initial: vec![span(initial, from, until)],
            added: span(all - initial, from, until),
        }
    }

    fn numbers(workflows: &[PlannedVus]) -> (Vec<Vec<u64>>, u64) {
        let all = VuNumbers::of_all(workflows);
        let of = |numbers: &VuNumbers| {
            (0..numbers.initial.count + numbers.added.count).map(|vu| numbers.of(vu)).collect()
        };
        (all.iter().map(of).collect(), all[0].vus_max)
    }

    #[test]
    fn vus_that_exist_from_the_start_have_the_first_numbers() {
        let workflows = [vus(2, 50, 0, 5), vus(3, 3, 0, 5), vus(3, 50, 0, 5), vus(3, 3, 5, 9)];

        let (of, initial) = numbers(&workflows);

        assert_eq!(initial, 8);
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
        let initial =
            ramp_spans(span(3, 0, 19), 1, &stages, Rounding::Nearest, Duration::from_secs(1));
        let ramp = PlannedVus { initial, added: span(0, 0, 19) };

        let found = numbers(&[vus(2, 2, 0, 4), ramp, vus(2, 2, 11, 15)]);

        assert_eq!(found, (vec![vec![1, 2], vec![3, 1, 2], vec![1, 2]], 3));
    }
}
