//! What a summary is computed from.

use std::time::Duration;

use hyperscale_metrics::{Histogram, Stats, StepIndex};
use hyperscale_model::{EndStatus, JobId, Verdict};
use hyperscale_plan::{Plan, TimeBase};
use hyperscale_wire::RowsUsed;

use crate::account::AccountView;
use crate::saturation::GeneratorSaturation;
use crate::threshold::ThresholdView;
use crate::views::{DatacenterFigures, GapView};

/// Input for a [`Summary`](crate::Summary).
#[derive(Debug, Clone, Copy)]
pub struct SummaryInput<'a> {
    /// ID of the job.
    pub job: JobId,
    /// The plan that the job ran.
    pub plan: &'a Plan,
    /// Final status.
    pub status: &'a EndStatus,
    /// The result of [`crate::verdict`].
    pub verdict: Verdict,
    /// The reason, if the verdict is inconclusive.
    pub inconclusive: Option<&'a str>,
    /// The load account of each workflow.
    pub account: &'a [AccountView],
    /// The state of each threshold.
    pub thresholds: &'a [ThresholdView],
    /// Load that was not sent.
    pub gaps: &'a [GapView],
    /// Use of unique rows, as reported by each part.
    pub rows: &'a [RowsUsed],
    /// Requests reported too late to be counted.
    pub late_requests: u64,
    /// Set if metrics or datacenters are missing.
    pub is_incomplete: bool,
    /// Duration of the load.
    pub duration: Duration,
    /// The time for which each workflow sent requests, if it ran.
    pub running: &'a [Option<Duration>],
    /// Metrics of the whole job.
    pub stats: &'a Stats<Histogram>,
    /// Metrics by datacenter.
    pub datacenters: &'a [DatacenterFigures],
    /// Utilization of the busiest core, in thousandths.
    pub busiest_core: u16,
    /// Time for which the generator was at its limit.
    pub limited: GeneratorSaturation,
}

impl SummaryInput<'_> {
    /// The time over which the rates of a step are computed: the running time of its workflow,
    /// unless that is unknown or zero, or the plan asks for the duration of the whole test.
    pub(crate) fn time_of(&self, step: StepIndex) -> Duration {
        if self.plan.policies.time_base == TimeBase::WholeTest {
            return self.duration;
        }

        let workflow = self.plan.steps.get(step.get()).map(|step| usize::from(step.workflow.0));
        match workflow.and_then(|index| *self.running.get(index)?) {
            Some(length) if !length.is_zero() => length,
            Some(_) | None => self.duration,
        }
    }
}
