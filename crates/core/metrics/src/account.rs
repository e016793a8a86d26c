//! Load accounting for one workflow: planned = done + cut + missing.
//!
//! The plan defines the load that was due. Each attempt reports the range of its shard that it has
//! covered, and the leader reports why attempts were closed early. Load between the end of one
//! range and the start of the next is missing for that cause. Any remainder is attributed to the
//! cause that ended the workflow, which for a completed one is [`LoadCause::Unexplained`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::load_counts::add_to;
use crate::{Leftover, LoadCause, LoadCounts, OwnLimit, WindowFigures};

/// A shard's index, and the number of one of its attempts.
pub type AttemptKey = (u16, u32);

/// The load balance of a workflow. Amounts are in the unit of [`LoadCounts`].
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
    finished: u64,
    cut: u64,
    /// Set if all its windows had counts. Nodes before 0.2.0 send none.
    is_exact: bool,
    /// Set if its load was paused for lack of a lease in its newest window.
    lacks_lease: bool,
}

impl AttemptTotals {
    /// A copy with at least `finished` completed iterations. Gates before 0.2.0 keep only this
    /// count, so a job that was taken over from one has more iterations than its windows show.
    #[must_use]
    pub fn with_finished(&self, finished: u64) -> Self {
        let is_exact = self.is_exact && finished <= self.finished;
        Self { finished: finished.max(self.finished), is_exact, ..self.clone() }
    }

    /// Set if the attempt has left shared iterations to others.
    #[must_use]
    pub fn leftover(&self) -> Option<&Leftover> {
        self.counts.leftover.as_deref()
    }

    /// Adds the next window, which lasted `micros`.
    pub fn add(&mut self, window: &WindowFigures, is_first: bool, micros: u64) {
        let figures = &window.figures;
        self.finished += figures.iterations;
        self.cut += figures.iterations_cut;
        self.is_exact = window.load.is_some() && (is_first || self.is_exact);
        match &window.load {
            Some(counts) => {
                self.counts.join(counts, false);
                let is_empty = counts.due == 0 && window.is_last;
                self.lacks_lease =
                    !counts.without_lease.is_zero() || (self.lacks_lease && is_empty);
            }
            None => {
                let busy = figures.dropped.saturating_sub(figures.dropped_late);
                self.counts.miss(LoadCause::NoFreeVu, busy);
                self.counts.miss(LoadCause::GeneratorLate, figures.dropped_late);
                self.counts.vu_time += u64::from(window.vus).saturating_mul(micros);
            }
        }
    }
}

/// An attempt that was closed before its shard was done, as the leader saw it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Interruption {
    /// The reason for closing it.
    pub cause: LoadCause,
    /// The attempt, and the positions in the shard's planned load at which the attempt began and
    /// the interruption ended. Leaders before 0.2.0 do not report it.
    pub stretch: Option<(AttemptKey, u64, u64)>,
    /// The leader's estimate of the missing load.
    pub estimate: u64,
    /// The factor by which the user had scaled the planned load.
    pub scale: f64,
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
pub struct Evidence<'a> {
    /// The unit of the load.
    pub counting: LoadMeasure,
    /// The datacenter's share of the plan.
    pub planned: u64,
    /// Each attempt that has reported.
    pub attempts: BTreeMap<AttemptKey, &'a AttemptTotals>,
    /// Each attempt that was closed early.
    pub interruptions: Vec<Interruption>,
    /// The cause of any load that neither an attempt nor an interruption accounts for.
    pub rest: LoadCause,
}

