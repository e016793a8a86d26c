//! Load accounting for one workflow: planned = done + interrupted + missing.
//!
//! A workflow's load is divided into shards, and each shard runs in one attempt after another. Each
//! attempt reports the range of the shard's planned load that it has covered, and the leading
//! manager reports why attempts were closed early:
//!
//! ```text
//! 0           20            50            90          100   planned iterations
//! | attempt 1 | worker lost |  attempt 2  | remainder |
//! ```
//!
//! Load between two ranges is missing because of the interruption. If the ranges overlap instead,
//! the overlap counts once as done, and is also reported as repeated. The remainder is attributed
//! to the cause that ended the workflow, or to [`LoadCause::Unexplained`] if it completed.
//!
//! A worker sends load only while it has a *lease*, a permission that the leading manager renews. A
//! *move* hands a running shard over to other cores.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::load_counts::add_to;
use crate::{DeltaSummary, Leftover, LoadCause, LoadCounts, OwnLimit};

/// A shard's index, and the number of one of its attempts.
pub type AttemptKey = (u16, u32);

/// The planned and actual load of a workflow. Amounts are in the unit of its [`LoadMeasure`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Account {
    /// Load that the plan requires.
    pub planned: u64,
    /// Completed iterations, or the time that VUs ran.
    pub done: u64,
    /// Iterations that a stop or a limit interrupted.
    pub cut: u64,
    /// Load that was not sent or not reported.
    pub missing: Vec<(LoadCause, u64)>,
    /// Load that ran, or may have run, a second time. It is not part of the sum.
    pub repeated: u64,
    /// Completed and interrupted iterations, regardless of the unit.
    pub iterations: u64,
    /// Iterations that reached a limit of Hyperscale.
    pub limited: Vec<(OwnLimit, u64)>,
}

/// The accumulated reports of one attempt.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AttemptTotals {
    counts: LoadCounts,
    /// Iterations that ran to their end.
    finished: u64,
    /// Iterations that a stop interrupted.
    cut: u64,
    /// Whether all windows had [`LoadCounts`]. Checkpoints from before 0.2.0 have none.
    is_exact: bool,
    /// Whether the load was paused for lack of a lease in the newest window.
    lacks_lease: bool,
}

impl AttemptTotals {
    /// Set if the attempt has left shared iterations to others.
    #[must_use]
    pub fn leftover(&self) -> Option<&Leftover> {
        self.counts.leftover.as_deref()
    }

    /// Adds the next window, which lasted `micros`.
    pub fn add(&mut self, window: &DeltaSummary, is_first: bool, micros: u64) {
        self.finished += window.iterations;
        self.cut += window.iterations_cut;
        self.is_exact = window.load.is_some() && (is_first || self.is_exact);

        match &window.load {
            Some(counts) => {
                self.counts.join(counts, false);

                // A final window in which no load was due says nothing about the lease.
                let is_empty_final_window = counts.due == 0 && window.is_last;
                self.lacks_lease =
                    !counts.without_lease.is_zero() || (self.lacks_lease && is_empty_final_window);
            }
            None => {
                // The release that stored this window did not count its load, so estimate that.
                self.count_dropped(window.dropped, window.dropped_late);
                self.counts.vu_time += u64::from(window.vus).saturating_mul(micros);
            }
        }
    }

    fn count_dropped(&mut self, dropped: u64, too_late: u64) {
        self.counts.count_missing(LoadCause::NoFreeVu, dropped.saturating_sub(too_late));
        self.counts.count_missing(LoadCause::GeneratorLate, too_late);
    }

    /// The position in the shard's planned load up to which the attempt has reported.
    #[must_use]
    pub const fn range_end(&self) -> u64 {
        self.counts.begins_at + self.counts.due
    }

    /// The sum of [`LoadCounts::stopped_vu_time`].
    #[must_use]
    pub const fn stopped_vu_time(&self) -> u64 {
        self.counts.stopped_vu_time
    }

    /// Load that became due but has no reported outcome, such as iterations that were still
    /// running at the attempt's last report.
    fn unresolved_load(&self, measure: LoadMeasure) -> u64 {
        let mut account = Account { planned: self.counts.due, ..Account::default() };
        account.count_attempt(self, measure);
        account.planned.saturating_sub(account.accounted())
    }
}

