//! What a summary is computed from.

use std::time::Duration;

use hyperscale_metrics::{Figures, Histogram, StepIndex};
use hyperscale_model::{EndStatus, JobId, Verdict};
use hyperscale_plan::{Plan, TimeBase};
use hyperscale_wire::RowsUsed;

use crate::account::AccountView;
use crate::live::ThresholdView;
use crate::saturation::Limited;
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
    /// Duration of the job.
    pub duration: Duration,
    /// Start and end of each workflow, if it ran.
    pub running: &'a [Option<(Duration, Duration)>],
    /// Metrics of the whole job.
    pub figures: &'a Figures<Histogram>,
    /// Metrics by datacenter.
    pub datacenters: &'a [DatacenterFigures],
    /// Utilization of the busiest core, in thousandths.
    pub busiest_core: u16,
    /// Time for which the generator was at its limit.
    pub limited: Limited,
}

impl SummaryInput<'_> {
    /// The running time of a step's workflow.
    pub(crate) fn time_of(&self, step: StepIndex) -> Duration {
        let workflow = self.plan.steps.get(step.get()).map(|step| usize::from(step.workflow.0));
        let running = workflow.and_then(|index| *self.running.get(index)?);
        // Only rates use this time, and they need it to be nonzero.
        let time = running.map(|(start, end)| end.saturating_sub(start));
        time.filter(|time| !time.is_zero() && self.plan.policies().time_base != TimeBase::WholeTest)
            .unwrap_or(self.duration)
    }
}
