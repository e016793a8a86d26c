//! Turns the events of a gate into log lines and metrics.
//!
//! A *part* is the portion of a job that runs in one datacenter. A *session* is a gate's claim in
//! the ledger (the gates' replicated log), on which its jobs depend. A `fence` is a fencing token,
//! which proves authority until a higher one exists; `held` is the highest one known.

use hyperscale_gate::{DatacenterChange, Event};
use hyperscale_model::{DatacenterId, EndStatus, NodeId, TraceId};

use crate::roles::ledger::log_voters;
use crate::telemetry::observe::{Component, Count, Observer};

/// Logs and counts an event. Events that can repeat quickly are throttled, and the field
/// `held_back` gives the number of suppressed lines.
pub(super) fn log(observer: &Observer, event: &Event) {
    match event {
        // The gates and their ledger.
        Event::LeadershipGained => {
            observer.count(Count::LeadershipGained);
            tracing::info!("gained leadership of the gates' ledger");
        }
        Event::LeadershipLost => {
            observer.count(Count::LeadershipLost);
            tracing::warn!("lost leadership of the gates' ledger");
        }
        Event::SessionOpened { gate } => tracing::info!(%gate, "gate joined"),
        Event::SessionEnded { gate, has_left: true } => tracing::info!(%gate, "gate left"),
        Event::SessionEnded { gate, has_left: false } => {
            observer.count(Count::GateLost);
            tracing::warn!(%gate, "gate lost, jobs moved to other gates");
        }
        Event::GateStuck { gate } => tracing::warn!(%gate, "gate stopped applying the ledger"),
        Event::NodeRemoved { node, by } => tracing::warn!(%node, by, "node removed"),
        Event::Electorate(electorate) => log_voters(electorate),

        // Datacenters.
        Event::Datacenter { datacenter, change } => {
            log_datacenter_change(observer, datacenter, change);
        }
        Event::DatacenterHealth { datacenter, health, reason } => {
            let health = health.as_str();
            let reason = reason.as_deref().unwrap_or_default();
            tracing::info!(%datacenter, health, reason, "datacenter health changed");
        }
        Event::PartMoved { job, to } => {
            observer.count(Count::PartMoved);
            let trace_id = TraceId::from(*job);
            tracing::warn!(%job, %trace_id, %to, "part moved to another datacenter");
        }

        // The normal course of a job.
        Event::JobAccepted { job } => {
            observer.count(Count::JobAccepted);
            tracing::info!(%job, trace_id = %TraceId::from(*job), "job accepted");
        }
        Event::JobRefused { error } => {
            observer.count(Count::JobRefused);
            tracing::info!(%error, "job refused");
        }
        Event::JobEnded { job, status, .. } => {
            observer.count(ended_jobs_counter(status));
            tracing::info!(%job, trace_id = %TraceId::from(*job), ?status, "job ended");
        }
        Event::ResultReduced { job, cause } => {
            tracing::error!(%job, trace_id = %TraceId::from(*job), cause, "result has only the totals");
        }

        // Takeovers of jobs.
        Event::JobTakenOver { job, fence } => {
            observer.count(Count::JobTakenOver);
            tracing::info!(%job, trace_id = %TraceId::from(*job), %fence, "job taken over");
        }
        Event::PlanMissing { job } => {
            let trace_id = TraceId::from(*job);
            tracing::error!(
                %job, %trace_id,
                "plan of a running job missing, asking other gates and managers for it"
            );
        }
        Event::JobUnrecovered { job, gates } => {
            let gates: Vec<String> = gates.iter().map(NodeId::to_string).collect();
            let gates = gates.join(", ");
            let trace_id = TraceId::from(*job);
            tracing::warn!(
                %job, %trace_id, gates,
                "job waits for its metrics from unreachable gates; restart them, or remove them \
                 with `hyperscale cluster remove` if they are lost"
            );
        }

        // Outdated authority and unreadable data.
        Event::StaleFence { from, fence, held } => {
            observer.count(Count::StaleFence);
            if let Some(held_back) = observer.record_error(Component::Gate, "stale fence", from) {
                tracing::warn!(
                    %from, %fence, %held, held_back,
                    "message with a stale fencing token rejected"
                );
            }
        }
        Event::Deposed { subject, held } => {
            if let Some(held_back) = observer.record_error(Component::Gate, "deposed", held) {
                tracing::warn!(?subject, %held, held_back, "another node has taken over");
            }
        }
        Event::Malformed { what, error } => {
            if let Some(held_back) = observer.record_error(Component::Gate, "unreadable", what) {
                tracing::error!(what, error, held_back, "unreadable");
            }
        }
    }
}

fn log_datacenter_change(
    observer: &Observer,
    datacenter: &DatacenterId,
    change: &DatacenterChange,
) {
    match change {
        DatacenterChange::Reached => tracing::info!(%datacenter, "datacenter reached"),
        DatacenterChange::Healed => tracing::info!(%datacenter, "datacenter stable again"),
        DatacenterChange::Suspected => {
            observer.count(Count::DatacenterSuspected);
            tracing::warn!(%datacenter, "datacenter stopped responding");
        }
        DatacenterChange::Lost => {
            observer.count(Count::DatacenterLost);
            tracing::error!(%datacenter, "datacenter unreachable");
        }
    }
}

const fn ended_jobs_counter(status: &EndStatus) -> Count {
    match status {
        // Only workflows are skipped, never jobs.
        EndStatus::Completed | EndStatus::Skipped { .. } => Count::JobCompleted,
        EndStatus::Failed { .. } => Count::JobFailed,
        EndStatus::Cancelled { .. } => Count::JobCancelled,
        EndStatus::TimedOut => Count::JobTimedOut,
    }
}
