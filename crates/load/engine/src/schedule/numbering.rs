//! Iteration numbers that continue when a load moves.
//!
//! Tests use these numbers as unique keys and as indexes, so they should neither repeat nor jump.
//! An attempt therefore reports how far each VU has counted, and its successor continues there.
//!
//! The successor of an arrival rate starts before the final counts are known. It gets an upper
//! bound instead: any one VU might run all the starts that its lane has left. After a crash there
//! are no counts, so VUs count from 0 again, and the report warns.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{MetricKind, warning_series};
use hyperscale_plan::{IterationCounts, Load, LoadKind, Slice, VuIterations};

use crate::messages::CoreMessage;
use crate::schedule::pool::VuPool;

/// More iterations than a load of looping VUs ever runs.
const ITERATIONS_PER_ATTEMPT: u64 = 1 << 40;

/// How an attempt numbers its iterations after a move.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Numbering {
    /// The first number within the whole load, for a load that cannot compute where it continues.
    pub(crate) load_start: u64,
    /// The test sees 0 as the number of each VU's first iteration in this attempt.
    pub(crate) repeats_zero: bool,
}

impl VuPool {
    /// Continues the numbers of earlier attempts, and warns about what can still repeat. This
    /// attempt begins at the load time `position`, after `load_before` of its load.
    pub(crate) fn continue_numbering(&mut self, load_before: u64, position: Duration) {
        // An earlier attempt may have run nothing, for example because its worker refused it.
        let has_begun = match self.load {
            Load::PerVuIterations { .. } => load_before > 0,
            _ => load_before > 0 || !position.is_zero(),
        };
        let earlier_attempts = self.run.work.earlier_attempts();
        if earlier_attempts == 0 || !has_begun {
            return;
        }

        let name = &self.run.workflow().name;
        if matches!(self.load, Load::Once { .. }) {
            return self.warn(&format!("{name} started again, and may have repeated its requests"));
        }

        let counts = self.run.earlier_load().counts;
        self.earlier_counts = counts.filter(|counts| self.can_continue_from(counts, load_before));

        let mut effects = self.program.move_effects(&self.run);
        let mut numbering = Numbering::default();
        if let Some(counts) = &self.earlier_counts {
            numbering.load_start = counts.next_in_load;
            numbering.repeats_zero = effects.needs_iteration_zero;
        } else {
            effects.warnings.append(&mut effects.warnings_without_counts);
            // It is unknown how many numbers a lost attempt has used, so each has its own range.
            if self.load.kind() == LoadKind::Looping {
                numbering.load_start = earlier_attempts.saturating_mul(ITERATIONS_PER_ATTEMPT);
            }
        }
        self.run.numbering.set(numbering);

        for effect in effects.warnings {
            self.warn(&format!("VUs of {name} moved and started again: {effect}"));
        }
    }

    /// With a fixed number of iterations per VU, the counts also decide how much load is left. So
    /// they must add up to the iterations that are `done`, which they do not after an earlier crash.
    fn can_continue_from(&self, counts: &IterationCounts, done: u64) -> bool {
        if !counts.is_valid() {
            return false;
        }
        let Load::PerVuIterations { iterations, .. } = self.load else { return true };

        let slice = &self.run.work.slice;
        let numbers = 0..slice.count(u64::from(self.load.vus_max()));
        let of_vus = numbers.filter_map(|number| slice.global(number)).map(|vu| counts.of_vu(vu));
        of_vus.clone().all(|count| count <= iterations) && of_vus.sum::<u64>() == done
    }

    fn warn(&self, text: &str) {
        let series =
            self.run.recorder.borrow_mut().series(warning_series(text), MetricKind::Counter);
        self.run.record_now(series, 1.0);
    }

    /// The iterations that a VU has begun in earlier attempts. `number` counts within the lane.
    pub(crate) fn earlier_count(&self, number: u64) -> u64 {
        let Some(counts) = &self.earlier_counts else { return 0 };
        self.run.slice.global(number).map_or(0, |vu| counts.of_vu(vu))
    }

    /// Reports the counts that the VUs cannot exceed with `starts_left` more starts.
    pub(crate) async fn report_bound_of_counts(&self, starts_left: u64) {
        self.run.send(CoreMessage::IterationsCounted(self.counts_after(starts_left))).await;
    }

    /// Reports the exact counts, after all VUs have exited.
    pub(crate) async fn report_final_counts(&self) {
        let counts = LaneCounts { is_final: true, ..self.counts_after(0) };
        self.run.send(CoreMessage::IterationsCounted(counts)).await;
    }

    fn counts_after(&self, starts_left: u64) -> LaneCounts {
        let run = &self.run;
        let spawned = self.vus.last_key_value().map_or(0, |(&number, _)| number + 1);
        let vus_max = run.workflow().vus_at_ceiling().max(self.load.vus_max());
        let vus_of_lane = run.slice.count(u64::from(vus_max)).max(spawned).max(1);

        let mut vus = Vec::new();
        let mut pending = starts_left;
        for number in 0..vus_of_lane {
            let Some(vu) = run.slice.global(number) else { break };
            // Each new VU before this one takes at least one of the starts.
            let may_start = starts_left.saturating_sub(number.saturating_sub(spawned));
            let may_have_run = number < spawned
                || self.earlier_counts.as_ref().is_some_and(|counts| counts.reaches_vu(vu));
            if may_start == 0 && !may_have_run {
                break;
            }

            let control = self.vus.get(&number).map(|pooled| &pooled.control);
            let begun = control
                .map_or_else(|| self.earlier_count(number), |control| control.next_iteration.get());
            let assigned = control.map_or(0, |control| control.pending_starts());
            pending += assigned;
            vus.push(VuIterations { vu, count: begun.saturating_add(assigned + may_start) });
        }

        let pending_shared = if run.shares_counter() { pending } else { 0 };
        LaneCounts {
            vus,
            next_of_counter: run.iterations.number_after(pending - pending_shared),
            pending_shared,
            next_start_number: self.next_start_number,
            is_final: false,
        }
    }
}

/// How far the VUs of one lane have counted.
#[derive(Debug)]
pub(crate) struct LaneCounts {
    vus: Vec<VuIterations>,
    /// The first number of the iteration counter that stays unused, apart from `pending_shared`.
    next_of_counter: u64,
    /// The numbers that the lane may still take from a counter that all lanes share.
    pending_shared: u64,
    next_start_number: u64,
    /// Whether the lane has ended. Until then, its counts are upper bounds.
    pub(crate) is_final: bool,
}

/// Merges the counts of all lanes of an attempt, whose share of the load is `slice`.
pub(crate) fn merge_counts(slice: &Slice, lanes: &BTreeMap<usize, LaneCounts>) -> IterationCounts {
    let vus: Vec<_> = lanes.values().flat_map(|lane| &lane.vus).copied().collect();

    let counter = lanes.values().map(|lane| lane.next_of_counter).max().unwrap_or(0);
    let pending: u64 = lanes.values().map(|lane| lane.pending_shared).sum();
    let counter_end = slice.global(slice.count(counter).saturating_add(pending)).unwrap_or(counter);
    let schedule_end = lanes.values().map(|lane| lane.next_start_number).max().unwrap_or(0);

    IterationCounts::new(slice.clone(), &vus, counter_end.max(schedule_end))
}
