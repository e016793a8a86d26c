//! Records when each attempt really ran, and checks that no load runs unsupervised for long.

use std::time::Duration;

use hyperscale_model::{AttemptId, Time};

use super::Oracle;
use crate::engine::Activity;
use crate::host::Host;
use crate::invariant::{CheckResult, violation};

/// A leader waits 60 s for a gate. A worker that misses its stop sends until its lease ends.
const UNSUPERVISED_MAX: Duration = Duration::from_secs(60 + 15);

/// The time in which an attempt ran. Durations count from the start of the job.
#[derive(Debug, Clone, Copy)]
pub(super) struct RunSpan {
    pub(super) from: Duration,
    /// Until then, it left out the arrivals that an earlier attempt may have sent.
    pub(super) skipped_until: Duration,
    /// The last time at which it could start iterations.
    pub(super) sending_until: Duration,
    /// `sending_until` on the world's clock.
    pub(super) stopped_at: Time,
    /// Its last step, in which it may only have finished iterations or waited for a lease.
    pub(super) until: Duration,
}

/// The time for which a part has sent load since its leader last heard from a gate.
#[derive(Debug, Default)]
pub(super) struct UnsupervisedLoad {
    length: Duration,
    counted_until: Time,
}

impl Oracle {
    /// Records and checks a step of an attempt on the worker `host`.
    pub(crate) fn on_activity(&mut self, now: Time, host: &Host, step: &Activity) -> CheckResult {
        let truth = self.attempts.entry(step.attempt).or_default();
        if truth.runs_on.is_none() {
            return Err(violation!(OneAttempt, "{} runs without an offer", step.attempt));
        }

        let is_first_step = truth.span.is_none();
        let span = truth.span.get_or_insert(RunSpan {
            from: step.due_at,
            skipped_until: step.due_at,
            sending_until: step.due_at,
            stopped_at: now,
            until: step.job_time,
        });
        let step_length = step.job_time.saturating_sub(span.until);
        span.until = step.job_time;
        if step.is_skipping {
            span.skipped_until = step.job_time;
        }

        if step.is_sending {
            span.sending_until = step.job_time;
            span.stopped_at = now;
            self.check_supervised(now, host, step.attempt, step_length)?;
        }
        if is_first_step {
            self.check_drain_pause(now, step)?;
        }
        Ok(())
    }

    /// INV-15: the VUs of an attempt go on after a time without a lease. They must not if the
    /// attempt was given up meanwhile, because its load runs elsewhere.
    pub(crate) fn on_resumed(&self, attempt: AttemptId) -> CheckResult {
        if self.committed.iter().any(|facts| facts.is_closed(attempt)) {
            return Err(violation!(LoadWithinPlan, "{attempt} is closed, but sends again"));
        }
        Ok(())
    }

    /// Records that a manager of a datacenter has received a message from a gate.
    pub(crate) fn on_gate_contact(&mut self, now: Time, dc_index: Option<usize>) {
        self.gate_contacts.insert(dc_index, now);
    }

    /// The time for which no manager of a datacenter has heard from a gate.
    pub(crate) fn gate_silence(&self, now: Time, dc_index: Option<usize>) -> Duration {
        now.since(self.gate_contacts.get(&dc_index).copied().unwrap_or_default())
    }

    /// LIV-6: load with an `abort` threshold stops if no gate can evaluate that threshold. The
    /// attempt has sent load for `step_length` until now.
    fn check_supervised(
        &mut self,
        now: Time,
        worker: &Host,
        attempt: AttemptId,
        step_length: Duration,
    ) -> CheckResult {
        let Some(plan) = self.plan_of(attempt.shard.job) else { return Ok(()) };
        let Some(workflow) = plan.workflow(attempt.shard.workflow) else { return Ok(()) };
        let is_cleanup = workflow.after.any_end && !workflow.after.is_nothing();
        if is_cleanup || !plan.thresholds.iter().any(|threshold| threshold.abort) {
            return Ok(());
        }

        // A new leader cannot know for how long its predecessor has waited.
        let last_contact = self.gate_contacts.get(&worker.dc_index).copied().unwrap_or_default();
        let since = last_contact.max(self.last_election(worker.dc_index));
        let load = self.unsupervised_loads.entry(attempt.shard.part_id()).or_default();
        if load.counted_until <= since {
            *load = UnsupervisedLoad { length: Duration::ZERO, counted_until: since };
        }

        // Time in which several attempts send counts once.
        load.length += step_length.min(now.since(load.counted_until));
        load.counted_until = now;

        if load.length > UNSUPERVISED_MAX {
            return Err(violation!(
                AbortNeedsGate,
                "{attempt} still sends after {:?} of load without a gate",
                load.length
            ));
        }
        Ok(())
    }
}
