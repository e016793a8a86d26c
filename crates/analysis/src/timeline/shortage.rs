//! Corrects the causes of a lack of unique rows.
//!
//! A worker only sees that it gets no more rows. Only all facts together show whether the rows were
//! used up, were lost with a worker or datacenter, or arrived late.

use std::time::Duration;

use hyperscale_metrics::{Account, LoadCause, Shortfall};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{LoadKind, Slice, UniqueRows};
use hyperscale_record::{PartRecord, RunKey};

use super::facts::{Facts, periods_of};
use super::runs::KNOWN_WITHIN;

/// Missing load whose cause is another one than its workers have reported.
#[derive(Debug, Clone, Copy)]
pub(super) struct Correction {
    reported: LoadCause,
    cause: LoadCause,
    amount: u64,
    /// It concerns the first such load from this job time on.
    since: Duration,
}

impl Correction {
    /// Gives the earliest matching load the corrected cause, until the amount is reached.
    pub(super) fn apply(mut self, shortfalls: &mut Vec<Shortfall>) {
        shortfalls.sort_by_key(|shortfall| shortfall.from);

        let mut corrected = Vec::new();
        for shortfall in shortfalls
            .iter_mut()
            .filter(|shortfall| shortfall.cause == self.reported && shortfall.to >= self.since)
        {
            let amount = shortfall.amount.min(self.amount);
            shortfall.amount -= amount;
            self.amount -= amount;
            corrected.push(Shortfall { cause: self.cause, amount, ..*shortfall });
        }

        shortfalls.extend(corrected);
        shortfalls.retain(|shortfall| shortfall.amount > 0);
    }
}

/// The account of a run, and the place for its correction.
pub(super) struct Correctable<'a> {
    pub(super) key: RunKey,
    pub(super) account: &'a mut Account,
    pub(super) correction: &'a mut Option<Correction>,
}

impl Correctable<'_> {
    /// Applies a correction as far as this account has such load, and returns the corrected amount.
    fn correct(&mut self, wanted: Correction) -> u64 {
        let amount = self.account.reassign(wanted.reported, wanted.cause, wanted.amount);
        *self.correction = Some(Correction { amount, ..wanted });
        amount
    }
}

/// Corrects the accounts of a workflow, one for each part, if it has run out of unique rows.
pub(super) fn explain_shortage(
    facts: &Facts<'_>,
    workflow: WorkflowIndex,
    accounts: &mut [Correctable<'_>],
) {
    match lost_rows(facts, workflow) {
        0 => correct_late_rows(facts, accounts),
        rows => correct_lost_rows(facts, workflow, rows, accounts),
    }
}

/// The most rows that one of a workflow's data sources has lost. Rows that were possibly sent
/// cannot be used again.
fn lost_rows(facts: &Facts<'_>, workflow: WorkflowIndex) -> u64 {
    let unique = UniqueRows::of(facts.plan, workflow);
    let whole = Slice::whole();
    let lost_by_source = unique.finite_sources(&whole).map(|(source, _)| {
        let uses = facts
            .parts
            .iter()
            .filter(|part| part.outcome.is_some())
            .flat_map(|part| &part.rows)
            .filter(|used| used.source == source);
        uses.map(|used| used.possibly_sent).sum::<u64>()
    });
    lost_by_source.max().unwrap_or(0)
}

/// Blames a failure for the load that the lost rows would have allowed. Workers have reported
/// these rows as used up, as if the test had intended that.
fn correct_lost_rows(
    facts: &Facts<'_>,
    workflow: WorkflowIndex,
    rows: u64,
    accounts: &mut [Correctable<'_>],
) {
    // Looping VUs are accounted in VU time, so a row is worth the time of an average iteration.
    let done: u64 = accounts.iter().map(|run| run.account.done).sum();
    let iterations: u64 = accounts.iter().map(|run| run.account.iterations).sum();
    let is_looping = facts
        .plan
        .workflow(workflow)
        .is_some_and(|workflow| workflow.load.kind() == LoadKind::Looping);
    // Without any iteration, there is no average, and `u64::MAX` blames the loss for all such
    // load.
    let load_per_row =
        if is_looping { done.checked_div(iterations).unwrap_or(u64::MAX) } else { 1 };

    // If every datacenter has reported its end, the rows were lost with a worker. With
    // `best_effort`, the test accepts the loss of a datacenter.
    let has_lost_datacenter = facts.parts.iter().any(PartRecord::is_given_up);
    let cause =
        if has_lost_datacenter { facts.lost_datacenter_cause() } else { LoadCause::WorkerLost };

    let mut amount = rows.saturating_mul(load_per_row);
    for run in accounts {
        amount -= run.correct(Correction {
            reported: LoadCause::RowsUsedUp,
            cause,
            amount,
            // The correction applies from the start of the job.
            since: Duration::ZERO,
        });
    }
}

/// Corrects the waits for rows around the time at which the rows ran out. Workers have reported
/// these rows as late, but none were left.
fn correct_late_rows(facts: &Facts<'_>, accounts: &mut [Correctable<'_>]) {
    let shortfalls = |run, cause| {
        periods_of(&facts.measured.shortfalls, run)
            .filter(move |shortfall| shortfall.cause == cause)
    };

    let used_up = accounts.iter().flat_map(|run| shortfalls(run.key, LoadCause::RowsUsedUp));
    let Some(first_used_up) = used_up.map(|shortfall| shortfall.to).min() else { return };
    let since = first_used_up.saturating_sub(KNOWN_WITHIN);

    for run in accounts {
        let amount = shortfalls(run.key, LoadCause::RowsLate)
            .filter(|shortfall| shortfall.to >= since)
            .map(|shortfall| shortfall.amount)
            .sum();
        run.correct(Correction {
            reported: LoadCause::RowsLate,
            cause: LoadCause::RowsUsedUp,
            amount,
            since,
        });
    }
}