/// An attempt that was closed before its shard was done. Positions count the shard's scheduled
/// load. They follow from the leader's times, and apply where no attempt has reported better ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Interruption {
    /// The attempt that was closed.
    pub attempt: AttemptKey,
    /// The reason for closing it.
    pub cause: LoadCause,
    /// The position at which the attempt began.
    pub begins_at: u64,
    /// The position at which its metrics end.
    pub stops_at: u64,
    /// The position at which the load continued, or at which it ended if it never did.
    pub resumes_at: u64,
}

/// The load that is missing because of one interruption, or because a workflow ended early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// The actual cause.
    pub cause: LoadCause,
    /// Scheduled load that no attempt has covered.
    pub skipped: u64,
    /// Load that an attempt had begun, and whose outcome it never reported.
    pub unresolved: u64,
}

/// The losses of an account.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Losses {
    /// In the order of [`AccountInputs::interruptions`].
    pub interruptions: Vec<Loss>,
    /// The load that neither an attempt nor an interruption accounts for.
    pub remainder: Loss,
}

/// The unit in which a load is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadMeasure {
    /// In iterations.
    Iterations,
    /// As one iteration, which runs again if it is interrupted.
    Once,
    /// In VU-microseconds.
    VuTime,
}

/// The inputs of the account of one workflow in one datacenter.
#[derive(Debug)]
pub struct AccountInputs<'a> {
    /// The unit of the load.
    pub measure: LoadMeasure,
    /// The datacenter's share of the plan.
    pub planned: u64,
    /// Each attempt that has reported.
    pub attempts: BTreeMap<AttemptKey, &'a AttemptTotals>,
    /// Each attempt that was closed early.
    pub interruptions: Vec<Interruption>,
    /// The cause of any load that neither an attempt nor an interruption accounts for.
    pub remainder_cause: LoadCause,
}

impl Account {
    /// Computes the account of one datacenter. It takes the load that no attempt has covered from
    /// the schedule, so the caller must apply any scaling to the returned losses.
    #[must_use]
    pub fn of(inputs: &AccountInputs<'_>) -> (Self, Losses) {
        let mut account = Self { planned: inputs.planned, ..Self::default() };

        for totals in inputs.attempts.values() {
            account.count_attempt(totals, inputs.measure);
        }
        let mut interruptions = Vec::with_capacity(inputs.interruptions.len());
        for gap in &inputs.interruptions {
            interruptions.push(account.count_interruption(inputs, gap));
        }
        account.attribute_overruns_to_losses(inputs);

        // Balance the account. If the reports add up to less than the plan, assign the remainder.
        let is_exact = inputs.attempts.values().all(|totals| totals.is_exact);
        let skipped = account.planned.saturating_sub(account.accounted());
        let mut remainder = Loss { cause: inputs.remainder_cause, skipped, unresolved: 0 };
        match (remainder.cause, inputs.measure) {
            // Without exact counts, assume that VUs ran except during gaps.
            (LoadCause::Unexplained, LoadMeasure::VuTime) if !is_exact => {
                account.done += std::mem::take(&mut remainder.skipped);
            }
            (LoadCause::Unexplained, _) if !is_exact => remainder.cause = LoadCause::EarlierRelease,
            _ => {}
        }
        add_to(&mut account.missing, remainder.cause, remainder.skipped);

        // If they add up to more, then some load ran twice, or an estimate was too high. Only exact
        // counts rule out the latter, so only then is the excess reported as repeated.
        let excess = account.accounted().saturating_sub(account.planned);
        let double_counted = account.remove_double_count(excess);
        if is_exact {
            account.repeated += double_counted;
        }

        // Only an estimate can exceed the plan by more than what was done.
        account.planned += excess - double_counted;
        (account, Losses { interruptions, remainder })
    }

    /// The load that attempts and interruptions account for, regardless of the planned amount.
    #[must_use]
    pub fn explained(inputs: &AccountInputs<'_>) -> u64 {
        let mut account = Self::default();
        for totals in inputs.attempts.values() {
            account.count_attempt(totals, inputs.measure);
        }
        for gap in &inputs.interruptions {
            account.count_interruption(inputs, gap);
        }
        account.accounted()
    }

