//! Takes over the iteration numbers of an attempt's predecessor, and reports those for its
//! successor. The `numbering` module describes the rules.

use std::time::Duration;

use hyperscale_metrics::{MetricKind, warning_series};
use hyperscale_plan::{IterationCounts, Load, LoadKind, VuIterations};

use crate::messages::CoreMessage;
use crate::schedule::numbering::{LaneCounts, Numbering};
use crate::schedule::pool::VuPool;

/// More iterations than a load of looping VUs ever runs.
const ITERATIONS_PER_ATTEMPT: u64 = 1 << 40;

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
    /// they must add up to the iterations that are `done`, which they do not after a crash.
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
