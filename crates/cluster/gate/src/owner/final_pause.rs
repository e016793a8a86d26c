//! Finds the time at the end of a workflow in which its last iterations only pause.
//!
//! A load of 10/s for 8 s whose iterations end with a pause of 3 s runs for 11 s. The target
//! receives 10 requests per second and then nothing, so rates must not include the last 3 s. They do
//! include the wait for slow responses.

use std::time::Duration;

use hyperscale_metrics::Point;
use hyperscale_plan::{LoadKind, TestClock, longest_final_pause};

use crate::owner::OwnedJob;

impl OwnedJob {
    /// Returns the test time from which a workflow that runs until `end` only pauses, if any.
    pub(super) fn final_pause_start(
        &self,
        index: usize,
        end: Duration,
        clock: &TestClock,
    ) -> Option<Duration> {
        let workflow = self.plan.workflows.get(index)?;
        // A fixed number of iterations has no planned end. Without their last pause, two requests
        // that are 10 s apart would have twice their real rate.
        if workflow.load.kind() == LoadKind::Iterations {
            return None;
        }

        let last_start = self.workflow_reports(index).filter_map(|report| report.started).max()?;
        let planned_end = clock.test_time(last_start).saturating_add(workflow.load.duration());
        if end <= planned_end {
            return None;
        }
        let pause = longest_final_pause(&workflow.steps);
        if pause.is_zero() {
            return None;
        }

        // Each of these times is a lower bound. The length of the pause is exact only if it is
        // constant and was not cut short, and the metrics are only as precise as their windows.
        let last_request = clock.test_time(self.last_window_with_requests(index)?);
        Some(end.saturating_sub(pause).max(last_request).clamp(planned_end, end))
    }

    /// Returns the start of the last window in which a request of a workflow began or ended.
    fn last_window_with_requests(&self, index: usize) -> Option<Duration> {
        let has_requests = |point: &Point| {
            let steps = point.stats.steps.iter();
            let mut names = steps.filter_map(|(step, _)| self.plan.steps.get(step.get()));
            names.any(|step| usize::from(step.workflow.0) == index)
        };
        let windows = self.statistics.series().iter();
        windows.filter(|(_, _, point)| has_requests(point)).map(|(start, ..)| start).max()
    }
}
