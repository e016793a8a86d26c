//! Turns the events of a manager into log lines and metrics.
//!
//! A *part* is the portion of a job that runs in one datacenter. A *shard* is one worker's slice of
//! a workflow's load, and an *attempt* is one execution of a shard. A `fence` is a fencing token,
//! which proves authority until a higher one exists; `held` is the highest one known.

use hyperscale_manager::Event;
use hyperscale_model::{PriorityClass, TraceId};
use hyperscale_resilience::LevelChange;

use crate::roles::ledger::log_voters;
use crate::telemetry::observe::{Component, Count, Observer};
use crate::telemetry::traces::trace_of;

/// Logs and counts an event. Events that can repeat quickly are throttled, and the field
/// `held_back` gives the number of suppressed lines.
pub(super) fn log(observer: &Observer, event: &Event) {
    match event {
        // The managers and their ledger.
        Event::LeadershipGained { fence } => {
            observer.count(Count::LeadershipGained);
            tracing::info!(%fence, "gained leadership of the datacenter");
        }
        Event::LeadershipLost => {
            observer.count(Count::LeadershipLost);
            observer.set(Count::ManagersAlert, 0); // The next leader reports it.
            tracing::warn!("lost leadership of the datacenter");
        }
        Event::Electorate(electorate) => log_voters(electorate),
        // Other nodes still followed `leader`, the silent leader of another ledger.
        Event::LostLedgerReplaced { leader, fence } => {
            tracing::warn!(%leader, %fence, "took the place of the datacenter's lost ledger");
        }

        // Overload.
        Event::ManagersAlert(LevelChange { from: was, to }) => {
            // The gauge is 0 without an alert, so the alerts are numbered from 1.
            observer.set(Count::ManagersAlert, to.map_or(0, |trouble| trouble as u64 + 1));
            match to {
                Some(trouble) => tracing::warn!(?trouble, ?was, "managers unhealthy"),
                None => tracing::info!(?was, "managers healthy again"),
            }
        }
        // An overloaded manager refuses or thins out work by priority, but never control messages.
        Event::Shed { class } => match class {
            PriorityClass::Dispatch => observer.count(Count::ShedDispatch),
            PriorityClass::Progress => observer.count(Count::ShedProgress),
            PriorityClass::Bulk => observer.count(Count::ShedBulk),
            PriorityClass::Control => {
                tracing::error!("control message shed; please report this as a bug")
            }
        },

        // The admission and the deadline of a part.
        Event::PartAccepted { part } => {
            observer.count(Count::PartAccepted);
            tracing::info!(
                job = %part.job, trace_id = %TraceId::from(part.job), %part,
                "part accepted"
            );
        }
        Event::PartRefused { part, why } => {
            observer.count(Count::PartRefused);
            if let Some(held_back) = observer.record_error(Component::Manager, "part refused", part)
            {
                tracing::warn!(
                    job = %part.job, trace_id = %TraceId::from(part.job), %part, ?why, held_back,
                    "part refused"
                );
            }
        }
        Event::DeadlineExtended { part, by } => {
            observer.count(Count::DeadlineExtended);
            tracing::info!(
                job = %part.job, trace_id = %TraceId::from(part.job), %part, ?by,
                "deadline extended"
            );
        }

        // The end of a part.
        Event::PartEnded { part, status, .. } => {
            observer.count(Count::PartEnded);
            tracing::info!(
                job = %part.job, trace_id = %TraceId::from(part.job), %part, ?status,
                "part ended"
            );
        }
        Event::EndUnacknowledged { part, times } => {
            if let Some(held_back) = observer.record_error(Component::Manager, "end unheard", part)
            {
                tracing::error!(
                    job = %part.job, trace_id = %TraceId::from(part.job), %part, times, held_back,
                    "end of a part not acknowledged by any gate"
                );
            }
        }

        // Workflows.
        Event::WorkflowPlaced { part, workflow, shards } => {
            let workflow = workflow.0;
            tracing::info!(
                job = %part.job, trace_id = %TraceId::from(part.job), %part, workflow, shards,
                "workflow placed"
            );
        }
        Event::WorkflowEnded { part, workflow, status } => {
            let workflow = workflow.0;
            tracing::info!(
                job = %part.job, trace_id = %TraceId::from(part.job), %part, workflow, ?status,
                "workflow ended"
            );
        }

        // Attempts that fail.
        Event::AttemptLost { attempt, worker, cause, .. } => {
            observer.count(Count::AttemptLost);
            if let Some(held_back) =
                observer.record_error(Component::Manager, "attempt lost", attempt)
            {
                let job = attempt.shard.job;
                let trace_id = trace_of(attempt);
                tracing::warn!(
                    %job, %trace_id, %attempt, %worker, ?cause, held_back,
                    "attempt lost"
                );
            }
        }
        Event::AttemptRefused { attempt, worker, why } => {
            let job = attempt.shard.job;
            let trace_id = trace_of(attempt);
            tracing::info!(%job, %trace_id, %attempt, %worker, ?why, "attempt refused");
        }
        Event::AttemptSuspected { attempt, worker } => {
            if let Some(held_back) =
                observer.record_error(Component::Manager, "no progress", attempt)
            {
                observer.count(Count::AttemptSuspected);
                let job = attempt.shard.job;
                let trace_id = trace_of(attempt);
                tracing::warn!(
                    %job, %trace_id, %attempt, %worker, held_back,
                    "attempt makes no progress, revoked"
                );
            }
        }

        // Load that moves. This event means that a shard continues on another worker, so it counts
        // as a reopening.
        Event::AttemptOpened { attempt, worker } => {
            observer.count(Count::AttemptReopened);
            tracing::info!(
                job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, %worker,
                "attempt opened"
            );
        }
        // The attempt's cores are near their limit, so its load moves to `cores` cores.
        Event::LoadSpreads { attempt, cores } => {
            observer.count(Count::LoadSpread);
            tracing::info!(
                job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, cores,
                "load spreads"
            );
        }
        Event::CoresReleased { attempt } => {
            observer.count(Count::CoresReleased);
            tracing::info!(
                job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt,
                "paused load gives its cores back"
            );
        }

        // Workers.
        Event::WorkerJoined { worker, incarnation } => {
            observer.count(Count::WorkerJoined);
            tracing::info!(%worker, %incarnation, "worker joined");
        }
        // `witness` is the node that has proved the exit of the process.
        Event::WorkerEnded { worker, witness } => {
            tracing::warn!(%worker, %witness, "worker's process ended, its load moves at once");
        }
        Event::StopIgnored { worker, attempt } => {
            if let Some(held_back) =
                observer.record_error(Component::Manager, "stop ignored", worker)
            {
                let job = attempt.shard.job;
                let trace_id = trace_of(attempt);
                tracing::error!(
                    %job, %trace_id, %attempt, %worker, held_back,
                    "worker ignored a stop, lease not renewed"
                );
            }
        }

        // Rejected messages.
        Event::StaleFence { from, fence, held } => {
            observer.count(Count::StaleFence);
            if let Some(held_back) = observer.record_error(Component::Manager, "stale fence", from)
            {
                tracing::warn!(
                    %from, %fence, %held, held_back,
                    "message with a stale fencing token rejected"
                );
            }
        }
        Event::LateDelta { attempt, requests } => {
            observer.add(Count::LateRequests, *requests);
            if let Some(held_back) =
                observer.record_error(Component::Manager, "late delta", attempt)
            {
                tracing::warn!(
                    job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, requests,
                    held_back,
                    "late metrics rejected, attempt already closed"
                );
            }
        }
        Event::Malformed { what, error } => {
            if let Some(held_back) = observer.record_error(Component::Manager, "unreadable", what) {
                tracing::error!(what, error, held_back, "unreadable");
            }
        }
    }
}