impl Account {
    /// The account of one datacenter, with the true cause and missing load of each interruption.
    #[must_use]
    pub fn of(evidence: &Evidence<'_>) -> (Self, Vec<(LoadCause, u64)>) {
        let mut account = Self { planned: evidence.planned, ..Self::default() };
        evidence.attempts.values().for_each(|reported| account.count(reported, evidence.counting));
        let is_exact = evidence.attempts.values().all(|reported| reported.is_exact)
            && evidence.interruptions.iter().all(|gap| gap.stretch.is_some());
        let gaps = (evidence.interruptions.iter())
            .map(|gap| account.interrupt(evidence, gap, is_exact))
            .collect();
        account.attribute_to_losses(evidence);
        let rest = account.planned.saturating_sub(account.accounted());
        match (evidence.rest, evidence.counting) {
            // Without exact counts, assume that VUs ran except during gaps.
            (LoadCause::Unexplained, LoadMeasure::VuTime) if !is_exact => account.done += rest,
            (LoadCause::Unexplained, _) if !is_exact => {
                add_to(&mut account.missing, LoadCause::EarlierRelease, rest);
            }
            (cause, _) => add_to(&mut account.missing, cause, rest),
        }
        let excess = account.accounted().saturating_sub(account.planned);
        let repeated = account.remove_double_count(excess);
        account.repeated += if is_exact { repeated } else { 0 };
        // Only an estimate can exceed the plan by more than what was done.
        account.planned += excess - repeated;
        (account, gaps)
    }

    /// The load that attempts and interruptions account for, whatever was planned.
    #[must_use]
    pub fn explained(evidence: &Evidence<'_>) -> u64 {
        let mut account = Self::default();
        evidence.attempts.values().for_each(|reported| account.count(reported, evidence.counting));
        for gap in &evidence.interruptions {
            account.interrupt(evidence, gap, true);
        }
        account.accounted()
    }

    /// Gives up to `amount` of the load that is missing for one cause another. Returns how much.
    pub fn reassign(&mut self, from: LoadCause, to: LoadCause, amount: u64) -> u64 {
        let amount = self.remove_missing(from, amount);
        add_to(&mut self.missing, to, amount);
        amount
    }

    /// Takes up to `amount` of the load that is missing for a cause out of the plan. Returns how
    /// much.
    pub fn unplan(&mut self, from: LoadCause, amount: u64) -> u64 {
        let amount = self.remove_missing(from, amount);
        self.planned -= amount;
        amount
    }

    fn remove_missing(&mut self, from: LoadCause, amount: u64) -> u64 {
        let Some((_, known)) = self.missing.iter_mut().find(|(cause, _)| *cause == from) else {
            return 0;
        };
        let amount = amount.min(*known);
        *known -= amount;
        self.missing.retain(|(_, amount)| *amount > 0);
        amount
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
        other.missing.iter().for_each(|&(cause, n)| add_to(&mut self.missing, cause, n));
        other.limited.iter().for_each(|&(limit, n)| add_to(&mut self.limited, limit, n));
    }

    fn accounted(&self) -> u64 {
        self.done + self.cut + total(&self.missing)
    }

    fn count(&mut self, reported: &AttemptTotals, counting: LoadMeasure) {
        let AttemptTotals { counts, finished, cut, .. } = reported;
        let limited = total(&counts.limited).min(*finished);
        let (mut done, cut_short) = match counting {
            LoadMeasure::VuTime => (counts.vu_time, 0),
            LoadMeasure::Iterations | LoadMeasure::Once => (finished - limited, cut + limited),
        };
        let mut missing = counts.missing.clone();
        for (_, amount) in missing.iter_mut().filter(|(cause, _)| cause.is_taken_from_done()) {
            *amount = done.min(*amount);
            done -= *amount;
        }
        self.planned = self.planned.saturating_add_signed(counts.surplus);
        self.add(&Self {
            done,
            cut: cut_short,
            missing,
            iterations: finished + cut,
            limited: counts.limited.clone(),
            ..Self::default()
        });
    }

