//! Notices that an attempt was still sending load after its metrics had stopped arriving.

use std::time::Duration;

use hyperscale_analysis::{GapStart, Timeline};
use hyperscale_metrics::Batch;
use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::Load;

use crate::Gate;
use crate::owner::report_events::worker_name;
use crate::replicas::Change;

impl Gate {
    /// Handles the notice that an attempt was still sending load at the job time `at`.
    pub(crate) fn on_last_active(&mut self, now: Time, attempt: AttemptId, at: Duration) {
        let announced = self.gap_after(now, attempt);
        self.record_last_active(attempt, at);

        if let Some(gap) = self.gap_after(now, attempt)
            && announced.as_ref() != Some(&gap)
        {
            self.announce_later_start(now, &gap);
        }
    }

    /// Handles metrics of a part that was given up. They do not count, but they show that its gap
    /// has not begun yet.
    pub(super) fn on_batch_of_lost_part(&mut self, batch: &Batch) {
        let Some(owned) = self.owned_jobs.get(&batch.part.job) else { return };
        let end = owned.statistics.series().start_of(batch.end_window());

        for delta in &batch.deltas {
            let Some(load) = &delta.load else { continue };
            let has_load = load.due > 0 || delta.iterations > 0;
            if has_load && load.without_lease.is_zero() {
                self.record_last_active(delta.attempt, end);
            }
        }
    }

    fn record_last_active(&mut self, attempt: AttemptId, at: Duration) {
        let Some(owned) = self.owned_jobs.get_mut(&attempt.shard.job) else { return };
        if owned.ending.is_none() && owned.statistics.note_last_active(attempt, at) {
            owned.changes.push(Change::LastActive { attempt, at });
        }
    }

    /// The start of the gap after an attempt, once its leader has closed it.
    fn gap_after(&self, now: Time, attempt: AttemptId) -> Option<GapStart> {
        let job = attempt.shard.job;
        let (owned, state) = self.owned_jobs.get(&job).zip(self.state.jobs.get(&job))?;

        let record = owned.record(state, self.elapsed(now, job));
        let starts = Timeline::live(&record).gap_starts(attempt.shard.part);
        starts.into_iter().find(|gap| gap.attempt == attempt)
    }

    /// Corrects the event about a gap with a second one, because watchers have shown the first.
    fn announce_later_start(&mut self, now: Time, gap: &GapStart) {
        let shard = gap.attempt.shard;
        let Some(owned) = self.owned_jobs.get(&shard.job) else { return };
        let Some(workflow) = owned.plan.workflow(shard.workflow) else { return };
        if matches!(workflow.load, Load::Once { .. }) {
            return; // Its event names no time.
        }

        let worker = worker_name(gap, &|node| self.datacenters.name_of(node));
        let text = format!(
            "{worker} kept sending after its last report; {} is missing load from +{:.1} s",
            workflow.name,
            gap.since_load_start.as_secs_f64()
        );
        self.add_job_event(now, shard.job, "gap", text);
    }
}
