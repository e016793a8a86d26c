//! The draws of an attempt: how many it requests from the leader, and which it returns.
//!
//! Some work must not be done twice: unique data rows, and a fixed number of iterations. An
//! iteration takes its unit of such work in a *draw*. The leader leases a range of draws to each
//! attempt, and the worker asks for an extension before that range is used up.
//!
//! The work is either a fixed share of the shard, or comes in batches from *work pools* that all
//! attempts share. Only the draws from a pool can be returned for other attempts to use.

use std::time::Duration;

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::{Distribution, Load, Plan, Supply, UniqueRows};
use hyperscale_wire::{Assignment, DrawOrder, DrawReport};

use crate::Worker;
use crate::attempt::Attempt;
use crate::grant_delay::GrantDelay;
use crate::io::{EngineCommand, Output};

/// An attempt wants unique rows for this long, at the rate of its last window. Leased rows are lost
/// if the worker fails; with fewer, the leader commits leases more often, and a slow commit blocks
/// VUs.
const ROWS_AHEAD: Duration = Duration::from_secs(5);
/// Minimum number of rows that are requested when VUs wait.
const ROWS_STEP_MIN: u64 = 8;
/// Maximum number of rows that are requested when VUs wait.
const ROWS_STEP_MAX: u64 = 1_000;
/// VUs that have each begun this many iterations within a window are fast. Fewer iterations could
/// be a burst of slow VUs that run in step.
const FAST_ITERATIONS_PER_VU: u64 = 4;
/// Time for a waiting VU to use the batch that it got.
const DRAW_RESERVED_FOR: Duration = Duration::from_secs(1);

/// An attempt's use of its lease. Draws are numbered within its shard.
#[derive(Debug, Default)]
pub(crate) struct Draws {
    /// Number of draws as of its last window.
    made: u64,
    /// End of the lease that it requests.
    pub(crate) wanted: u64,
    /// It requests no draws beyond this one ahead of time.
    limit: u64,
    /// Set if its number of iterations is fixed. It then leases few, since a failure loses them.
    has_fixed_iterations: bool,
    vus: u64,
    grant_delay: GrantDelay,
    /// Until then, it keeps a draw for the VU that has waited for its last batch.
    reserved_until: Time,
    /// The state to report to the leader, if the attempt draws from work pools.
    pub(crate) pool_report: Option<DrawReport>,
}

impl Draws {
    pub(crate) fn new(assignment: &Assignment) -> Self {
        let lease = &assignment.rows;
        let report = DrawReport { next: lease.from, supply: lease.supply, ..DrawReport::default() };
        let pool_report = lease.batches.is_some().then_some(report);
        Self { wanted: lease.until, pool_report, ..Self::default() }
    }
}

impl Attempt {
    /// Sets the limits of its requests, once its plan is known.
    pub(crate) fn plan_draws(&mut self, plan: &Plan, load: &Load) {
        self.draws.vus = self.assignment.slice.count(load.vus_max().into());

        if self.draws.pool_report.is_some() {
            self.plan_pool_draws(load);
        } else {
            self.plan_fixed_share(plan, load);
        }
    }

    /// Limits requests to the shard's unique rows or, if it has none, to its iterations.
    fn plan_fixed_share(&mut self, plan: &Plan, load: &Load) {
        let Assignment { attempt, slice, rows, .. } = &self.assignment;
        let iterations = load.iterations_of(slice);
        let unique_rows = UniqueRows::of(plan, attempt.shard.workflow);
        let leased_iterations = if unique_rows.is_empty() { iterations } else { None };

        self.draws.has_fixed_iterations = leased_iterations.is_some();
        self.draws.limit = match leased_iterations {
            // An empty first lease means that the leader does not lease iterations.
            Some(_) if rows.until == 0 => 0,
            Some(iterations) => iterations,
            None => unique_rows.draws(&rows.slice),
        };
    }

    /// Limits requests to the attempt's remaining iterations, if their number is known. Any further
    /// rows could be the last ones of the pool, which another attempt needs.
    fn plan_pool_draws(&mut self, load: &Load) {
        let Assignment { slice, rows, iterations_done, load_sent, .. } = &self.assignment;
        let iterations = load.iterations_of(slice);
        // One attempt may run any number of the shared iterations. Evenly spaced arrivals can be
        // counted in advance, unlike random ones. Earlier attempts have covered the schedule up to
        // `load_sent`, or `iterations_done` of a fixed number of iterations.
        let remaining = match load {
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
            | Load::Once { .. } => iterations.map(|total| total.saturating_sub(*iterations_done)),
        };
        self.draws.has_fixed_iterations = iterations.is_some();
        self.draws.limit = remaining.map_or(u64::MAX, |draws| rows.from.saturating_add(draws));

        // An arrival rate cannot wait for rows, so it requests the first ones before it starts.
        if self.has_arrivals {
            let due_soon = load.due_between(slice, *load_sent, *load_sent + ROWS_AHEAD).max(1);
            self.request_draws_until(rows.from.saturating_add(due_soon));
        }
    }

