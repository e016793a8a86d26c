//! Turns the events of a worker into log lines and metrics.
//!
//! An *attempt* is one execution of a shard, which is one worker's slice of a workflow's load. The
//! worker may only send load while it has a *lease*, which its leader renews. A `fence` is a
//! fencing token, which proves authority until a higher one exists; `held` is the highest one
//! known.

use hyperscale_worker::Event;

use crate::JOINED_LOG_TARGET;
use crate::telemetry::observe::{Component, Count, Observer};
use crate::telemetry::traces::trace_of;

/// Logs and counts an event. Events that can repeat quickly are throttled, and the field
/// `held_back` gives the number of suppressed lines.
pub(super) fn log(observer: &Observer, event: &Event) {
    match event {
        // Contact with the leader.
        Event::LeaderChanged { leader, fence } => {
            tracing::info!(
                target: JOINED_LOG_TARGET, %leader,
                "connected to the datacenter's leader ({fence})"
            );
        }
        Event::LeaseLost => {
            observer.count(Count::LeaseLost);
            if let Some(held_back) = observer.record_error(Component::Worker, "lease lost", "") {
                tracing::warn!(held_back, "load stopped, no leader reachable");
            }
        }
        Event::LeaseRegained => tracing::info!("load resumed, leader reachable again"),
        Event::StaleFence { from, fence, held } => {
            observer.count(Count::StaleFence);
            if let Some(held_back) = observer.record_error(Component::Worker, "stale fence", from) {
                tracing::warn!(
                    %from, %fence, %held, held_back,
                    "message with a stale fencing token rejected"
                );
            }
        }

        // The normal course of an attempt.
        Event::AttemptReceived { attempt } => {
            let job = attempt.shard.job;
            let trace_id = trace_of(attempt);
            tracing::info!(%job, %trace_id, %attempt, "attempt received");
        }
        Event::AttemptStarted { attempt, .. } => {
            observer.count(Count::AttemptStarted);
            tracing::info!(
                job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt,
                "attempt started"
            );
        }
        Event::AttemptEnded { attempt, end } => {
            observer.count(Count::AttemptEnded);
            tracing::info!(
                job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, ?end,
                "attempt ended"
            );
        }
        Event::AttemptEndAcknowledged { attempt, .. } => {
            let job = attempt.shard.job;
            let trace_id = trace_of(attempt);
            tracing::debug!(%job, %trace_id, %attempt, "end of attempt committed");
        }

        // Attempts that the worker or the leader does not accept.
        Event::AttemptRefused { attempt, why } => {
            observer.count(Count::AttemptRefused);
            if let Some(held_back) =
                observer.record_error(Component::Worker, "attempt refused", attempt)
            {
                let job = attempt.shard.job;
                let trace_id = trace_of(attempt);
                tracing::warn!(%job, %trace_id, %attempt, ?why, held_back, "attempt refused");
            }
        }
        Event::AttemptForgotten { attempt, uncounted_requests } => {
            observer.count(Count::AttemptForgotten);
            if let Some(held_back) =
                observer.record_error(Component::Worker, "attempt forgotten", attempt)
            {
                tracing::warn!(
                    job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt,
                    uncounted_requests, held_back,
                    "attempt discarded, unknown to the leader"
                );
            }
        }

        // A lack of cores or memory.
        Event::CoreLost { core } => {
            if let Some(held_back) = observer.record_error(Component::Worker, "core lost", core) {
                tracing::error!(core, held_back, "load thread ended or hung, core disabled");
            }
        }
        Event::CoreRestored { core } => tracing::info!(core, "load thread replaced, core enabled"),
        Event::MemoryShort { attempt, used, limit } => {
            if let Some(held_back) =
                observer.record_error(Component::Worker, "memory short", attempt)
            {
                let job = attempt.shard.job;
                let trace_id = trace_of(attempt);
                tracing::error!(
                    %job, %trace_id, %attempt, used, limit, held_back,
                    "worker almost out of memory, largest attempt stopped"
                );
            }
        }

        // An engine that does not do what the worker expects.
        Event::StopIgnored { attempt } => {
            if let Some(held_back) =
                observer.record_error(Component::Worker, "stop ignored", attempt)
            {
                let job = attempt.shard.job;
                let trace_id = trace_of(attempt);
                tracing::error!(
                    %job, %trace_id, %attempt, held_back,
                    "load engine ignored a stop, attempt discarded"
                );
            }
        }
        Event::Stalled { attempt } => {
            if let Some(held_back) = observer.record_error(Component::Worker, "stalled", attempt) {
                let job = attempt.shard.job;
                let trace_id = trace_of(attempt);
                tracing::error!(
                    %job, %trace_id, %attempt, held_back,
                    "attempt without progress given up"
                );
            }
        }
        // A stop command and an engine event can race.
        Event::UnexpectedEngineEvent { attempt, what } => {
            tracing::info!(
                job = %attempt.shard.job, trace_id = %trace_of(attempt), %attempt, what,
                "unexpected message from the load engine"
            );
        }
    }
}
