//! The gaps that users see: the periods in which the target did not receive part of the load.
//!
//! A leader reports the time between the counted metrics of one attempt and the committed start of
//! the next. The account of load needs exactly that, but the target may have seen something else:
//!
//! ```text
//! counted metrics ──┤ sent, but unreported ┊ . . . . gap . . . . ┊ late start ├── next attempt
//!                   └──────────── as the leader reports it ──────┘
//! ```
//!
//! This module corrects the times, and adds the gaps that no leader can report. It never changes
//! the sum of the amounts, which must agree with the account.

mod directed;
mod lost_datacenter;
mod scaling;

use std::time::Duration;

use hyperscale_metrics::{Delta, LoadCause};
use hyperscale_model::{AttemptId, NodeId, PartIndex, Time};
use hyperscale_plan::{Load, Pauses, Slice};
use hyperscale_results::{GapView, gap_view};
use hyperscale_wire::Gap;

use crate::Gate;
use crate::owner::OwnedJob;
use crate::owner::account::{Accounts, worker_of};
use crate::owner::clock::pauses;
use crate::replicas::Change;
use crate::state::Job;

/// A move that costs each VU less than this, such as one during a pause, is counted in the account
/// but not shown as a gap.
const NEGLIGIBLE_MOVE_SECONDS: f64 = 0.01;

/// Every crash loses the metrics of its last moments. A loss shorter than this stays in the gap,
/// whose length then matches its amount, and whose start is still right to well within a second.
const UNREPORTED_MIN: Duration = Duration::from_millis(500);

/// A drain only delays a fixed number of iterations. From this length on, the delay is a gap.
const LONG_HANDOVER: Duration = Duration::from_secs(1);

/// What is known about a job when its gaps are listed.
#[derive(Clone, Copy)]
struct GapEvidence<'a> {
    job: &'a Job,
    /// The present job time, or that at which the job has ended.
    now: Duration,
    /// The exact amounts, once the job has ended.
    accounts: Option<&'a Accounts>,
}

impl Gate {
    /// Handles the notice that an attempt was still sending load at the job time `at`.
    pub(crate) fn on_last_active(&mut self, now: Time, attempt: AttemptId, at: Duration) {
        let announced_start = self.gap_after(attempt).map(|gap| gap.from);
        self.record_last_active(attempt, at);

        if let Some(gap) = self.gap_after(attempt)
            && announced_start != Some(gap.from)
        {
            self.announce_later_start(now, &gap);
        }
    }

    /// Handles metrics of a part that was given up. They do not count, but they show that its gap
    /// has not begun yet.
    pub(super) fn on_delta_of_lost_part(&mut self, delta: &Delta) {
        let Some(owned) = self.owned_jobs.get(&delta.attempt.shard.job) else { return };
        let Some(load) = &delta.stats.load else { return };
        let has_load = load.due > 0 || delta.stats.stats.iterations > 0;
        if !has_load || !load.without_lease.is_zero() {
            return;
        }

        let windows = delta.window.saturating_add(u64::from(delta.span));
        let window = owned.statistics.series().window();
        let end = window.saturating_mul(u32::try_from(windows).unwrap_or(u32::MAX));
        self.record_last_active(delta.attempt, end);
    }

    fn record_last_active(&mut self, attempt: AttemptId, at: Duration) {
        let Some(owned) = self.owned_jobs.get_mut(&attempt.shard.job) else { return };

        let is_news = owned.ending.is_none() && owned.statistics.note_last_active(attempt, at);
        if is_news {
            owned.changes.push(Change::LastActive { attempt, at });
        }
    }

    /// The gap that a leader has reported after an attempt, with its start as far as it is known.
    fn gap_after(&self, attempt: AttemptId) -> Option<Gap> {
        let owned = self.owned_jobs.get(&attempt.shard.job)?;
        let report = owned.report(usize::from(attempt.shard.part.0))?;
        let gap = report.gaps.iter().find(|gap| preceding_attempt(gap) == Some(attempt))?;
        Some(Gap { from: owned.end_of_sending(gap), ..gap.clone() })
    }