    /// Records the number of draws at the end of a window. Once less than half of `ROWS_AHEAD` is
    /// left at that window's rate, it requests more. Returns whether to report immediately.
    pub(crate) fn on_drawn(&mut self, draws_made: u64) -> bool {
        let drawn = draws_made.saturating_sub(self.draws.made);
        self.draws.made = self.draws.made.max(draws_made);
        let next = self.record_draws(self.draws.made);

        if self.draws.has_fixed_iterations {
            return self.request_draws_until(next.saturating_add(self.iterations_ahead(drawn)));
        }

        let window = self.assignment.window.as_nanos().max(1);
        let windows = u64::try_from(ROWS_AHEAD.as_nanos() / window).unwrap_or(u64::MAX).max(1);
        let ahead = drawn.saturating_mul(windows);
        let is_short = self.assignment.rows.until < next.saturating_add(ahead / 2);
        is_short && self.request_draws_until(next.saturating_add(ahead))
    }

    /// The number of iterations to hold, after a window that has drawn `drawn` of them.
    ///
    /// They must last until the next window's request is granted. The reserve for that delay is
    /// only half a window unless the leader is slow, because they are lost with the worker.
    fn iterations_ahead(&self, drawn: u64) -> u64 {
        let window = self.assignment.window;
        let reserve_time = (self.draws.grant_delay.estimate() * 2).max(window / 2);
        let reserve = u128::from(drawn) * reserve_time.as_nanos() / window.as_nanos().max(1);

        u64::try_from(u128::from(drawn) + reserve + 1).unwrap_or(u64::MAX)
    }

    /// Requests more for waiting VUs, doubling the lease within limits. Returns whether to report
    /// immediately.
    pub(crate) fn on_rows_wanted(&mut self, draws_made: u64) -> bool {
        let next = self.record_draws(draws_made);
        let lease_end = self.assignment.rows.until;
        let mut until = lease_end.saturating_add(self.lease_extension());

        let Some(report) = &mut self.draws.pool_report else {
            return self.request_draws_until(until);
        };
        if next < lease_end {
            return false; // A batch is on its way to that core.
        }

        // A VU that waits beyond the limit shows that the attempt needs more than was planned.
        if next < self.draws.limit {
            until = until.min(self.draws.limit);
        }
        self.draws.wanted = self.draws.wanted.max(until);

        let was_waiting = std::mem::replace(&mut report.is_waiting, true);
        !was_waiting
    }

    /// Number of draws to add to a lease that is used up.
    fn lease_extension(&self) -> u64 {
        let rows = &self.assignment.rows;
        let leased = rows.until.saturating_sub(rows.from);

        if !self.draws.has_fixed_iterations {
            return leased.clamp(ROWS_STEP_MIN, ROWS_STEP_MAX);
        }

        // VUs wait for each extension, so fast ones must reach their speed in a few steps.
        let started_since_window = leased.saturating_sub(self.draws.made);
        let is_fast = started_since_window >= FAST_ITERATIONS_PER_VU * self.draws.vus;
        let extension =
            if is_fast { started_since_window.saturating_mul(2) } else { started_since_window / 2 };
        extension.max(ROWS_STEP_MIN)
    }

    /// The state of its draws for the leader, if it draws from work pools.
    pub(crate) fn draw_report(&self) -> Option<DrawReport> {
        let report = self.draws.pool_report?;
        let until = self.assignment.rows.until;

        // An arrival rate cannot wait: its next start would be dropped.
        let is_empty = self.has_arrivals && report.next >= until && self.draws.wanted > until;
        Some(DrawReport { is_waiting: report.is_waiting || is_empty, ..report })
    }

    /// Records the engine's count of draws, and returns the number of the next draw.
    fn record_draws(&mut self, draws_made: u64) -> u64 {
        let next = self.assignment.rows.from.saturating_add(draws_made);
        if let Some(report) = &mut self.draws.pool_report {
            report.next = report.next.max(next);
        }
        next
    }

    /// Asks for the draws before `until`, within the attempt's limit. Returns whether that opens a
    /// new request. While one is pending, the next renewal or the next grant causes a report.
    fn request_draws_until(&mut self, until: u64) -> bool {
        // The limit was computed for the planned load, so a job that was scaled up needs more.
        let amount = self.assignment.steering.amount;
        let is_scaled_up = amount.is_some_and(|amount| amount.share() > 1.0);
        let uses_pools = self.draws.pool_report.is_some();
        let limit = if is_scaled_up && uses_pools { u64::MAX } else { self.draws.limit };

        let was_pending = self.has_pending_request();
        self.draws.wanted = self.draws.wanted.max(until.min(limit));
        !was_pending && self.has_pending_request()
    }

    const fn has_pending_request(&self) -> bool {
        self.draws.wanted > self.assignment.rows.until
    }

