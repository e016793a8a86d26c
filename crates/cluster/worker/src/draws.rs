//! The draws of an attempt: how many it asks for, and which it gives back.

use std::time::Duration;

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::{Distribution, Load, Plan, Supply, UniqueRows};
use hyperscale_wire::{Assignment, DrawOrder, DrawReport};

use crate::Worker;
use crate::attempt::{Attempt, Phase};
use crate::io::{EngineCommand, Output};

/// An attempt wants unique rows for this long, at the rate of its last window. Leased rows are lost
/// if the worker fails; with fewer, the leader commits leases more often, and a slow commit blocks
/// VUs.
const ROWS_AHEAD: Duration = Duration::from_secs(5);
/// Minimum number of rows that are requested when VUs wait.
const ROWS_STEP_MIN: u64 = 8;
const ROWS_STEP_MAX: u64 = 1_000;
/// Time for a waiting VU to use the batch that it got.
const SERVED_FOR: Duration = Duration::from_secs(1);

/// An attempt's use of its lease. Draws are numbered within its shard.
#[derive(Debug, Default)]
pub(crate) struct Draws {
    /// Number of draws as of its last window.
    made: u64,
    /// End of the lease that it requests.
    pub(crate) wanted: u64,
    /// It requests no draws beyond this one ahead of time.
    end: u64,
    /// Set if it has a fixed number of iterations, which are lost with the worker if it leases many.
    is_counted: bool,
    /// Until then, it keeps a draw for the VU that has waited for its last batch.
    served_until: Time,
    /// Set if it draws from stocks.
    pub(crate) stocked: Option<DrawReport>,
}

impl Draws {
    pub(crate) fn new(assignment: &Assignment) -> Self {
        let lease = &assignment.rows;
        let report = DrawReport { next: lease.from, supply: lease.supply, ..DrawReport::default() };
        let stocked = lease.batches.is_some().then_some(report);
        Self { wanted: lease.until, stocked, ..Self::default() }
    }
}

impl Attempt {
    /// Sets the limits of its requests, once its plan is known.
    pub(crate) fn plan_draws(&mut self, plan: &Plan, load: &Load) {
        let Assignment { attempt, slice, rows, iterations_done, load_sent, .. } = &self.assignment;
        let count = load.iterations_of(slice);
        if self.draws.stocked.is_none() {
            let unique = UniqueRows::of(plan, attempt.shard.workflow);
            let count = count.filter(|_| unique.is_empty());
            self.draws.is_counted = count.is_some();
            self.draws.end = match count {
                // An empty first lease means that the leader does not lease iterations.
                Some(_) if rows.until == 0 => 0,
                Some(count) => count,
                None => unique.draws(&rows.slice),
            };
            return;
        }
        // Rows beyond its own need could be the last ones that another attempt lacks.
        let need = match load {
            Load::SharedIterations { .. } => None,
            Load::ConstantArrivalRate { distribution: Distribution::Even, .. }
            | Load::RampingArrivalRate { distribution: Distribution::Even, .. } => {
                Some(load.due_between(slice, *load_sent, load.duration()))
            }
            Load::ConstantVus { .. }
            | Load::RampingVus { .. }
            | Load::ExternallyControlled { .. }
            | Load::ConstantArrivalRate { .. }
            | Load::RampingArrivalRate { .. }
            | Load::PerVuIterations { .. }
            | Load::Once { .. } => count.map(|count| count.saturating_sub(*iterations_done)),
        };
        self.draws.is_counted = count.is_some();
        self.draws.end = need.map_or(u64::MAX, |need| rows.from.saturating_add(need));
        if self.has_arrivals {
            let soon = load.due_between(slice, *load_sent, *load_sent + ROWS_AHEAD).max(1);
            self.want_ahead(rows.from.saturating_add(soon));
        }
    }

    /// Records the number of draws at the end of a window. Once less than half of `ROWS_AHEAD` is
    /// left at that window's rate, it requests more. Returns whether to report immediately.
    pub(crate) fn on_drawn(&mut self, draws_made: u64) -> bool {
        let drawn = draws_made.saturating_sub(self.draws.made);
        self.draws.made = self.draws.made.max(draws_made);
        let next = self.note_draws(self.draws.made);
        if self.draws.is_counted {
            return self.want_ahead(next.saturating_add(drawn + drawn / 2 + 1));
        }
        let window = self.assignment.window.as_nanos().max(1);
        let windows = u64::try_from(ROWS_AHEAD.as_nanos() / window).unwrap_or(u64::MAX).max(1);
        let ahead = drawn.saturating_mul(windows);
        let is_short = self.assignment.rows.until < next.saturating_add(ahead / 2);
        is_short && self.want_ahead(next.saturating_add(ahead))
    }

