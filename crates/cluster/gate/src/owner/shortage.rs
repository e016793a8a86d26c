//! Corrects the causes and times of a lack of rows or iterations.
//!
//! A worker only sees that it gets no more work. The owner knows whether the work was used up, was
//! lost with a worker or datacenter, or arrived late.
//!
//! An *account* compares the planned and actual load of a workflow in one *part*, which is one
//! datacenter's share of the job. A *shortfall* is an amount of missing load with its period and
//! cause. A *work pool* hands out iterations or unique rows to the workflows that are its
//! *readers*.

use std::time::Duration;

use hyperscale_metrics::{LoadCause, Shortfall};
use hyperscale_model::{PartIndex, WorkflowIndex};
use hyperscale_plan::{LoadKind, Slice, UniqueRows};

use crate::owner::OwnedJob;
use crate::owner::account::{Accounts, LoadAccount};
use crate::state::Job;

/// Without a fault, every attempt learns within this time that its work is used up.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);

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

impl LoadAccount {
    /// Applies a correction as far as this account has such load, and returns the corrected amount.
    fn correct(&mut self, wanted: Correction) -> u64 {
        let amount = self.account.reassign(wanted.reported, wanted.cause, wanted.amount);
        self.correction = Some(Correction { amount, ..wanted });
        amount
    }
}

impl OwnedJob {
    /// Corrects the accounts of a workflow, one for each part, if it has run out of unique rows.
    pub(super) fn explain_shortage(
        &self,
        job: &Job,
        workflow: WorkflowIndex,
        accounts: Vec<(PartIndex, &mut LoadAccount)>,
    ) {
        match self.lost_rows(job, workflow) {
            0 => self.correct_late_rows(workflow, accounts),
            rows => self.correct_lost_rows(job, workflow, rows, accounts),
        }
    }

    /// The most rows that one of a workflow's data sources has lost. Rows that were possibly sent
    /// cannot be used again.
    fn lost_rows(&self, job: &Job, workflow: WorkflowIndex) -> u64 {
        let unique = UniqueRows::of(&self.plan, workflow);
        let whole = Slice::whole();
        let lost_by_source = unique.finite_sources(&whole).map(|(source, _)| {
            let uses =
                job.part_ends().flat_map(|end| &end.rows).filter(|used| used.source == source);
            uses.map(|used| used.possibly_sent).sum::<u64>()
        });
        lost_by_source.max().unwrap_or(0)
    }

    /// Blames a failure for the load that the lost rows would have allowed. Workers have reported
    /// these rows as used up, as if the test had intended that.
    fn correct_lost_rows(
        &self,
        job: &Job,
        workflow: WorkflowIndex,
        rows: u64,
        accounts: Vec<(PartIndex, &mut LoadAccount)>,
    ) {
        // Looping VUs are accounted in VU time, so a row is worth the time of an average iteration.
        let done: u64 = accounts.iter().map(|(_, load)| load.account.done).sum();
        let iterations: u64 = accounts.iter().map(|(_, load)| load.account.iterations).sum();
        let is_looping = self
            .plan
            .workflow(workflow)
            .is_some_and(|workflow| workflow.load.kind() == LoadKind::Looping);
        // Without any iteration, there is no average, and `u64::MAX` blames the loss for all such
        // load.
        let load_per_row =
            if is_looping { done.checked_div(iterations).unwrap_or(u64::MAX) } else { 1 };

        // If every datacenter has reported its end, the rows were lost with a worker. With
        // `best_effort`, the test accepts the loss of a datacenter.
        let cause = if !job.part_ends().any(|end| end.is_missing) {
            LoadCause::WorkerLost
        } else if self.plan.run.best_effort.is_some() {
            LoadCause::BestEffort
        } else {
            LoadCause::DatacenterLost
        };

        let mut amount = rows.saturating_mul(load_per_row);
        for (_, load) in accounts {
            amount -= load.correct(Correction {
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
    fn correct_late_rows(
        &self,
        workflow: WorkflowIndex,
        accounts: Vec<(PartIndex, &mut LoadAccount)>,
    ) {
        let shortfalls = |part, cause| {
            self.statistics
                .shortfalls(part, workflow)
                .filter(move |shortfall| shortfall.cause == cause)
        };
        let used_up =
            accounts.iter().flat_map(|(part, _)| shortfalls(*part, LoadCause::RowsUsedUp));
        let Some(first_used_up) = used_up.map(|shortfall| shortfall.to).min() else { return };
        let since = first_used_up.saturating_sub(KNOWN_WITHIN);

        for (part, load) in accounts {
            let amount = shortfalls(part, LoadCause::RowsLate)
                .filter(|shortfall| shortfall.to >= since)
                .map(|shortfall| shortfall.amount)
                .sum();
            load.correct(Correction {
                reported: LoadCause::RowsLate,
                cause: LoadCause::RowsUsedUp,
                amount,
                since,
            });
        }
    }

    /// Ends a workflow with its last iteration, if its VUs then only waited to hear that no work is
    /// left, as they do while a datacenter is cut off. Returns whether that has changed an end.
    pub(super) fn drop_last_waits(&mut self, job: &Job, accounts: &Accounts) -> bool {
        let pools = || job.parts.iter().flat_map(|(target, _)| &target.work_pools);
        let mut has_changed = false;
        let workflows =
            self.plan.workflows.iter().zip(&accounts.views).zip((0..).map(WorkflowIndex));
        for ((workflow, account), index) in workflows {
            let has_used_up_work = workflow.load.kind() == LoadKind::Iterations
                && pools().any(|pool| pool.readers.contains(&index))
                && account.causes.iter().all(|missing| missing.cause == LoadCause::RowsUsedUp);
            if !has_used_up_work {
                continue;
            }
            let Some(last_iteration) = self.statistics.active_until(index) else { continue };

            let reports = self.parts.iter_mut().filter_map(|part| part.report.as_mut());
            for reported in
                reports.filter_map(|report| report.workflows.get_mut(usize::from(index.0)))
            {
                if reported.ended.is_some_and(|at| at > last_iteration + KNOWN_WITHIN) {
                    reported.ended =
                        Some(last_iteration.max(reported.started.unwrap_or(last_iteration)));
                    has_changed = true;
                }
            }
        }
        has_changed
    }
}