    /// Starts to measure the leader's delay, if the attempt wants more draws than it has.
    pub(crate) fn time_pending_request(&mut self, now: Time) {
        if self.has_pending_request() {
            self.draws.grant_delay.on_request(now);
        }
    }

    fn extend_lease(&mut self, now: Time, until: u64) {
        self.assignment.rows.until = until;
        self.draws.grant_delay.on_grant(now);
        self.time_pending_request(now); // It may have asked for more in the meantime.
    }
}

impl Worker {
    /// Extends the lease on a fixed share. A lease only grows, so a late message has no effect.
    pub(super) fn lease_rows(&mut self, now: Time, id: AttemptId, until: u64) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        if until <= attempt.assignment.rows.until {
            return;
        }

        attempt.extend_lease(now, until);
        if !attempt.is_known_to_engine() {
            return; // The preparation will include the lease, or it is too late.
        }

        self.outputs.push(Output::Engine(EngineCommand::LeaseRows { attempt: id, until }));
        self.report_remaining_request(now, id);
    }

    /// Applies the leader's order for an attempt that draws from work pools: passes new batches to
    /// the engine, and returns recalled draws. The order may be repeated or late.
    pub(super) fn apply_draw_order(&mut self, now: Time, id: AttemptId, order: DrawOrder) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let is_known_to_engine = attempt.is_known_to_engine();
        let lease = &mut attempt.assignment.rows;
        let Some(report) = &mut attempt.draws.pool_report else { return };
        let Some(initial_batches) = &mut lease.batches else { return };

        // Skip the batches that are already leased. A late order must not reopen a used-up pool.
        let mut batches = order.batches;
        batches.retain(|batch| batch.draws.start >= lease.until);
        // The supply tells whether the pools have work left beyond this attempt's lease.
        let supply = if report.supply == Supply::UsedUp { report.supply } else { order.supply };
        let has_changed = !batches.is_empty() || supply != report.supply;
        report.supply = supply;
        lease.supply = supply;

        if !is_known_to_engine {
            // Either the attempt is still fetching its files, and the engine will get these batches
            // with the assignment, or it has ended.
            initial_batches.extend(batches.iter().cloned());
        }
        if let Some(last) = batches.last() {
            if report.is_waiting {
                attempt.draws.reserved_until = now + DRAW_RESERVED_FOR;
            }
            report.is_waiting = false;
            attempt.extend_lease(now, last.draws.end);
        }

        if !is_known_to_engine {
            return;
        }
        let has_new_draws = !batches.is_empty();
        if has_changed {
            let command = EngineCommand::Supply { attempt: id, batches, supply };
            self.outputs.push(Output::Engine(command));
        }
        if has_new_draws {
            self.report_remaining_request(now, id);
        }
        if let Some(last_returned) = order.recall {
            self.recall_draws(now, id, last_returned);
        }
    }

    /// Reports at once if a new lease ends before the draws that the attempt wants by now. The
    /// leader would otherwise hear of them only with the next renewal.
    fn report_remaining_request(&mut self, now: Time, id: AttemptId) {
        if self.attempts.get(&id).is_some_and(Attempt::has_pending_request) {
            self.report_to_leader(now);
        }
    }

    /// Asks the engine for unused draws. `last_returned` is the end of the last returned range that
    /// the leader knows. If the attempt has returned a later range, the recall is a repetition.
    fn recall_draws(&mut self, now: Time, id: AttemptId, last_returned: u64) {
        let Some(attempt) = self.attempts.get(&id) else { return };
        let Some(report) = &attempt.draws.pool_report else { return };
        if report.gave_back.is_some_and(|(_, end)| end > last_returned) {
            return;
        }

        // Keep a draw that is about to be used. Otherwise two attempts would pass the last number
        // back and forth, each just before its use.
        let has_scheduled_start = attempt.has_arrivals && report.next < attempt.draws.limit;
        let has_waiting_vu = now < attempt.draws.reserved_until;
        let keep = u64::from(has_scheduled_start || has_waiting_vu);
        self.outputs.push(Output::Engine(EngineCommand::TakeBack { attempt: id, keep }));
    }

    /// Reports to the leader that the engine has skipped the draws `from..to`, which may be empty.
    pub(super) fn on_taken_back(&mut self, now: Time, id: AttemptId, (from, to): (u64, u64)) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let Some(report) = &mut attempt.draws.pool_report else { return };

        report.next = report.next.max(to);
        if from < to {
            report.gave_back = Some((from, to));
            // Skipped draws use up numbers without doing work. They must count neither toward the
            // rate of the next window nor toward the limit.
            let skipped = to - from;
            attempt.draws.made += skipped;
            attempt.draws.limit = attempt.draws.limit.saturating_add(skipped);
            attempt.draws.wanted = attempt.assignment.rows.until;
            attempt.draws.grant_delay.on_request_withdrawn();
        }

        self.report_to_leader(now);
    }
}