    /// Attributes iterations that missed `max_duration` to an earlier loss in their shard.
    fn attribute_to_losses(&mut self, evidence: &Evidence<'_>) {
        for (&(shard, number), reported) in &evidence.attempts {
            let precedes = |gap: &&Interruption| {
                // A handover stops no VU.
                !matches!(gap.cause, LoadCause::Moved | LoadCause::WorkerDrained)
                    && gap.stretch.is_some_and(|(key, ..)| key.0 == shard && key.1 < number)
            };
            let Some(loss) = evidence.interruptions.iter().find(precedes) else { continue };
            let amount = reported.counts.missing_for(LoadCause::MaxDuration);
            let late =
                self.missing.iter_mut().filter(|(cause, _)| *cause == LoadCause::MaxDuration);
            late.for_each(|(_, all)| *all -= amount);
            self.missing.retain(|(_, amount)| *amount > 0);
            add_to(&mut self.missing, loss.cause, amount);
        }
    }

    /// Removes double-counted load from `cut`, then from `done`. Returns the amount removed.
    fn remove_double_count(&mut self, amount: u64) -> u64 {
        let cut = amount.min(self.cut);
        let done = (amount - cut).min(self.done);
        (self.cut, self.done) = (self.cut - cut, self.done - done);
        cut + done
    }

    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a share of an amount"
    )]
    fn interrupt(
        &mut self,
        evidence: &Evidence<'_>,
        gap: &Interruption,
        is_exact: bool,
    ) -> (LoadCause, u64) {
        let Some((key, begins_at, until)) = gap.stretch.filter(|_| is_exact) else {
            add_to(&mut self.missing, gap.cause, gap.estimate);
            return (gap.cause, gap.estimate);
        };
        let reported = evidence.attempts.get(&key);
        let (reached, open) = reported.map_or((begins_at, 0), |reported| {
            let mut own = Self { planned: reported.counts.due, ..Self::default() };
            own.count(reported, evidence.counting);
            let reached = reported.counts.begins_at + reported.counts.due;
            (reached, own.planned.saturating_sub(own.accounted()))
        });
        let next = evidence.next_after(key);
        let resumes_at = match next.map(|next| evidence.attempts.get(&next)) {
            Some(Some(next)) => next.counts.begins_at,
            Some(None) => until,
            None => until.max(reached),
        };
        let skipped = resumes_at.saturating_sub(reached);
        let overlap = reached.saturating_sub(resumes_at);
        // An attempt gives up the end of its range when it gets no more rows. If the leader does
        // not know that, the next attempt reports the same load again.
        let given_up = reported.map_or(0, |it| it.counts.missing_for(LoadCause::RowsUsedUp));
        let overlap = overlap - self.remove_missing(LoadCause::RowsUsedUp, given_up.min(overlap));
        self.remove_double_count(overlap.saturating_sub(open));
        // The iteration may have started without being reported.
        let runs_again = evidence.counting == LoadMeasure::Once
            && next.is_some()
            && resumes_at == 0
            && gap.cause != LoadCause::NotPlaced;
        // VUs that paused slightly late for a move have not repeated any load.
        let is_moved_time =
            gap.cause == LoadCause::Moved && evidence.counting == LoadMeasure::VuTime;
        self.repeated += if is_moved_time { 0 } else { overlap.max(u64::from(runs_again)) };
        let scaled = (skipped as f64 * gap.scale).round() as u64;
        // Load that was scaled beyond the plan counts as planned.
        self.planned += scaled.saturating_sub(skipped);
        let missing = scaled + open.saturating_sub(overlap);
        // A worker that cannot reach a leader for long returns its load as if it were drained.
        let cause = match gap.cause {
            LoadCause::WorkerDrained if reported.is_some_and(|it| it.lacks_lease) => {
                LoadCause::NoLeader
            }
            cause => cause,
        };
        add_to(&mut self.missing, LoadCause::ScaledDown, skipped.saturating_sub(scaled));
        add_to(&mut self.missing, cause, missing);
        (cause, missing)
    }
}

impl Evidence<'_> {
    /// The next attempt of the same shard that has started.
    fn next_after(&self, (shard, number): AttemptKey) -> Option<AttemptKey> {
        let later = (shard, number + 1)..=(shard, u32::MAX);
        let reported = self.attempts.range(later.clone()).next().map(|(key, _)| *key);
        let interrupted = self.interruptions.iter().filter_map(|gap| Some(gap.stretch?.0));
        interrupted.filter(|key| later.contains(key)).chain(reported).min()
    }
}