    /// Corrects the event about a gap with a second one, because watchers have shown the first.
    fn announce_later_start(&mut self, now: Time, gap: &Gap) {
        let Some(owned) = self.owned_jobs.get(&gap.shard.job) else { return };
        let Some(workflow) = owned.plan.workflow(gap.shard.workflow) else { return };
        if matches!(workflow.load, Load::Once { .. }) {
            return; // Its event names no time.
        }

        let worker = worker_of(gap, &|node| self.datacenters.name_of(node));
        let text = format!(
            "{worker} kept sending after its last report; {} is missing load from +{:.1} s",
            workflow.name,
            gap.from.as_secs_f64()
        );
        self.add_job_event(now, gap.shard.job, "gap", text);
    }
}

impl OwnedJob {
    /// The gaps of a running job up to the job time `now`, with estimated amounts.
    pub(super) fn live_gaps(
        &self,
        job: &Job,
        now: Duration,
        name_of: &impl Fn(NodeId) -> String,
    ) -> Vec<GapView> {
        self.gap_views(GapEvidence { job, now, accounts: None }, &self.gaps(job), name_of)
    }

    /// The gaps of a job that has ended, with the amounts of its account.
    pub(super) fn final_gaps(
        &self,
        job: &Job,
        accounts: &Accounts,
        ended_at: Duration,
        name_of: &impl Fn(NodeId) -> String,
    ) -> Vec<GapView> {
        let loads = accounts.parts.iter().flat_map(|(_, loads)| loads);
        let reported: Vec<Gap> =
            loads.flat_map(|load| &load.gaps).map(|(gap, _)| gap.clone()).collect();

        // The workers of a lost datacenter may have sent load after the last counted metrics.
        let now = ended_at.max(self.statistics.latest_activity().unwrap_or_default());
        let evidence = GapEvidence { job, now, accounts: Some(accounts) };
        self.gap_views(evidence, &reported, name_of)
    }

    fn gap_views(
        &self,
        evidence: GapEvidence<'_>,
        reported: &[Gap],
        name_of: &impl Fn(NodeId) -> String,
    ) -> Vec<GapView> {
        let mut gaps = reported.to_vec();
        let estimates = self.gaps(evidence.job);
        for gap in &mut gaps {
            gap.to = self.late_resumption(gap, reported).unwrap_or(gap.to);
            gap.from = self.start_of_drain(evidence.job, gap, &estimates).unwrap_or(gap.from);
        }
        self.add_lost_datacenters(evidence, &mut gaps);

        let view_of = |gap: &Gap| {
            let worker =
                if gap.worker == Gap::NO_WORKER { String::new() } else { worker_of(gap, name_of) };
            gap_view(&self.plan, gap, worker)
        };
        let mut views = Vec::new();
        for mut gap in gaps {
            let pauses = self.pauses_of(evidence.job, gap.shard.part);
            let metrics_end = gap.from;
            gap.from = self.end_of_sending(&gap);
            let unreported = pauses.load_time(metrics_end, gap.from);
            trim_idle_ends(&mut gap, &pauses);

            if self.is_visible(&gap) {
                let unreported_ms = u64::try_from(unreported.as_millis()).ok().filter(|ms| *ms > 0);
                views.push(GapView { unreported_ms, ..view_of(&gap) });
            }
        }

        // Only workers report the periods in which they had no lease.
        views.extend(self.statistics.stalls(&self.plan).map(|gap| view_of(&gap)));
        views.sort_by_key(|gap| gap.from_ms);
        views
    }

    /// The job time at which the attempt before a gap stopped sending load.
    pub(super) fn end_of_sending(&self, gap: &Gap) -> Duration {
        let lost_attempt = preceding_attempt(gap).filter(|_| gap.cause.hides_requests());
        match lost_attempt.and_then(|attempt| self.statistics.last_active(attempt)) {
            Some(at) if at.saturating_sub(gap.from) >= UNREPORTED_MIN => at.min(gap.to),
            Some(_) | None => gap.from,
        }
    }

    /// The start of the next attempt's metrics, if that is after the committed end of the gap. This
    /// happens if a leader fails after committing a start, and before sending it to the worker.
    fn late_resumption(&self, gap: &Gap, reported: &[Gap]) -> Option<Duration> {
        let before = preceding_attempt(gap).filter(|_| gap.from < gap.to)?;
        let next = self.statistics.runs_from(before).find(|run| run.attempt != before)?;
        if next.attempt.shard != gap.shard || next.from <= gap.to {
            return None;
        }

        // An attempt that was lost before its first report has a gap of its own.
        let mut closed = reported.iter().filter_map(preceding_attempt);
        if closed.any(|attempt| before < attempt && attempt < next.attempt) {
            return None;
        }

        let report = self.report(usize::from(gap.shard.part.0))?;
        let started = report.workflows.get(usize::from(gap.shard.workflow.0))?.started?;
        let duration = self.plan.workflow(gap.shard.workflow)?.load.duration();
        let load_end = report.pauses.job_time(started, duration);
        Some(load_end.map_or(next.from, |end| end.min(next.from)))
    }

