//! Finds stalls: periods in which a workflow's throughput collapsed because its VUs waited for
//! overdue calls, or were blocked.
//!
//! A looping VU that hangs for a minute adds one slow sample to thousands of fast ones, so no
//! percentile shows it. Its time therefore counts as missing load. Three steps lead there:
//!
//! 1. `overdue` selects the waits that are far longer than is usual for their step. This rules out
//!    slow targets and long polling.
//! 2. `collapse` finds the periods in which most VUs were in such waits.
//! 3. `collapse` also dismisses the periods that a steady long tail would have caused by chance.

mod collapse;
mod overdue;
#[cfg(test)]
mod tests;
mod view;

use std::time::Duration;

use hyperscale_metrics::{
    LoadCause, LongWaits, Shortfall, SparseHistogram, Stats, WaitEnd, WaitKind, WaitSource,
};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Load, LoadKind, Plan};

use crate::stalls::collapse::{Slice, Timeline};
use crate::stalls::overdue::OverdueWaits;
use crate::verdict::load::{Profile, SentLoad, TimeRange};

/// The analysis divides a job into at most this number of slices.
const SLICES_MAX: u32 = 2_000;
/// A fixed number of iterations with fewer requests per VU has no steady throughput that could
/// collapse. And if each VU has one slow request, the p95 shows that.
const REQUESTS_PER_VU_MIN: u64 = 20;

/// What is known about the waits of one workflow in one datacenter.
pub struct StallEvidence<'a> {
    /// The plan of the job.
    pub plan: &'a Plan,
    /// The workflow.
    pub workflow: WorkflowIndex,
    /// Its long waits, in job time.
    pub waits: &'a LongWaits,
    /// The datacenter's metrics, without the ages of interrupted requests.
    pub stats: &'a Stats<SparseHistogram>,
    /// The job time at which the job ended.
    pub job_end: Duration,
    /// Converts job time to test time, which excludes pauses.
    pub test_time: &'a dyn Fn(Duration) -> Duration,
    /// The test time at which the warm-up ended. Until then, a target may be as slow as it likes.
    pub warmup_end: Duration,
}