fn total<K>(amounts: &[(K, u64)]) -> u64 {
    amounts.iter().map(|(_, amount)| amount).sum()
}

#[cfg(test)]
mod tests {
    use super::LoadCause::{
        Cancelled, EarlierRelease, NoFreeVu, NoLeader, ScaledDown, Unexplained, WorkerDrained,
        WorkerLost,
    };
    use super::*;

    fn attempt(begins_at: u64, due: u64, finished: u64) -> AttemptTotals {
        let counts = LoadCounts { begins_at, due, ..LoadCounts::default() };
        AttemptTotals { counts, finished, is_exact: true, ..AttemptTotals::default() }
    }

    fn gap(cause: LoadCause, number: u32, begins_at: u64, until: u64) -> Interruption {
        Interruption {
            cause,
            stretch: Some(((0, number), begins_at, until)),
            estimate: 7,
            scale: 1.0,
        }
    }

    fn account(
        (counting, planned): (LoadMeasure, u64),
        attempts: &[(u32, &AttemptTotals)],
        gaps: &[Interruption],
        rest: LoadCause,
    ) -> Account {
        let attempts = attempts.iter().map(|&(number, it)| ((0, number), it)).collect();
        let evidence = Evidence { counting, planned, attempts, interruptions: gaps.to_vec(), rest };
        let (account, _) = Account::of(&evidence);
        assert_eq!(account.accounted(), account.planned, "{account:?}");
        account
    }

    const HUNDRED: (LoadMeasure, u64) = (LoadMeasure::Iterations, 100);

    #[test]
    fn iterations_that_miss_max_duration_after_a_loss_are_attributed_to_it() {
        use LoadCause::MaxDuration;
        let mut second = attempt(22, 78, 60);
        second.counts.miss(MaxDuration, 18);
        let attempts = [(1, &attempt(0, 20, 20)), (2, &second)];

        let [lost, drained] = [WorkerLost, WorkerDrained]
            .map(|cause| account(HUNDRED, &attempts, &[gap(cause, 1, 0, 22)], Unexplained).missing);

        assert_eq!(lost, [(WorkerLost, 20)]);
        assert_eq!(drained, [(MaxDuration, 18), (WorkerDrained, 2)]);
    }

    #[test]
    fn an_iteration_with_a_request_that_could_not_be_sent_is_not_done() {
        let mut denied = attempt(0, 100, 100);
        denied.counts.miss(LoadCause::TargetDenied, 30);

        let found = account(HUNDRED, &[(1, &denied)], &[], Unexplained);

        assert_eq!((found.done, found.repeated), (70, 0));
    }

    #[test]
    fn unreported_load_is_unexplained() {
        let found = account(HUNDRED, &[(1, &attempt(0, 60, 60))], &[], Unexplained);

        assert_eq!(found.missing, [(Unexplained, 40)]);
    }

    #[test]
    fn what_a_gate_of_an_earlier_release_counted_is_done() {
        let taken_over = attempt(50, 10, 10).with_finished(60);

        let found = account(HUNDRED, &[(1, &taken_over)], &[], Cancelled);

        assert_eq!((found.done, found.missing), (60, vec![(Cancelled, 40)]));
    }

    #[test]
    fn a_gap_explains_only_its_own_range() {
        // Two iterations were running when attempt 1 was lost; attempt 2 is five short.
        let attempts = [(1, &attempt(0, 20, 18)), (2, &attempt(50, 50, 45))];

        let found = account(HUNDRED, &attempts, &[gap(WorkerLost, 1, 0, 49)], Unexplained);

        assert_eq!(found.missing, [(WorkerLost, 32), (Unexplained, 5)]);
    }

    #[test]
    fn each_interruption_has_its_cause_also_if_an_attempt_never_reported() {
        let gaps = [gap(WorkerDrained, 1, 0, 30), gap(WorkerLost, 3, 30, 70)];

        let found = account(HUNDRED, &[(1, &attempt(0, 20, 20))], &gaps, Cancelled);

        assert_eq!(found.missing, [(WorkerLost, 40), (WorkerDrained, 10), (Cancelled, 30)]);
    }

