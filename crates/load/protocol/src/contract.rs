//! What a session is after a failure, a retry, or a reconnect. The rules hold for every protocol
//! that declares its state through [`Protocol::transaction`](crate::Protocol::transaction):
//!
//! - A call ends as done, refused, or of unknown outcome ([`Effect`]).
//! - A new connection restores the state of the last one, or the call fails. A transaction cannot
//!   be restored, so the rest of a lost one is not sent.
//! - No retry crosses lost state ([`Binding`]).
//! - An iteration never inherits an open transaction.
//! - An error that arrives after its call has ended counts for that call's step ([`Late`]).

mod late;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_plan::StepIndex;

pub use crate::contract::late::{Late, LateResults};
pub use crate::effect::{Binding, Effect};
use crate::spec::MetricSpec;
use crate::trace::Trace;

/// The metric of protocols that set [`Protocol::UNKNOWN`](crate::Protocol::UNKNOWN).
pub const CALLS_UNKNOWN: MetricSpec = MetricSpec::counter(
    "calls_unknown",
    "The number of attempts that failed or were interrupted, but [may have taken \
     effect](../databases.md#writes-with-an-unknown-outcome)",
);

/// The metric of protocols with transactions.
pub const TRANSACTIONS_ABANDONED: MetricSpec = MetricSpec::counter(
    "transactions_abandoned",
    "The number of transactions that were rolled back because the test [left them \
     open](../databases.md#unfinished-transactions)",
);

/// The meaning of a statement or a command for a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// Begins one, in place of any that is open.
    Begin,
    /// Begins one, or continues the open one.
    Join,
    /// Like `Join`, but begins none if the server refuses it.
    Implicit,
    /// Commits it.
    Commit,
    /// Discards it.
    Rollback,
}

/// The marks of all statements of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Marks {
    /// That of the first statement, if it has one.
    pub first: Option<Mark>,
    /// The last one.
    pub last: Option<Mark>,
    opens: bool,
    commits: bool,
}

impl FromIterator<Option<Mark>> for Marks {
    fn from_iter<T: IntoIterator<Item = Option<Mark>>>(all: T) -> Self {
        all.into_iter().enumerate().fold(Self::default(), |marks, (at, mark)| Self {
            first: if at == 0 { mark } else { marks.first },
            last: mark.or(marks.last),
            opens: marks.opens || matches!(mark, Some(Mark::Begin | Mark::Join)),
            commits: marks.commits || mark == Some(Mark::Commit),
        })
    }
}

/// A transaction as the server has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// There is none, or no connection.
    None,
    /// It is open, but a rollback would undo nothing.
    Empty,
    /// It is open.
    Open,
    /// It is open, but can only be rolled back.
    Failed,
}

/// A VU's state at a server that has transactions.
pub trait Transactional {
    /// The place for the engine's own state.
    fn guard(&mut self) -> &mut Guard;

    /// Forgets connections that the server has closed since the last call.
    fn drop_closed(&mut self);

    /// The transaction after the last call. A call that is dropped must take its connection along.
    fn status(&self) -> Status;

    /// Ends the transaction without waiting, so that the status is `None`.
    fn roll_back(&mut self);

    /// The VU's setup has ended, so all iterations may need what the session holds now.
    fn end_setup(&mut self) {}
}

/// A point at which the engine ends a transaction that the test has left open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// Later steps may mean to commit it: those of the next iteration, or of `finally`.
    Unfinished,
    /// Its iteration has failed.
    Failed,
    /// Its group starts over.
    Retried,
}

/// A transaction as the test has it.
#[derive(Debug, Default)]
pub struct Guard {
    /// The test has begun one, and not ended it. If the server has none, it is lost.
    pub(crate) is_expected: bool,
    /// The same before the last call.
    was_expected: bool,
    /// The last one was rolled back although its iteration had not failed, so the test may mean to
    /// commit it later.
    is_orphaned: bool,
    /// The step that has begun the last one.
    begun_by: Option<(StepIndex, LateResults)>,
}