    /// Moves up to `amount` of missing load from one cause to another. Returns the amount moved.
    pub fn reassign(&mut self, from: LoadCause, to: LoadCause, amount: u64) -> u64 {
        let amount = self.remove_missing(from, amount);
        add_to(&mut self.missing, to, amount);
        amount
    }

    /// Counts up to `amount` of the interrupted load, and then of the load that was done, as
    /// missing instead. Returns the amount moved.
    pub fn revoke(&mut self, cause: LoadCause, amount: u64) -> u64 {
        let amount = self.remove_double_count(amount);
        add_to(&mut self.missing, cause, amount);
        amount
    }

    /// Removes up to `amount` of a cause's missing load, as if it had never been planned. Returns
    /// the amount removed.
    pub fn remove_from_plan(&mut self, from: LoadCause, amount: u64) -> u64 {
        let amount = self.remove_missing(from, amount);
        self.planned -= amount;
        amount
    }

    /// Removes up to `amount` of a cause's missing load. Returns the amount removed.
    fn remove_missing(&mut self, from: LoadCause, amount: u64) -> u64 {
        let Some((_, missing)) = self.missing.iter_mut().find(|(cause, _)| *cause == from) else {
            return 0;
        };

        let removed = amount.min(*missing);
        *missing -= removed;
        self.missing.retain(|(_, amount)| *amount > 0);
        removed
    }

    /// The account of a load that is missing entirely.
    #[must_use]
    pub fn unsent(planned: u64, cause: LoadCause) -> Self {
        let mut account = Self { planned, ..Self::default() };
        add_to(&mut account.missing, cause, planned);
        account
    }

    /// Adds the account of another datacenter.
    pub fn add(&mut self, other: &Self) {
        self.planned += other.planned;
        self.done += other.done;
        self.cut += other.cut;
        self.repeated += other.repeated;
        self.iterations += other.iterations;

        for &(cause, amount) in &other.missing {
            add_to(&mut self.missing, cause, amount);
        }
        for &(limit, iterations) in &other.limited {
            add_to(&mut self.limited, limit, iterations);
        }
    }

    /// The load with a known outcome. In a finished account, this equals `planned`.
    fn accounted(&self) -> u64 {
        self.done + self.cut + total(&self.missing)
    }

    /// Adds the load that one attempt has reported.
    fn count_attempt(&mut self, totals: &AttemptTotals, measure: LoadMeasure) {
        let AttemptTotals { counts, finished, cut, .. } = totals;

        // Iterations that ended at a limit of Hyperscale are reported as finished, but they did
        // not do all their work.
        let limited = total(&counts.limited).min(*finished);
        let (mut done, interrupted) = match measure {
            LoadMeasure::VuTime => (counts.vu_time, 0),
            LoadMeasure::Iterations | LoadMeasure::Once => (finished - limited, cut + limited),
        };

        // Some causes, such as a lack of local ports, are detected only after their load was
        // counted as done.
        let mut missing = counts.missing.clone();
        for (cause, amount) in &mut missing {
            if cause.is_taken_from_done() {
                *amount = done.min(*amount);
                done -= *amount;
            }
        }

        // The surplus is the intended deviation from the plan, in either direction: Poisson
        // arrivals are random, and the user can scale the load up.
        self.planned = self.planned.saturating_add_signed(counts.surplus);
        self.add(&Self {
            done,
            cut: interrupted,
            missing,
            iterations: finished + cut,
            limited: counts.limited.clone(),
            ..Self::default()
        });
    }

    /// Attributes iterations that missed `max_duration` to an earlier loss in their shard. The loss
    /// used up some of their time, so the target should not get the blame.
    fn attribute_overruns_to_losses(&mut self, inputs: &AccountInputs<'_>) {
        for (&attempt, totals) in &inputs.attempts {
            let Some(loss) = inputs.loss_before(attempt) else { continue };
            let overrun = totals.counts.missing_for(LoadCause::MaxDuration);

            for (cause, amount) in &mut self.missing {
                if *cause == LoadCause::MaxDuration {
                    *amount -= overrun;
                }
            }
            self.missing.retain(|(_, amount)| *amount > 0);
            add_to(&mut self.missing, loss.cause, overrun);
        }
    }

    /// Removes double-counted load from `cut`, then from `done`. Returns the amount removed.
    fn remove_double_count(&mut self, amount: u64) -> u64 {
        let from_cut = amount.min(self.cut);
        let from_done = (amount - from_cut).min(self.done);
        self.cut -= from_cut;
        self.done -= from_done;
        from_cut + from_done
    }