    #[test]
    fn load_that_two_attempts_sent_is_repeated() {
        let attempts = [(1, &attempt(0, 53, 53)), (2, &attempt(50, 50, 50))];

        let found = account(HUNDRED, &attempts, &[gap(WorkerDrained, 1, 0, 50)], Unexplained);

        assert_eq!((found.done, found.repeated), (100, 3));
    }

    #[test]
    fn load_that_two_attempts_left_unsent_is_missing_once() {
        use LoadCause::RowsUsedUp;
        for done in [0, 10] {
            let (mut first, mut second) = (attempt(0, 100, done), attempt(done, 100 - done, 0));
            first.counts.miss(RowsUsedUp, 100 - done);
            second.counts.miss(RowsUsedUp, 100 - done);
            let lost = [gap(WorkerLost, 1, 0, done)];

            let found = account(HUNDRED, &[(1, &first), (2, &second)], &lost, Unexplained);

            assert_eq!((found.planned, found.done, found.repeated), (100, done, 0));
        }
    }

    #[test]
    fn a_setup_that_runs_again_is_repeated_even_if_its_first_run_was_never_reported() {
        let (lost, again) = ([gap(WorkerLost, 1, 0, 0)], attempt(0, 1, 1));

        for first in [vec![], vec![(1, &attempt(0, 1, 0))]] {
            let attempts = [first, vec![(2, &again)]].concat();
            let found = account((LoadMeasure::Once, 1), &attempts, &lost, Unexplained);

            assert_eq!((found.done, found.repeated, &found.missing), (1, 1, &Vec::new()));
        }
    }

    #[test]
    fn a_gap_in_a_scaled_load_misses_only_the_scaled_share() {
        let lost = Interruption { scale: 0.25, ..gap(WorkerLost, 1, 0, 100) };

        let found = account(HUNDRED, &[(1, &attempt(0, 20, 20))], &[lost], Unexplained);

        assert_eq!(found.missing, [(WorkerLost, 20), (ScaledDown, 60)]);
    }

    #[test]
    fn a_gap_in_a_raised_load_misses_the_raised_amount() {
        let lost = Interruption { scale: 1.5, ..gap(WorkerLost, 1, 0, 100) };

        let found = account(HUNDRED, &[(1, &attempt(0, 20, 20))], &[lost], Unexplained);

        assert_eq!((found.planned, found.missing), (140, vec![(WorkerLost, 120)]));
    }

    #[test]
    fn a_single_iteration_that_was_refused_has_not_run_twice() {
        let repeated = |cause| {
            let (second, first) = (attempt(0, 1, 1), gap(cause, 1, 0, 0));
            account((LoadMeasure::Once, 1), &[(2, &second)], &[first], Unexplained).repeated
        };

        assert_eq!([WorkerLost, LoadCause::NotPlaced].map(repeated), [1, 0]);
    }

    #[test]
    fn a_worker_that_gave_up_without_a_lease_was_not_drained() {
        let first = AttemptTotals { lacks_lease: true, ..attempt(0, 20, 20) };

        let found = account(HUNDRED, &[(1, &first)], &[gap(WorkerDrained, 1, 0, 100)], Unexplained);

        assert_eq!(found.missing, [(NoLeader, 80)]);
    }

    #[test]
    fn windows_of_an_earlier_release_give_an_estimate() {
        let mut window = WindowFigures::default();
        (window.figures.iterations, window.figures.dropped) = (80, 10);
        let mut old = AttemptTotals::default();
        old.add(&window, true, 1_000);

        let found = account(HUNDRED, &[(1, &old)], &[gap(WorkerLost, 1, 0, 99)], Unexplained);

        assert_eq!(found.missing, [(NoFreeVu, 10), (WorkerLost, 7), (EarlierRelease, 3)]);
    }
}