    /// The mean time at which the looping VUs of a drained worker stopped. They stop one by one,
    /// but the leader's gap in `estimates` begins only when the slowest has finished its iteration.
    fn start_of_drain(&self, job: &Job, gap: &Gap, estimates: &[Gap]) -> Option<Duration> {
        let attempt = preceding_attempt(gap).filter(|_| gap.cause == LoadCause::WorkerDrained)?;
        let estimate = estimates.iter().find(|other| preceding_attempt(other) == Some(attempt))?;
        let report = self.report(usize::from(gap.shard.part.0))?;
        let standstill = report.pauses.load_time(estimate.from, estimate.to);
        if standstill.is_zero() || estimate.vu_seconds <= 0.0 {
            return None;
        }

        // Too few VUs would extend the gap into a time of full load, so a ramp uses its peak.
        let mut vus = estimate.vu_seconds / standstill.as_secs_f64();
        let load = &self.plan.workflow(gap.shard.workflow)?.load;
        if !matches!(load, Load::ConstantVus { .. }) {
            vus = vus.max(f64::from(load.vus_max()));
        }
        if let Some(record) = job.direction.records.get(usize::from(gap.shard.workflow.0)) {
            let periods = record.periods(&Slice::whole(), gap.to, |job_time| job_time);
            let before_end = periods.iter().filter(|period| !period.time.is_empty());
            vus = before_end.fold(vus, |peak, period| peak.max(period.vus));
        }

        let length = Duration::try_from_secs_f64(gap.vu_seconds / vus).ok()?;
        Some(gap.to.saturating_sub(length).min(gap.from))
    }

    /// The pauses of a part. A lost datacenter has missed later ones, so it gets those of the job.
    fn pauses_of(&self, job: &Job, part: PartIndex) -> Pauses {
        match self.report(usize::from(part.0)) {
            Some(report) if !job.is_given_up(part) => report.pauses.clone(),
            Some(_) | None => pauses(&self.reports().collect::<Vec<_>>()),
        }
    }

    /// False for a quick handover that lost nothing, and for a loss while no load was wanted.
    fn is_visible(&self, gap: &Gap) -> bool {
        let load = self.plan.workflow(gap.shard.workflow).map(|workflow| &workflow.load);
        let vus = load.map_or(0, Load::vus_max);
        let is_negligible = gap.cause == LoadCause::Moved
            && gap.vu_seconds < f64::from(vus) * NEGLIGIBLE_MOVE_SECONDS;
        let has_load = gap.starts > 0 || (gap.vu_seconds > 0.0 && !is_negligible);

        let length = gap.to.saturating_sub(gap.from);
        let stood_still = match (gap.cause, load) {
            (
                LoadCause::WorkerDrained,
                Some(Load::PerVuIterations { .. } | Load::SharedIterations { .. }),
            ) => length >= LONG_HANDOVER,
            (LoadCause::WorkerDrained | LoadCause::Moved, _) => false,
            _ => !length.is_zero(),
        };
        has_load || stood_still
    }
}

/// The attempt that a gap follows. Its number is 0 if the shard begins with the gap.
fn preceding_attempt(gap: &Gap) -> Option<AttemptId> {
    Some(AttemptId { shard: gap.shard, number: gap.range?.attempt })
}

/// Removes the ends of a gap in which the shard was paused, stopped, or scaled to nothing.
fn trim_idle_ends(gap: &mut Gap, pauses: &Pauses) {
    if let Some((from, to)) = gap.range.and_then(|range| range.wanted) {
        gap.to = gap.to.min(to).max(gap.from);
        gap.from = gap.from.max(from).min(gap.to);
    }

    for (paused, resumed) in pauses.iter() {
        let resumed = resumed.unwrap_or(Duration::MAX);
        if paused < gap.to && gap.to <= resumed {
            gap.to = paused.max(gap.from);
        } else if (paused..resumed).contains(&gap.from) {
            gap.from = resumed.min(gap.to);
        }
    }
}
