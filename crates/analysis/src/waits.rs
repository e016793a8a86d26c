//! Finds the load that VUs did not send because the target kept them waiting.
//!
//! A looping VU that hangs for a minute adds one slow sample to thousands of fast ones, so no
//! percentile shows it. Real users would have kept arriving in that minute. One question decides
//! whether a wait stands for them: was the target in trouble, or was the request merely unlucky?
//!
//! 1. `usual` leaves out the waits that are normal for their step, such as long polls.
//! 2. `chance` gives the fraction of the others that a long tail cannot explain.
//!
//! That time is used twice. `lost` gives it to a threshold, for which it counts as bad samples.
//! `stalls` finds the part of it in which the target did not respond, which is missing load.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

mod chance;
mod hang;
mod lost;
mod stalls;
#[cfg(test)]
mod tests;
mod usual;
pub(crate) mod view;

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{
    IntervalWaits, LoadCause, LongWaits, SparseHistogram, Stats, WaitKind, WaitLadder,
};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{LoadKind, Plan, Workflow};

pub(crate) use self::hang::Hang;
pub(crate) use self::lost::{BadWaits, LostLoad};
use self::usual::Usual;
use crate::verdict::load::{Profile, SentLoad, TimeRange};

/// The analysis divides a job into at most this number of slices.
const SLICES_MAX: u32 = 2_000;

/// What is known about the waits of one workflow in one datacenter.
pub(crate) struct WaitEvidence<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) workflow: WorkflowIndex,
    /// Its long waits, in job time.
    pub(crate) waits: &'a LongWaits,
    /// The datacenter's metrics, without the ages of interrupted requests.
    pub(crate) stats: &'a Stats<SparseHistogram>,
    /// The job time at which the job ended.
    pub(crate) job_end: Duration,
    /// Converts job time to test time, which excludes pauses.
    pub(crate) test_time: &'a dyn Fn(Duration) -> Duration,
    /// The test time at which the warm-up ended. Until then, a target may be as slow as it likes.
    pub(crate) warmup_end: Duration,
}

/// The waits of one workflow in one datacenter, beside its load.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RunWaits {
    /// The number of the workflow's requests.
    pub(crate) requests: u64,
    waits: LongWaits,
    /// One for each interval of `waits`, or none if there are no waits.
    slices: Vec<Slice>,
    ladder: WaitLadder,
    usual: BTreeMap<WaitKind, Usual>,
}

/// A short range of test time.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Slice {
    from: Duration,
    to: Duration,
    /// The time for which all VUs together were available.
    vu_seconds: f64,
    /// The load that was due, in any unit.
    due: f64,
    /// The part of `due` that waiting VUs can have prevented. Under an arrival rate, this is only
    /// the iterations that found no free VU.
    at_risk: f64,
}

impl WaitEvidence<'_> {
    /// Sets the waits against the load in `sent`, and counts the stalls among them as missing there.
    pub(crate) fn analyze(&self, sent: &mut SentLoad) -> RunWaits {
        let Some(workflow) = self.plan.workflow(self.workflow) else { return RunWaits::default() };
        let mut run = RunWaits { requests: self.request_count(), ..RunWaits::default() };

        if !self.waits.is_empty() {
            run.waits = self.waits.fitted_to(self.job_end, SLICES_MAX);
            run.slices = self.slices(workflow, run.waits.interval(), sent);
            run.ladder = WaitLadder::of(&self.plan.thresholds);
            let vus = run.peak_vus();
            run.usual =
                run.waits.kinds().map(|kind| (kind.clone(), self.usual(kind, vus))).collect();
            self.add_stalls(workflow, &run, sent);
        }
        run
    }

    fn slices(&self, workflow: &Workflow, interval: Duration, sent: &SentLoad) -> Vec<Slice> {
        let load = &workflow.load;
        let profile = Profile::new(load, sent).at_target();
        let vus_of_rate = f64::from(load.vus_max()) * profile.share_of(load);

        let starts = (0..=SLICES_MAX).map(|number| interval * number);
        let mut slices = Vec::new();
        for start in starts.take_while(|start| *start < self.job_end) {
            let [from, to] = [start, start + interval].map(self.test_time);
            let range = TimeRange::between(from, to);

            slices.push(if load.kind() == LoadKind::Arrivals {
                let due = profile.planned(range);
                let vu_seconds = if due > 0.0 { vus_of_rate * range.length() } else { 0.0 };
                let at_risk = profile.missing_by(LoadCause::NoFreeVu, range).min(due);
                Slice { from, to, vu_seconds, due, at_risk }
            } else {
                let vu_seconds = (profile.sent_within(range) / 1e6).max(0.0);
                Slice { from, to, vu_seconds, due: vu_seconds, at_risk: vu_seconds }
            });
        }
        slices
    }

    fn request_count(&self) -> u64 {
        let own_steps = self.stats.steps.iter().filter(|(index, _)| {
            self.plan.steps.get(index.get()).is_some_and(|step| step.workflow == self.workflow)
        });
        own_steps.map(|(_, step)| step.outcomes.total()).sum()
    }
}

impl RunWaits {
    fn kinds(&self) -> impl Iterator<Item = (&WaitKind, &Usual)> {
        self.usual.iter()
    }

    /// The selected waits in each slice.
    fn curve(&self, is_selected: impl Fn(&WaitKind, &Usual) -> bool) -> Vec<IntervalWaits> {
        let selects =
            |kind: &WaitKind| self.usual.get(kind).is_some_and(|usual| is_selected(kind, usual));
        let waits = self.waits.over_time(selects).zip(&self.slices).map(|(waits, slice)| {
            // VUs may wait beyond the end of their load, or while it is missing for another cause.
            IntervalWaits { vu_seconds: waits.vu_seconds.clamp(0.0, slice.vu_seconds), ..waits }
        });
        waits.collect()
    }

    fn peak_vus(&self) -> f64 {
        let running = self.slices.iter().filter(|slice| slice.from < slice.to);
        running.map(|slice| slice.vu_seconds / slice.seconds()).fold(0.0, f64::max)
    }
}

impl Slice {
    fn seconds(self) -> f64 {
        self.to.saturating_sub(self.from).as_secs_f64()
    }
}
