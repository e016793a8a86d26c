//! Builds the owner's state of a job from the ledger, the plan, and this gate's replica.
//!
//! A *replica* is a gate's stored copy of a job's metrics, events, and reports. A *claim* in it
//! records which metrics windows an owner may have exported, so that none is exported twice.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_analysis::{RateTracker, RecentSummaries};
use hyperscale_model::{Fence, JobId, PartIndex, Time};
use hyperscale_plan::{DecodePlanError, Plan, Secrets};
use hyperscale_wire::PartReport;

use super::export::Exporting;
use crate::Gate;
use crate::io::{Event, Output};
use crate::owner::attachments::MissingAttachments;
use crate::owner::{OwnedJob, PartProgress};
use crate::plan_error::PlanUnavailable;
use crate::replicas::{Checkpoint, EVENTS_MAX, Replication};
use crate::seal::open;
use crate::state::{Job, LeftOut};

impl Gate {
    /// Takes ownership of a job, resuming from its replica. False if the plan has not arrived yet.
    pub(crate) fn load_job(&mut self, now: Time, job: JobId, fence: Fence) -> bool {
        let Some(state) = self.state.jobs.get(&job) else { return true };
        let Some(bytes) = self.blobs.get(state.plan) else { return false };
        let (plan, error) = match Plan::from_bytes(bytes) {
            Ok(plan) => (Some(plan), None),
            // Such a plan cannot run, but it still gives the stored metrics their names.
            Err(DecodePlanError::OtherFormat(_)) => match hyperscale_migrate::plan(bytes) {
                Ok(plan) => (Some(plan), Some(PlanUnavailable::EarlierRelease)),
                Err(error) => (None, Some(PlanUnavailable::Unconverted(error))),
            },
            Err(error) => (None, Some(PlanUnavailable::Unreadable(error))),
        };
        self.load_job_with_plan(now, job, fence, plan, error);
        true
    }

    /// Takes ownership of a job. With a `plan_error`, the job fails for that reason.
    pub(crate) fn load_job_with_plan(
        &mut self,
        now: Time,
        job: JobId,
        fence: Fence,
        plan: Option<Plan>,
        plan_error: Option<PlanUnavailable>,
    ) {
        let Some(state) = self.state.jobs.get(&job) else { return };
        // The placeholder lets the owner end the job with a result.
        let plan = Arc::new(plan.unwrap_or_else(|| Plan::lost(&state.name, 0)));
        let secrets = open(&self.config.secret_key, job, &state.sealed).unwrap_or_else(|_| {
            let error = "they were encrypted with another cluster key".to_owned();
            self.outputs.push(Output::Event(Event::Malformed { what: "sealed secrets", error }));
            Secrets::default()
        });

        // A job without a replica has no stored metrics or events, so it is treated as new.
        let replica = self.replicas.take(job);
        let is_new = replica.is_none();
        let Checkpoint { statistics, events, last_event, steers, reports, exported, .. } =
            replica.unwrap_or_else(|| Checkpoint::empty(self.config.window));
        // Watchers may have received events after the checkpoint, so their IDs are skipped.
        let last_event = if is_new { 0 } else { last_event.saturating_add(EVENTS_MAX as u64) };

        let mut statistics = statistics.into_owned();
        // The previous owner may have shown metrics that it had not replicated yet.
        let unreplicated = if is_new { Duration::ZERO } else { self.config.checkpoint };
        let exporting = Exporting::taken_over(exported, statistics.complete_until() + unreplicated);
        // Any earlier acknowledgment may have been lost.
        statistics.acknowledge_again();

        // A leader may know its part but lack the secrets, or still report to the previous owner.
        let needs_offer = !is_new || !secrets.is_empty();
        let mut owned = OwnedJob {
            id: job,
            fence,
            statistics,
            rates: RateTracker::default(),
            recent: RecentSummaries::default(),
            changes: Vec::new(),
            replication: Replication::new(is_new),
            parts: restore_parts(state, reports, needs_offer),
            secrets,
            thresholds: Vec::new(),
            threshold_history: Vec::new(),
            events: events.into_owned(),
            last_event,
            steers,
            watchers: Vec::new(),
            next_push: now,
            last_push: Duration::ZERO,
            next_evaluation: now,
            // At once, so that watchers see nothing that a restart would lose.
            next_checkpoint: now,
            job_time: None,
            owned_since: now,
            director_silent_since: now,
            exporting,
            missing_attachments: MissingAttachments::default(),
            ending: None,
            plan,
            plan_error,
        };

        if is_new {
            owned.announce_acceptance(state);
        }
        self.owned_jobs.insert(job, owned);
        if !is_new {
            self.event(Event::JobTakenOver { job, fence });
        }
    }
}

impl OwnedJob {
    fn announce_acceptance(&mut self, state: &Job) {
        let names = state.datacenter_names().join(", ");
        self.add_job_event(Duration::ZERO, "accepted", format!("accepted for {names}"));
        for LeftOut { datacenter, why } in &state.left_out {
            let text = format!("{datacenter} was left out: {why}");
            self.add_job_event(Duration::ZERO, "datacenter", text);
        }
    }
}

/// The progress of each part, from the reports in a replica. The replica may lack the newest parts.
fn restore_parts(
    state: &Job,
    reports: Vec<Option<PartReport>>,
    needs_offer: bool,
) -> Vec<PartProgress> {
    let mut reports = reports.into_iter();
    let mut parts = Vec::new();
    for part in (0..).map(PartIndex).take(state.parts.len()) {
        let mut progress = PartProgress { needs_offer, ..PartProgress::default() };
        if let Some(report) = reports.next().flatten()
            && !state.is_replaced(part)
        {
            // Reports of a deposed leader stay rejected.
            progress.last_seq = (report.fence, report.seq);
            progress.report = Some(report);
        }
        parts.push(progress);
    }
    parts
}
