//! The true causes and times of a lack of rows or iterations. A worker only sees that it gets none.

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
    pub(super) fn apply(mut self, shortfalls: &mut Vec<Shortfall>) {
        shortfalls.sort_by_key(|it| it.from);
        let mut corrected = Vec::new();
        for it in
            shortfalls.iter_mut().filter(|it| it.cause == self.reported && it.to >= self.since)
        {
            let amount = it.amount.min(self.amount);
            (it.amount, self.amount) = (it.amount - amount, self.amount - amount);
            corrected.push(Shortfall { cause: self.cause, amount, ..*it });
        }
        shortfalls.extend(corrected);
        shortfalls.retain(|it| it.amount > 0);
    }
}

impl LoadAccount {
    /// Returns the amount that it has corrected, which is at most the wanted one.
    fn correct(&mut self, wanted: Correction) -> u64 {
        let amount = self.account.reassign(wanted.reported, wanted.cause, wanted.amount);
        self.correction = Some(Correction { amount, ..wanted });
        amount
    }
}

impl OwnedJob {
    /// Corrects the accounts of a workflow, one for each part. Rows that were lost in a fault did
    /// not run out by the test's design; and the last rows were not late, but too few.
    pub(super) fn explain_shortage(
        &self,
        job: &Job,
        workflow: WorkflowIndex,
        mut accounts: Vec<(PartIndex, &mut LoadAccount)>,
    ) {
        let ends = || job.parts.iter().filter_map(|(_, end)| end.as_ref());
        let (unique, whole) = (UniqueRows::of(&self.plan, workflow), Slice::whole());
        let lost = unique.ending(&whole).map(|(source, _)| {
            let used = ends().flat_map(|end| &end.rows).filter(|it| it.source == source);
            used.map(|it| it.possibly_sent).sum::<u64>()
        });
        if let Some(rows @ 1..) = lost.max() {
            let (done, iterations) = accounts.iter().fold((0, 0), |(done, iterations), (_, it)| {
                (done + it.account.done, iterations + it.account.iterations)
            });
            let is_timed =
                self.plan.workflow(workflow).is_some_and(|it| it.load.kind() == LoadKind::Looping);
            let per_row =
                if is_timed { done.checked_div(iterations).unwrap_or(u64::MAX) } else { 1 };
            let cause = match ends().any(|end| end.is_missing) {
                true if self.plan.run.best_effort.is_some() => LoadCause::BestEffort,
                true => LoadCause::DatacenterLost,
                false => LoadCause::WorkerLost,
            };
            let mut amount = rows.saturating_mul(per_row);
            for (_, it) in &mut accounts {
                amount -= it.correct(Correction {
                    reported: LoadCause::RowsUsedUp,
                    cause,
                    amount,
                    since: Duration::ZERO,
                });
            }
            return;
        }
        let of = |part, cause| {
            self.statistics.shortfalls(part, workflow).filter(move |it| it.cause == cause)
        };
        let used_up = accounts.iter().flat_map(|(part, _)| of(*part, LoadCause::RowsUsedUp));
        let Some(since) = used_up.map(|it| it.to.saturating_sub(KNOWN_WITHIN)).min() else {
            return;
        };
        for (part, it) in accounts {
            let amount =
                of(part, LoadCause::RowsLate).filter(|it| it.to >= since).map(|it| it.amount).sum();
            it.correct(Correction {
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
        let stocks = || job.parts.iter().flat_map(|(target, _)| &target.stocks);
        let mut has_changed = false;
        let all = self.plan.workflows.iter().zip(&accounts.views).zip((0..).map(WorkflowIndex));
        for ((workflow, account), index) in all {
            let is_done = workflow.load.kind() == LoadKind::Iterations
                && stocks().any(|stock| stock.readers.contains(&index))
                && account.causes.iter().all(|it| it.cause == LoadCause::RowsUsedUp);
            let Some(last) = self.statistics.active_until(index).filter(|_| is_done) else {
                continue;
            };
            let reports = self.parts.iter_mut().filter_map(|part| part.report.as_mut());
            for known in reports.filter_map(|it| it.workflows.get_mut(usize::from(index.0))) {
                if known.ended.is_some_and(|at| at > last + KNOWN_WITHIN) {
                    (known.ended, has_changed) =
                        (Some(last.max(known.started.unwrap_or(last))), true);
                }
            }
        }
        has_changed
    }
}
