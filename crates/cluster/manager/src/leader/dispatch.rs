//! Messages to workers about their attempts.

use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, Time};
use hyperscale_plan::{Load, RowLease};
use hyperscale_wire::{Assignment, ManagerToWorker, Message, StopMode};

use crate::{Leadership, Manager};

/// A message to a worker that is due.
#[derive(Debug, Clone, Copy)]
pub(super) enum Dispatch {
    Offer { attempt: AttemptId, worker: NodeId },
    Start { attempt: AttemptId, worker: NodeId, at: Duration },
    Stop { attempt: AttemptId, worker: NodeId, mode: StopMode },
}

impl Manager {
    pub(super) fn dispatch(&mut self, now: Time, dispatch: Dispatch) {
        let (attempt, worker) = match dispatch {
            Dispatch::Offer { attempt, worker }
            | Dispatch::Start { attempt, worker, .. }
            | Dispatch::Stop { attempt, worker, .. } => (attempt, worker),
        };
        // A restarted worker does not know the attempt, which must be closed instead of repeated.
        let incarnation = self.state.attempt(attempt).map(|known| known.incarnation);
        let view = self.workers.get(&worker).filter(|view| view.is_connected);
        if view.map(|view| view.incarnation) != incarnation {
            return;
        }
        let part_id = attempt.shard.part_id();
        let Some(part) = self.state.parts.get(&part_id) else { return };
        let Some(workflow) = part.workflows.get(usize::from(attempt.shard.workflow.0)) else {
            return;
        };
        let Some(shard) = self.state.shard(attempt.shard) else { return };
        let Some(known) = self.state.attempt(attempt) else { return };
        let now_elapsed = self.elapsed(now, part_id).unwrap_or_default();
        let until_start = self.until_start(now, part_id);
        let plan = self.plans.get(&part.plan);
        let needs_secrets = plan.is_some_and(|plan| !plan.secrets.is_empty());
        let has_blobs =
            plan.is_some_and(|plan| plan.blobs().iter().all(|h| self.blobs.get(*h).is_some()));
        let planned = plan.and_then(|plan| plan.workflow(attempt.shard.workflow));
        let iterations_done = planned.map_or(0, |planned| shard.iterations_used(&planned.load));
        let supply = self.supply_of(part_id, attempt.shard.workflow);
        // Drawn iterations have their numbers within the whole load, not within the shard.
        let has_drawn_iterations = known.held.is_some()
            && planned.is_some_and(|it| matches!(it.load, Load::SharedIterations { .. }));
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let (fence, may_have_moved) =
            (leading.fence, part.may_move && !leading.offered.contains(&part_id));
        let Some(live) = leading.live_attempts.get_mut(&attempt) else { return };
        let message = match dispatch {
            Dispatch::Offer { .. } => {
                let secrets = self.secrets.get(&part_id).cloned();
                if !has_blobs || needs_secrets && secrets.is_none() || may_have_moved {
                    return; // They arrive from a peer or with the gate's repeated offer.
                }
                live.offered_at = Some(now);
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(Box::new(Assignment {
                    attempt,
                    fence,
                    plan: part.plan,
                    slice: shard.slice.clone(),
                    cores: known.cores,
                    seat: known.seat,
                    iterations_done,
                    load_sent: shard.load_sent(),
                    forerunners: shard.origin.map_or(0, |origin| origin.forerunners),
                    rows: RowLease {
                        slice: match has_drawn_iterations {
                            true => part.rows.clone(),
                            false => shard.slice.within(&part.rows),
                        },
                        batches: known.held.as_ref().map(|held| held.batches.clone()),
                        supply,
                        from: known.rows.0,
                        until: known.rows.1,
                    },
                    steering: part.load_steering(attempt.shard.workflow),
                    context: workflow.context.clone(),
                    secrets: secrets.unwrap_or_default(),
                    window: part.window,
                    datacenter: self.config.datacenter.clone(),
                })))
            }
            Dispatch::Start { at, .. } => {
                if now >= leading.confirmed_until {
                    return;
                }
                live.start_sent_at = Some(now);
                let workflow_started = workflow.started.unwrap_or(at);
                let job_elapsed = at.max(now_elapsed);
                Message::ManagerToWorker(ManagerToWorker::StartAttempt {
                    attempt,
                    fence,
                    start_in: until_start + at.saturating_sub(now_elapsed),
                    job_elapsed,
                    load_elapsed: job_elapsed.saturating_sub(workflow_started),
                    late: job_elapsed.saturating_sub(at),
                })
            }
            Dispatch::Stop { mode, .. } => {
                live.stop_sent = Some((now, mode));
                Message::ManagerToWorker(ManagerToWorker::StopAttempt { attempt, fence, mode })
            }
        };
        self.send(worker, message);
    }
}