    /// Counts the load that was skipped or repeated between a closed attempt and its successor.
    fn count_interruption(&mut self, inputs: &AccountInputs<'_>, gap: &Interruption) -> Loss {
        let totals = inputs.attempts.get(&gap.attempt).copied();
        let unresolved = totals.map_or(0, |totals| totals.unresolved_load(inputs.measure));

        // The workers' reports give the exact ends of the gap.
        let stopped_at = match totals {
            Some(totals) if totals.is_exact => totals.range_end(),
            Some(_) => gap.stops_at,
            None => gap.begins_at,
        };
        let successor = inputs.successor_of(gap.attempt);
        let resumed_at = match successor.map(|next| inputs.attempts.get(&next)) {
            Some(Some(next)) if next.is_exact => next.counts.begins_at,
            Some(_) => gap.resumes_at,
            None => gap.resumes_at.max(stopped_at),
        };

        let skipped = resumed_at.saturating_sub(stopped_at);
        let overlap =
            self.deduplicate_overlap(stopped_at.saturating_sub(resumed_at), totals, unresolved);

        // A single iteration that starts over may have run before without being reported, unless
        // no worker ever accepted it.
        let may_have_run_twice = inputs.measure == LoadMeasure::Once
            && successor.is_some()
            && resumed_at == 0
            && gap.cause != LoadCause::NotPlaced;
        // VUs that paused slightly late for a move have not repeated any load.
        let is_moved_time = gap.cause == LoadCause::Moved && inputs.measure == LoadMeasure::VuTime;
        if !is_moved_time {
            self.repeated += overlap.max(u64::from(may_have_run_twice));
        }

        // A worker that cannot reach a leader for long returns its load as if it were drained.
        let lacked_lease = totals.is_some_and(|totals| totals.lacks_lease);
        let cause = match gap.cause {
            LoadCause::WorkerDrained if lacked_lease => LoadCause::NoLeader,
            cause => cause,
        };

        // Unresolved load is missing too, except where the successor has covered it again.
        let unresolved = unresolved.saturating_sub(overlap);
        add_to(&mut self.missing, cause, skipped + unresolved);
        Loss { cause, skipped, unresolved }
    }

    /// Makes a range count once although a closed attempt and its successor both cover it. Returns
    /// how much of the range both may have run.
    fn deduplicate_overlap(
        &mut self,
        overlap: u64,
        closed_attempt: Option<&AttemptTotals>,
        unresolved: u64,
    ) -> u64 {
        // An attempt gives up the end of its range when it gets no more rows. If the leader does
        // not know that, the next attempt reports the same load again.
        let given_up =
            closed_attempt.map_or(0, |totals| totals.counts.missing_for(LoadCause::RowsUsedUp));
        let ran_twice = overlap - self.remove_missing(LoadCause::RowsUsedUp, given_up.min(overlap));

        // The closed attempt never counted its unresolved load, so that needs no correction.
        self.remove_double_count(ran_twice.saturating_sub(unresolved));
        ran_twice
    }
}

impl AccountInputs<'_> {
    /// The next attempt of the same shard that has reported or was interrupted.
    fn successor_of(&self, (shard, number): AttemptKey) -> Option<AttemptKey> {
        let later = (shard, number + 1)..=(shard, u32::MAX);
        let reported = self.attempts.range(later.clone()).next().map(|(key, _)| *key);
        let interrupted = self.interruptions.iter().map(|gap| gap.attempt);
        interrupted.filter(|key| later.contains(key)).chain(reported).min()
    }

    /// The first interruption that stopped the VUs of an earlier attempt of the same shard.
    fn loss_before(&self, (shard, number): AttemptKey) -> Option<&Interruption> {
        let earlier = (shard, 0)..(shard, number);
        self.interruptions.iter().find(|gap| {
            // A handover stops no VU.
            let is_handover = matches!(gap.cause, LoadCause::Moved | LoadCause::WorkerDrained);
            !is_handover && earlier.contains(&gap.attempt)
        })
    }
}

fn total<K>(amounts: &[(K, u64)]) -> u64 {
    amounts.iter().map(|(_, amount)| amount).sum()
}

#[cfg(test)]
mod tests;