impl Guard {
    fn count_abandoned(&self, count: f64) {
        if let Some((step, late)) = &self.begun_by {
            static METRIC: MetricSpec = TRANSACTIONS_ABANDONED;
            let values = vec![(&METRIC, count)];
            late.push(Late { step: *step, failure: None, values });
        }
    }
}

/// Refuses a call whose transaction is lost. Leaves the state that holds if the call is dropped.
pub(crate) fn admit(
    state: &mut dyn Transactional,
    marks: Marks,
    trace: &Trace,
) -> Result<(), Failure> {
    state.drop_closed();
    let (status, guard) = (state.status(), state.guard());
    let is_open = status != Status::None;
    if !trace.is_retry.get() {
        guard.was_expected = guard.is_expected;
    }
    let is_inside =
        guard.was_expected && !matches!(marks.first, Some(Mark::Begin | Mark::Rollback));
    let is_orphan = guard.is_orphaned && marks.commits && !marks.opens;
    guard.is_orphaned &= matches!(marks.last, None | Some(Mark::Implicit));
    guard.is_expected =
        marks.last.map_or(guard.was_expected, |it| !matches!(it, Mark::Commit | Mark::Rollback));
    trace
        .is_tentative
        .set(guard.is_expected && !marks.commits && (is_inside || marks.first.is_some()));
    trace.binding.set(match (is_inside || is_orphan, marks.commits) {
        (false, _) => Binding::Free,
        (true, false) => Binding::State,
        (true, true) => Binding::Commit,
    });
    // MySQL would commit the open one, and PostgreSQL would continue it.
    let replaces = !is_inside && matches!(marks.first, Some(Mark::Begin | Mark::Join));
    if is_open && (replaces || is_orphan) {
        if status == Status::Open && !trace.is_retry.get() {
            guard.count_abandoned(1.0);
        }
        state.roll_back();
    }
    if is_orphan {
        return Err(Failure::new(
            Outcome::Rejected,
            "not sent: its transaction was rolled back at the end of an earlier iteration",
        ));
    }
    if is_inside && !is_open {
        return Err(Failure::new(
            Outcome::Rejected,
            "not sent: its transaction was lost in an earlier step",
        ));
    }
    Ok(())
}

/// Takes note of the end of a call. `is_accepted` is `None` if the server has not answered.
pub(crate) fn settle(
    state: &mut dyn Transactional,
    marks: Marks,
    is_accepted: Option<bool>,
    (trace, late): (&Trace, &LateResults),
) {
    let (is_open, guard) = (state.status() != Status::None, state.guard());
    let has_begun_none =
        is_accepted.is_some() && marks.last == Some(Mark::Implicit) && !guard.was_expected;
    if is_open && (!guard.was_expected || marks.first == Some(Mark::Begin))
        // Thresholds need a sample, even if none is ever abandoned.
        && guard.begun_by.replace((trace.step(), late.clone())).is_none()
    {
        guard.count_abandoned(0.0);
    }
    if is_accepted == Some(true) || has_begun_none {
        guard.is_expected = is_open;
    } else if is_open && !guard.is_expected {
        // It, or its procedure, has failed before its own `COMMIT`. Later steps must not join that.
        state.roll_back();
    }
    if !marks.commits && matches!(state.status(), Status::Open | Status::Empty) {
        // The transaction would have a part of it twice.
        let is_partial = trace.effect.get() == Some(Effect::Unknown);
        trace.binding.set(if is_partial { Binding::State } else { Binding::Free });
    }
}

/// Ends the transaction at a point where the test has not.
pub(crate) fn abandon(state: &mut dyn Transactional, ending: Ending) {
    let status = state.status();
    if status != Status::None {
        state.roll_back();
    }
    let guard = state.guard();
    if status == Status::Open && ending != Ending::Retried {
        guard.count_abandoned(1.0);
    }
    let is_unfinished = std::mem::take(&mut guard.is_expected) && status != Status::Empty;
    match ending {
        Ending::Unfinished => guard.is_orphaned |= is_unfinished,
        Ending::Failed => guard.is_orphaned = false,
        Ending::Retried => {}
    }
}

#[cfg(test)]
mod tests;
