//! Builds and sends the commands that offer, start, and stop attempts on workers.
//!
//! A command that cannot be sent yet is dropped. The next review finds it due again.

use std::time::Duration;

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::{Load, RowLease};
use hyperscale_wire::{Assignment, ManagerToWorker, StopMode};

use super::Leading;
use crate::state::Attempt;
use crate::{Leadership, Manager};

/// A command that is due for the worker of an attempt.
#[derive(Debug, Clone, Copy)]
pub(super) struct Dispatch {
    pub(super) attempt: AttemptId,
    pub(super) command: Command,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Command {
    Offer,
    Start {
        /// The committed job time of the start, which may have passed.
        at: Duration,
    },
    Stop {
        mode: StopMode,
    },
}

impl Manager {
    /// Sends a command, and records the time so that it can be repeated.
    pub(super) fn dispatch(&mut self, now: Time, dispatch: Dispatch) {
        let Dispatch { attempt: id, command } = dispatch;
        let Leadership::Leading(leading) = &self.leadership else { return };
        let Some(attempt) = self.state.attempt(id) else { return };
        // The worker must be connected, and must not have restarted since it got the attempt.
        if !self.can_reach(attempt) {
            return;
        }

        let message = match command {
            Command::Offer => self
                .assignment(leading, id, attempt)
                .map(|offer| ManagerToWorker::OfferAttempt(Box::new(offer))),
            Command::Start { at } => self.start_message(now, leading, id, at),
            Command::Stop { mode } => {
                Some(ManagerToWorker::StopAttempt { attempt: id, fence: leading.fence, mode })
            }
        };
        let Some(message) = message else { return };

        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let Some(live) = leading.live_attempts.get_mut(&id) else { return };
        match command {
            Command::Offer => live.offered_at = Some(now),
            Command::Start { .. } => live.start_sent_at = Some(now),
            Command::Stop { mode } => live.stop_sent = Some((now, mode)),
        }
        self.send(attempt.worker, message);
    }

    /// Describes an attempt to its worker; `None` while this leader lacks something that it needs.
    pub(super) fn assignment(
        &self,
        leading: &Leading,
        id: AttemptId,
        attempt: &Attempt,
    ) -> Option<Assignment> {
        let part_id = id.shard.part_id();
        let part = self.state.parts.get(&part_id)?;
        let plan = self.plans.get(&part.plan)?;
        let workflow = part.workflow(id.shard.workflow)?;
        let shard = self.state.shard(id.shard)?;
        let load = plan.workflow(id.shard.workflow).map(|planned| &planned.load);

        // A new leader gets data files from its peers. The gate's repeated offer brings the
        // secrets, and shows that the part has not moved to another datacenter.
        let secrets = self.secrets.get(&part_id);
        let mut files = plan.blobs().into_iter().chain(workflow.context.blobs());
        let lacks_files = files.any(|hash| self.blobs.get(hash).is_none());
        let lacks_secrets = !plan.secrets.is_empty() && secrets.is_none();
        let may_have_moved = part.may_move && !leading.offered.contains(&part_id);
        if lacks_files || lacks_secrets || may_have_moved {
            return None;
        }

        // Iterations from a work pool are numbered within the whole load, not within the shard. An
        // attempt has `held` batches only if it takes its work from such shared pools. `part.rows`
        // is this datacenter's share of the unique data rows.
        let draws_iterations =
            attempt.held.is_some() && matches!(load, Some(Load::SharedIterations { .. }));
        let rows = RowLease {
            slice: if draws_iterations {
                part.rows.clone()
            } else {
                shard.slice.within(&part.rows)
            },
            batches: attempt.held.as_ref().map(|held| held.batches.clone()),
            // Whether the pools have work left beyond this lease.
            supply: self.supply_of(part_id, id.shard.workflow),
            from: attempt.lease_start(),
            until: attempt.lease_end(),
        };

        Some(Assignment {
            attempt: id,
            fence: leading.fence,
            plan: part.plan,
            slice: shard.slice.clone(),
            cores: attempt.cores,
            // Attempts with the same allocation share their cores.
            allocation: attempt.allocation,
            // The attempt skips the iterations and the stretch of the schedule that earlier
            // attempts may have run.
            iterations_done: load.map_or(0, |load| shard.iterations_used(load)),
            load_sent: shard.load_sent(),
            earlier_counts: self.counts_before(leading, id),
            // A shard has an origin if it continues a split shard or a lost datacenter. Counting
            // their attempts keeps its iteration numbers distinct from theirs.
            ancestor_attempts: shard.origin.map_or(0, |origin| origin.ancestor_attempts),
            home: shard.home_cores(plan),
            rows,
            // The user's pauses and scaling, and the values that dependencies have published.
            steering: part.load_steering(id.shard.workflow),
            context: workflow.context.clone(),
            secrets: secrets.cloned().unwrap_or_default(),
            window: part.window,
            datacenter: self.config.datacenter.clone(),
        })
    }

    /// Starts an attempt at the job time `planned_start`, or at once if that has passed. The
    /// message contains only durations, because the worker has a different clock.
    fn start_message(
        &self,
        now: Time,
        leading: &Leading,
        id: AttemptId,
        planned_start: Duration,
    ) -> Option<ManagerToWorker> {
        if now >= leading.confirmed_until {
            return None; // Another leader may have replaced the attempt.
        }

        let part_id = id.shard.part_id();
        let workflow = self.state.part_of(id)?.workflow(id.shard.workflow)?;
        let elapsed = self.elapsed(now, part_id).unwrap_or_default();
        let actual_start = planned_start.max(elapsed);

        Some(ManagerToWorker::StartAttempt {
            attempt: id,
            fence: leading.fence,
            start_in: self.until_start(now, part_id) + planned_start.saturating_sub(elapsed),
            job_elapsed: actual_start,
            load_elapsed: actual_start.saturating_sub(workflow.started.unwrap_or(planned_start)),
            late: actual_start.saturating_sub(planned_start),
        })
    }
}
