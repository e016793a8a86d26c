//! Lets a threshold with `abort` see a hang while it lasts.

use std::time::Duration;

use hyperscale_metrics::{SparseHistogram, Stats};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::Plan;

/// An abort cannot be taken back, so it needs a silence that hardly any long tail reaches.
const SILENCE_MIN: Duration = Duration::from_secs(5);

/// A workflow of a running job in which all VUs wait for their requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hang<'a> {
    /// The plan of the job.
    pub plan: &'a Plan,
    /// The workflow.
    pub workflow: WorkflowIndex,
    /// The time since its last request started.
    pub silence: Duration,
    /// The part of `silence` that lies in a threshold's period.
    pub in_period: Duration,
    /// The length of that period so far.
    pub period: Duration,
}

impl Hang<'_> {
    /// Adds the requests that the workflow would have sent at its earlier rate, with their mean age
    /// as their latency. Returns false if the silence may be normal.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
    pub(crate) fn add_lost_requests(&self, stats: &mut Stats<SparseHistogram>) -> bool {
        let before = self.period.saturating_sub(self.in_period);
        if self.silence < SILENCE_MIN || self.in_period.is_zero() || before.is_zero() {
            return false;
        }

        let mut own_steps: Vec<_> = stats
            .steps
            .iter_mut()
            .filter(|(index, _)| {
                self.plan.steps.get(index.get()).is_some_and(|step| step.workflow == self.workflow)
            })
            .map(|(_, step)| step)
            .collect();

        // `service_time` has only the requests that have ended.
        let slowest = own_steps.iter().map(|step| step.service_time.sum_min_max().2).max();
        if slowest.is_none_or(|slowest| self.silence < 2 * slowest.duration()) {
            return false;
        }

        for step in &mut own_steps {
            let lost = step.service_time.len() as f64 * self.in_period.div_duration_f64(before);
            step.latency.record_many((self.silence / 2).into(), lost as u64);
        }
        true
    }
}