impl StallEvidence<'_> {
    /// Counts the stalls as missing load in `sent`.
    pub fn add_stalls_to(&self, sent: &mut SentLoad) {
        let Some(workflow) = self.plan.workflow(self.workflow) else { return };
        let load = &workflow.load;

        match load.kind() {
            LoadKind::Looping => {
                for stall in self.stalls_of_vus(load, sent) {
                    let amount = sent.account.revoke(stall.cause, stall.amount);
                    sent.shortfalls.push(Shortfall { amount, ..stall });
                }
            }
            // The iterations run later, but the target had fewer VUs than planned.
            LoadKind::Iterations => {
                let stalls = self.stalls_of_vus(load, sent);
                if let Some(interruptions) = &mut sent.stalls
                    && !self.is_smoke_test(interruptions.vus)
                {
                    interruptions.times.extend(stalls);
                }
            }
            LoadKind::Arrivals => self.add_stalled_arrivals(load, sent),
        }
    }

    /// Whether the VUs have sent only a few requests each, and none of them was left unanswered.
    fn is_smoke_test(&self, vus: u64) -> bool {
        self.request_count() < vus.saturating_mul(REQUESTS_PER_VU_MIN)
            && self.waits.kinds().all(|kind| kind.end == WaitEnd::Answered)
    }

    fn stalls_of_vus(&self, load: &Load, sent: &SentLoad) -> Vec<Shortfall> {
        let profile = Profile::new(load, sent).at_target();
        self.find_stalls(|range| profile.sent_within(range) / 1e6)
    }

    /// Arrivals go on during a stall, so it shows as latency, unanswered requests, or dropped
    /// iterations. This counts what those leave out: iterations that were blocked until the end, and
    /// what the plan's policies ignore.
    fn add_stalled_arrivals(&self, load: &Load, sent: &mut SentLoad) {
        let policies = self.plan.policies();
        let vus = f64::from(load.vus_max()) * Profile::new(load, sent).share_of(load);
        if policies.excuses_generator_limits {
            self.blame_stalls_for_drops(vus, sent);
        }

        let waits = self.waits.fitted_to(self.job_end, SLICES_MAX);
        let overdue = self.overdue_among(&waits, vus);
        let has_hung = |kind: &WaitKind| {
            let is_blocked = kind.source == WaitSource::default();
            let is_ignored = policies.ignores_unanswered && overdue.is_unanswered(kind);
            kind.end == WaitEnd::Interrupted && (is_blocked || is_ignored)
        };
        for ((from, to), hung) in self.slice_times(&waits).zip(waits.over_time(has_hung)) {
            let amount = sent.account.revoke(LoadCause::Stalled, hung.begun.min(sent.account.cut));
            if amount > 0 {
                sent.shortfalls.push(Shortfall { from, to, cause: LoadCause::Stalled, amount });
            }
        }
    }

    /// Changes the cause of the iterations that found no free VU during a stall of all `vus`.
    fn blame_stalls_for_drops(&self, vus: f64, sent: &mut SentLoad) {
        let stalls = self.find_stalls(|range| vus * range.length());
        for dropped in &mut sent.shortfalls {
            let is_in_stall =
                stalls.iter().any(|stall| stall.from < dropped.to && dropped.from < stall.to);
            if dropped.cause == LoadCause::NoFreeVu && is_in_stall {
                sent.account.reassign(dropped.cause, LoadCause::Stalled, dropped.amount);
                dropped.cause = LoadCause::Stalled;
            }
        }
    }

    /// Returns the stalls, with amounts in VU-microseconds. `vu_seconds_in` gives the time for
    /// which VUs ran in a range.
    fn find_stalls(&self, vu_seconds_in: impl Fn(TimeRange) -> f64) -> Vec<Shortfall> {
        let waits = self.waits.fitted_to(self.job_end, SLICES_MAX);
        let slices = self.slice_times(&waits).map(|(from, to)| Slice {
            from,
            to,
            vu_seconds: vu_seconds_in(TimeRange::between(from, to)).max(0.0),
        });
        let timeline = Timeline { slices: slices.collect(), requests: self.request_count() };

        let overdue = self.overdue_among(&waits, timeline.peak_vus());
        let stalled = timeline.stalled_time(&waits, &overdue);
        self.join_slices(&timeline.slices, &stalled)
    }

    /// Joins neighboring slices with stalled VU-seconds into periods.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a positive time")]
    fn join_slices(&self, slices: &[Slice], stalled: &[f64]) -> Vec<Shortfall> {
        let mut stalls: Vec<Shortfall> = Vec::new();
        for (&Slice { from, to, .. }, vu_seconds) in slices.iter().zip(stalled) {
            let amount = (vu_seconds * 1e6) as u64;
            if amount == 0 || to <= self.warmup_end {
                continue;
            }

            match stalls.last_mut() {
                Some(last) if last.to == from => {
                    last.to = to;
                    last.amount += amount;
                }
                _ => stalls.push(Shortfall { from, to, cause: LoadCause::Stalled, amount }),
            }
        }
        stalls
    }

    /// The start and end of each interval of the waits' grid, in test time.
    fn slice_times(&self, waits: &LongWaits) -> impl Iterator<Item = (Duration, Duration)> {
        let interval = waits.interval();
        let starts = (0..=SLICES_MAX).map(move |number| interval * number);
        starts
            .take_while(|start| *start < self.job_end)
            .map(move |start| ((self.test_time)(start), (self.test_time)(start + interval)))
    }

    fn overdue_among<'w>(&self, waits: &'w LongWaits, vus: f64) -> OverdueWaits<'w> {
        let name = self.plan.workflow(self.workflow).map_or("", |workflow| &workflow.name);
        OverdueWaits::of(waits, self.stats, name, vus)
    }

    fn request_count(&self) -> u64 {
        let own_steps = self.stats.steps.iter().filter(|(index, _)| {
            self.plan.steps.get(index.get()).is_some_and(|step| step.workflow == self.workflow)
        });
        own_steps.map(|(_, step)| step.outcomes.total()).sum()
    }
}
