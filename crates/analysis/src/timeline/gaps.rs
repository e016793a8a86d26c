//! The gaps that users see: the periods in which the target did not receive part of the load.
//!
//! An interruption lasts from the counted metrics of one attempt to the committed start of the next.
//! The account needs exactly that, but the target may have seen something else:
//!
//! ```text
//! counted metrics ──┤ sent, but unreported ┊ . . . . gap . . . . ┊ late start ├── next attempt
//!                   └────────────── interruption ───────────────┘
//! ```
//!
//! A gap has the target's times, and the account's amount.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{LoadCause, WorkerLabel};
use hyperscale_model::{AttemptId, NodeId, PartIndex};
use hyperscale_plan::{Load, LoadKind, Plan};
use hyperscale_results::{GapView, millis};

use super::account::{Accounts, RunAccount};
use super::facts::Facts;
use super::interruptions::{self, Gap, Interruption};
use super::lost_datacenter::add_lost_datacenters;
use super::runs::Runs;

/// A move that costs each VU less than this, such as one during a pause, is counted in the account
/// but not shown as a gap.
const NEGLIGIBLE_MOVE_MICROS: u64 = 10_000;

/// Every crash loses the metrics of its last moments. A loss shorter than this stays in the gap,
/// whose length then matches its amount, and whose start is still right to well within a second.
const UNREPORTED_MIN: Duration = Duration::from_millis(500);

/// A drain only delays a fixed number of iterations. From this length on, the delay is a gap.
const LONG_HANDOVER: Duration = Duration::from_secs(1);

/// The start of an interruption, for the event that announces it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GapStart {
    /// The attempt that was closed.
    pub attempt: AttemptId,
    /// Its worker.
    pub worker: WorkerLabel,
    /// The reason for closing it.
    pub cause: LoadCause,
    /// The job time at which it stopped sending load.
    pub at: Duration,
    /// The time from which load is missing, counted from the start of the load.
    pub since_load_start: Duration,
}

/// All gaps of a job, by their start.
pub(super) fn gap_views(
    facts: &Facts<'_>,
    accounts: &Accounts<'_>,
    name_of: &dyn Fn(NodeId) -> String,
) -> Vec<GapView> {
    let mut gaps = Vec::new();
    for run in accounts.runs() {
        for (interruption, amount) in &run.interruptions {
            gaps.push(Gap::of(facts, run, interruption, *amount));
        }
    }
    add_lost_datacenters(facts, accounts, &mut gaps);

    let mut views: Vec<GapView> =
        gaps.iter().filter_map(|gap| gap.as_the_target_saw_it(facts, name_of)).collect();
    add_lease_waits(facts, name_of, &mut views);
    views.sort_by_key(|gap| (gap.from_ms, gap.datacenter));
    views
}

/// The starts of the interruptions that follow an attempt in a datacenter.
pub(super) fn gap_starts(
    facts: &Facts<'_>,
    runs: &Runs<'_>,
    part: PartIndex,
    origin: Duration,
) -> Vec<GapStart> {
    let Some(part) = facts.part(part) else { return Vec::new() };

    let mut starts = Vec::new();
    for (workflow, _) in facts.workflows() {
        for Interruption { after, worker, cause, job_times, planned, .. } in
            interruptions::of_run(facts, runs, part, workflow)
        {
            if let Some(worker) = worker.filter(|_| after.number.0 > 0) {
                let at = end_of_sending(facts, after, cause, &job_times);
                let missing_from = planned.without_idle_ends(at..job_times.end).start;
                starts.push(GapStart {
                    attempt: after,
                    worker: worker.clone(),
                    cause,
                    at,
                    since_load_start: missing_from.saturating_sub(origin),
                });
            }
        }
    }
    starts
}

impl<'a> Gap<'a> {
    fn of(
        facts: &Facts<'_>,
        run: &RunAccount<'_>,
        interruption: &'a Interruption<'a>,
        amount: u64,
    ) -> Self {
        let Interruption { after, worker, cause, stopped, .. } = *interruption;
        let Range { start, end } = interruption.job_times;

        let end = late_resumption(facts, run, interruption).unwrap_or(end);
        let start = start_of_drain(interruption, amount).map_or(start, |at| at.min(start));
        Self {
            after,
            worker,
            cause,
            job_times: start..end,
            amount,
            stopped,
            planned: &interruption.planned,
        }
    }

    /// `None` for a quick handover that lost nothing, and for a loss while no load was wanted.
    fn as_the_target_saw_it(
        &self,
        facts: &Facts<'_>,
        name_of: &dyn Fn(NodeId) -> String,
    ) -> Option<GapView> {
        let from = end_of_sending(facts, self.after, self.cause, &self.job_times);
        let unreported = self
            .planned
            .load_time(from)
            .saturating_sub(self.planned.load_time(self.job_times.start));

        // The amount goes on after a stop, because a worker that is cut off does not hear of it.
        let to = self.stopped.map_or(self.job_times.end, |stopped| stopped.min(self.job_times.end));
        let job_times = self.planned.without_idle_ends(from..to);
        if !self.is_visible(job_times.end - job_times.start) {
            return None;
        }

        let worker = name_worker(self.worker, name_of);
        Some(GapView {
            unreported_ms: Some(millis(unreported)).filter(|ms| *ms > 0),
            ..gap_view(facts.plan, self.after, self.cause, job_times, self.amount, worker)?
        })
    }