    /// Requests more for waiting VUs, doubling the lease within limits. Returns whether to report
    /// immediately.
    pub(crate) fn on_rows_wanted(&mut self, draws_made: u64) -> bool {
        let (next, rows) = (self.note_draws(draws_made), &self.assignment.rows);
        let leased = rows.until.saturating_sub(rows.from);
        let step = match self.draws.is_counted {
            false => leased.clamp(ROWS_STEP_MIN, ROWS_STEP_MAX),
            // Half as many as it has started since its last window.
            true => (leased.saturating_sub(self.draws.made) / 2).max(ROWS_STEP_MIN),
        };
        let until = rows.until.saturating_add(step);
        let Some(report) = &mut self.draws.stocked else { return self.want_ahead(until) };
        if next < rows.until {
            return false; // A batch is on its way to that core.
        }
        let until = if next < self.draws.end { until.min(self.draws.end) } else { until };
        self.draws.wanted = self.draws.wanted.max(until);
        !std::mem::replace(&mut report.is_waiting, true)
    }

    /// The state of its draws for the leader, if it draws from stocks.
    pub(crate) fn draw_report(&self) -> Option<DrawReport> {
        let (report, until) = (self.draws.stocked?, self.assignment.rows.until);
        // An arrival rate cannot wait: its next start would be dropped.
        let is_empty = self.has_arrivals && report.next >= until && self.draws.wanted > until;
        Some(DrawReport { is_waiting: report.is_waiting || is_empty, ..report })
    }

    /// Returns the number of the next draw.
    fn note_draws(&mut self, draws_made: u64) -> u64 {
        let next = self.assignment.rows.from.saturating_add(draws_made);
        self.draws.stocked.iter_mut().for_each(|report| report.next = report.next.max(next));
        next
    }

    fn want_ahead(&mut self, until: u64) -> bool {
        let is_raised = self.assignment.steering.amount.is_some_and(|it| it.share() > 1.0);
        let end = if is_raised && self.draws.stocked.is_some() { u64::MAX } else { self.draws.end };
        // Each renewal repeats a pending request.
        let is_asked = self.draws.wanted > self.assignment.rows.until;
        self.draws.wanted = self.draws.wanted.max(until.min(end));
        !is_asked && self.draws.wanted > self.assignment.rows.until
    }

    const fn is_known_to_engine(&self) -> bool {
        matches!(self.phase, Phase::Preparing | Phase::Prepared | Phase::Running { .. })
    }
}

impl Worker {
    /// Row leases only grow during an attempt.
    pub(super) fn lease_rows(&mut self, id: AttemptId, until: u64) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        if until <= attempt.assignment.rows.until {
            return;
        }
        attempt.assignment.rows.until = until;
        // Otherwise the preparation will include it, or it is too late.
        if attempt.is_known_to_engine() {
            self.outputs.push(Output::Engine(EngineCommand::LeaseRows { attempt: id, until }));
        }
    }

    /// Applies an order, which may be repeated or late.
    pub(super) fn supply(&mut self, now: Time, id: AttemptId, order: DrawOrder) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let (is_known, lease) = (attempt.is_known_to_engine(), &mut attempt.assignment.rows);
        let (Some(report), Some(known)) = (&mut attempt.draws.stocked, &mut lease.batches) else {
            return;
        };
        let mut batches = order.batches;
        batches.retain(|batch| batch.draws.start >= lease.until);
        let supply = if report.supply == Supply::UsedUp { report.supply } else { order.supply };
        let is_new = !batches.is_empty() || supply != report.supply;
        (report.supply, lease.supply) = (supply, supply);
        if let Some(last) = batches.last() {
            if report.is_waiting {
                attempt.draws.served_until = now + SERVED_FOR;
            }
            (lease.until, report.is_waiting) = (last.draws.end, false);
        }
        if !is_known {
            return known.extend(batches);
        }
        if is_new {
            let command = EngineCommand::Supply { attempt: id, batches, supply };
            self.outputs.push(Output::Engine(command));
        }
        if order.recall.is_some_and(|after| report.gave_back.is_none_or(|(_, to)| to <= after)) {
            // Two attempts would pass the last number back and forth, each just before its use.
            let has_start = attempt.has_arrivals && report.next < attempt.draws.end;
            let keep = u64::from(has_start || now < attempt.draws.served_until);
            self.outputs.push(Output::Engine(EngineCommand::TakeBack { attempt: id, keep }));
        }
    }

    /// The engine has skipped the draws `from..to`, of which there may be none.
    pub(super) fn on_taken_back(&mut self, now: Time, id: AttemptId, (from, to): (u64, u64)) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let Some(report) = &mut attempt.draws.stocked else { return };
        report.next = report.next.max(to);
        if from < to {
            report.gave_back = Some((from, to));
            attempt.draws.made += to - from;
            attempt.draws.end = attempt.draws.end.saturating_add(to - from);
            attempt.draws.wanted = attempt.assignment.rows.until;
        }
        self.renew_soon(now, true);
    }
}