    fn is_visible(&self, length: Duration) -> bool {
        let load = self.planned.schedule();
        let is_negligible = self.cause == LoadCause::Moved
            && load.kind() == LoadKind::Looping
            && self.amount < u64::from(load.vus_max()) * NEGLIGIBLE_MOVE_MICROS;

        let stood_still = match (self.cause, load) {
            (
                LoadCause::WorkerDrained,
                Load::PerVuIterations { .. } | Load::SharedIterations { .. },
            ) => length >= LONG_HANDOVER,
            (LoadCause::WorkerDrained | LoadCause::Moved, _) => false,
            _ => !length.is_zero(),
        };
        (self.amount > 0 && !is_negligible) || stood_still
    }
}

/// The time at which the attempt before an interruption stopped sending load.
fn end_of_sending(
    facts: &Facts<'_>,
    attempt: AttemptId,
    cause: LoadCause,
    job_times: &Range<Duration>,
) -> Duration {
    match facts.measured.last_active.get(&attempt).filter(|_| cause.hides_requests()) {
        Some(at) if at.saturating_sub(job_times.start) >= UNREPORTED_MIN => job_times.end.min(*at),
        Some(_) | None => job_times.start,
    }
}

/// The start of the next attempt's metrics, if that is after its committed start. This happens if a
/// leader fails after committing a start, and before sending it to the worker.
fn late_resumption(
    facts: &Facts<'_>,
    run: &RunAccount<'_>,
    interruption: &Interruption<'_>,
) -> Option<Duration> {
    let Interruption { after, job_times, planned, .. } = interruption;
    let (next, progress) = facts.attempts_of(run.key()).find(|(id, _)| id > after)?;
    if job_times.is_empty() || next.shard != after.shard || progress.since <= job_times.end {
        return None;
    }

    // An attempt that was lost before its first report has a gap of its own.
    if run.interruptions.iter().any(|(other, _)| *after < other.after && other.after < next) {
        return None;
    }

    let load_end = planned.job_time(planned.schedule().duration());
    Some(load_end.map_or(progress.since, |end| end.min(progress.since)))
}

/// The mean time at which the looping VUs of a drained worker stopped. They stop one by one, but its
/// metrics end only when the slowest has finished its iteration.
fn start_of_drain(interruption: &Interruption<'_>, missing: u64) -> Option<Duration> {
    const PRECISION: Duration = Duration::from_micros(100);

    let Interruption { planned, load_times, .. } = interruption;
    let is_drain = interruption.cause == LoadCause::WorkerDrained
        && planned.schedule().kind() == LoadKind::Looping;
    if !is_drain || load_times.is_empty() {
        return None;
    }

    // Bisect for the latest load time after which at least the missing load was wanted.
    let mut earliest = Duration::ZERO;
    let mut latest = load_times.end;
    while latest - earliest > PRECISION {
        let middle = (earliest + latest) / 2;
        if planned.demand(middle..load_times.end).wanted >= missing {
            earliest = middle;
        } else {
            latest = middle;
        }
    }
    planned.job_time(latest)
}

/// Adds the periods in which attempts had no execution lease, or no leased iterations. They did not
/// end because of that, so only their workers know these times.
fn add_lease_waits(
    facts: &Facts<'_>,
    name_of: &dyn Fn(NodeId) -> String,
    views: &mut Vec<GapView>,
) {
    for (&attempt, progress) in &facts.measured.attempts {
        let stalls = progress
            .stalls
            .iter()
            .map(|stall| (LoadCause::NoLeader, stall.from..stall.to, stall.missing));
        // Delayed iterations run later, so none is missing.
        let waits = progress
            .iteration_waits
            .periods
            .iter()
            .map(|wait| (LoadCause::RowsLate, wait.clone(), 0));

        for (cause, job_times, amount) in stalls.chain(waits) {
            let worker = name_worker(progress.worker.as_ref(), name_of);
            views.extend(gap_view(facts.plan, attempt, cause, job_times, amount, worker));
        }
    }
}

fn name_worker(worker: Option<&WorkerLabel>, name_of: &dyn Fn(NodeId) -> String) -> String {
    match worker {
        Some(worker) if worker.name.is_empty() => name_of(worker.id),
        Some(worker) => worker.name.clone(),
        None => String::new(),
    }
}

#[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
fn gap_view(
    plan: &Plan,
    AttemptId { shard, .. }: AttemptId,
    cause: LoadCause,
    job_times: Range<Duration>,
    amount: u64,
    worker: String,
) -> Option<GapView> {
    let workflow = plan.workflow(shard.workflow)?;
    let is_vu_time = workflow.load.kind() == LoadKind::Looping;

    Some(GapView {
        workflow: workflow.name.clone(),
        shard: shard.shard.0,
        from_ms: millis(job_times.start),
        to_ms: millis(job_times.end),
        starts: if is_vu_time { 0 } else { amount },
        vu_seconds: if is_vu_time { amount as f64 / 1e6 } else { 0.0 },
        cause,
        text: cause.description().sentence.to_owned(),
        worker,
        datacenter: shard.part.0,
        unreported_ms: None,
    })
}
