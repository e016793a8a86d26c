//! The state of a session after a failure, a retry, or a reconnect.
//!
//! Every protocol with sessions follows these rules:
//!
//! - A session belongs to an address and an identity. Other credentials get another session, and a
//!   VU keeps a bounded number of them. A renewed OAuth token is the same identity.
//! - A closed session fails one call, once ([`Watch`](crate::Watch)). The next call opens a new
//!   session, unless that would lack state that the test has created.
//! - A call that is dropped, as by a timeout, cancels its work if the protocol can express that.
//! - Nothing that may have taken effect is resent silently ([`Trace::count_resend`]).
//!
//! Further rules apply to every protocol that declares its state through
//! [`Protocol::transaction`](crate::Protocol::transaction):
//!
//! - A call ends as done, refused, or with an unknown outcome ([`Effect`]).
//! - A new connection restores the state of the previous one, or the call fails. A transaction
//!   cannot be restored, so the remaining calls of a lost transaction are not sent.
//! - A call is not retried if it depends on lost state ([`StateDependency`]).
//! - An iteration never inherits an open transaction.
//! - An error that arrives after its call has ended counts for that call's step ([`LateResult`]).
//!
//! To enforce them, this module compares what the test expects ([`TransactionState`]) with what the
//! server has ([`Status`]). A transaction is *lost* if the test expects it and the server does not
//! have it, for example after a disconnect. It is *abandoned* if the test leaves it open and the
//! engine rolls it back.

mod late;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_plan::StepIndex;

pub use crate::contract::late::{LateResult, LateResults};
pub use crate::effect::{Effect, StateDependency};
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

/// How a statement or a command affects a transaction. Ordinary statements have no mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// Begins a transaction, and replaces any that is open.
    Begin,
    /// Begins a transaction or continues the open one, like `WATCH` and `MULTI` in Redis.
    Join,
    /// An SQL statement with autocommit off. It acts like `Join`, but need not begin a transaction
    /// if the server rejects it.
    Implicit,
    /// Commits the transaction.
    Commit,
    /// Discards the transaction.
    Rollback,
}

/// The marks of all statements of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Marks {
    /// The mark of the first statement, if that statement has one.
    pub first: Option<Mark>,
    /// The last mark, even if unmarked statements follow it.
    pub last: Option<Mark>,
    /// Whether any statement is marked `Begin` or `Join`.
    opens: bool,
    /// Whether any statement is marked `Commit`.
    commits: bool,
}

impl FromIterator<Option<Mark>> for Marks {
    fn from_iter<T: IntoIterator<Item = Option<Mark>>>(statements: T) -> Self {
        let mut marks = Self::default();
        for (index, mark) in statements.into_iter().enumerate() {
            if index == 0 {
                marks.first = mark;
            }
            marks.last = mark.or(marks.last);
            marks.opens |= matches!(mark, Some(Mark::Begin | Mark::Join));
            marks.commits |= mark == Some(Mark::Commit);
        }
        marks
    }
}

/// Server-side transaction state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// There is no transaction, or no connection.
    None,
    /// A transaction is open, but a rollback would undo nothing.
    Empty,
    /// A transaction is open.
    Open,
    /// A transaction is open, but can only be rolled back.
    Failed,
}

/// A VU's state at a server that has transactions.
pub trait Transactional {
    /// Returns the client-side state, which the protocol stores and this module updates.
    fn guard(&mut self) -> &mut TransactionState;

    /// Forgets connections that the server has closed since the last call.
    fn drop_closed(&mut self);

    /// Returns the status after the last call. A cancelled call must drop its connection, so that
    /// the status is then `None`.
    fn status(&self) -> Status;

    /// Ends the transaction without waiting, so that the status is `None`.
    fn roll_back(&mut self);

    /// The VU's setup has ended, so all iterations may need what the session holds now.
    fn end_setup(&mut self) {}
}

/// A point at which the engine ends a transaction that the test has left open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The steps ended with the transaction open. The next iteration or the `finally` steps may try
    /// to commit it.
    Unfinished,
    /// The iteration has failed.
    Failed,
    /// The group of steps that contains the transaction is about to be retried.
    Retried,
}

/// How the server responded to a call.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum CallEnd {
    Accepted,
    Rejected,
    NoResponse,
}

/// Client-side transaction state.
#[derive(Debug, Default)]
pub struct TransactionState {
    /// Whether the test has begun a transaction, and not ended it.
    pub(crate) is_expected: bool,
    /// The value of `is_expected` before the latest call. All its attempts start from this value.
    was_expected: bool,
    /// Whether the last transaction was rolled back although its iteration had not failed. The
    /// test may still try to commit it, and that commit must not appear to succeed.
    is_orphaned: bool,
    /// The step that began the last transaction, and the queue for that step's late samples.
    begun_by: Option<(StepIndex, LateResults)>,
}

impl TransactionState {
    /// Whether no later call can refer to an earlier transaction, so that this state may be dropped.
    #[must_use]
    pub const fn is_settled(&self) -> bool {
        !self.is_expected && !self.is_orphaned
    }

    /// Updates the test's expectation as if all statements of a call succeeded.
    fn apply_marks(&mut self, marks: Marks) {
        // After an explicit transaction statement, later commits do not refer to the orphan.
        self.is_orphaned &= matches!(marks.last, None | Some(Mark::Implicit));
        self.is_expected = match marks.last {
            Some(Mark::Begin | Mark::Join | Mark::Implicit) => true,
            Some(Mark::Commit | Mark::Rollback) => false,
            None => self.was_expected,
        };
    }

    /// Remembers the step to report if the new transaction is abandoned.
    fn record_begin(&mut self, step: StepIndex, late: &LateResults) {
        let previous = self.begun_by.replace((step, late.clone()));
        if previous.is_none() {
            // Thresholds need a sample, even if no transaction is ever abandoned.
            self.count_abandoned(0.0);
        }
    }

    fn count_abandoned(&self, count: f64) {
        if let Some((step, late)) = &self.begun_by {
            static METRIC: MetricSpec = TRANSACTIONS_ABANDONED;
            let values = vec![(&METRIC, count)];
            late.push(LateResult { step: *step, failure: None, values });
        }
    }
}

/// Decides whether an attempt may be sent, and rejects it if its transaction no longer exists.
///
/// A cancelled attempt never reaches [`after_call`], so this function leaves the client state and
/// the trace as they must be if the connection is lost.
pub(crate) fn before_call(
    state: &mut dyn Transactional,
    marks: Marks,
    trace: &Trace,
) -> Result<(), Failure> {
    state.drop_closed();
    let status = state.status();
    let is_open = status != Status::None;
    // `guard` returns the client's record of the transaction that the test expects.
    let client = state.guard();
    // `is_retry` is set only when this call alone is repeated, not when its group starts over.
    if !trace.is_retry.get() {
        client.was_expected = client.is_expected;
    }

    // A call that starts with `BEGIN` or `ROLLBACK` does not need the previous transaction.
    let continues_transaction =
        client.was_expected && !matches!(marks.first, Some(Mark::Begin | Mark::Rollback));
    // An orphan is an unfinished transaction that the engine rolled back: after an earlier
    // iteration, after the VU's setup, or before the `finally` steps.
    let commits_orphan = client.is_orphaned && marks.commits && !marks.opens;
    client.apply_marks(marks);

    // A call is tentative if all of it runs in a transaction that stays open, so that it has no
    // effect without a later commit.
    let starts_in_transaction = continues_transaction || marks.first.is_some();
    // If its retry is refused, the engine then does not report that this attempt may have taken
    // effect. The flag does not decide whether the call is retried.
    trace.is_tentative.set(client.is_expected && !marks.commits && starts_in_transaction);
    // `binding` names what a failure of this attempt would lose: nothing (`Free`), the transaction
    // that it continues (`State`), or the one that it commits (`Commit`).
    trace.binding.set(if !continues_transaction && !commits_orphan {
        StateDependency::Free
    } else if marks.commits {
        StateDependency::Commit
    } else {
        StateDependency::State
    });

    // On a second `BEGIN`, MySQL would commit the open transaction, and PostgreSQL would continue
    // it. A rollback gives the same result on every server.
    let begins_new =
        !continues_transaction && matches!(marks.first, Some(Mark::Begin | Mark::Join));
    if is_open && (begins_new || commits_orphan) {
        // A retry finds the transaction of its own previous attempt, which was not abandoned.
        if status == Status::Open && !trace.is_retry.get() {
            client.count_abandoned(1.0);
        }
        state.roll_back();
    }

    if commits_orphan {
        return Err(Failure::new(
            Outcome::Rejected,
            "not sent: its transaction was rolled back at the end of an earlier iteration",
        ));
    }
    if continues_transaction && !is_open {
        return Err(Failure::new(
            Outcome::Rejected,
            "not sent: its transaction was lost in an earlier step",
        ));
    }
    Ok(())
}

/// Corrects the assumptions of [`before_call`] with the server's actual state after an attempt.
/// `late` takes the sample for this step if a transaction that it begins is abandoned later.
pub(crate) fn after_call(
    state: &mut dyn Transactional,
    marks: Marks,
    end: CallEnd,
    trace: &Trace,
    late: &LateResults,
) {
    let is_open = state.status() != Status::None;
    let client = state.guard();
    if is_open && (!client.was_expected || marks.first == Some(Mark::Begin)) {
        client.record_begin(trace.step(), late);
    }

    // After an error, the expectation normally stays, so that the next call detects a lost
    // transaction. But a rejected statement that would have begun one implicitly has lost nothing.
    let follows_server = match end {
        CallEnd::Accepted => true,
        CallEnd::Rejected => marks.last == Some(Mark::Implicit) && !client.was_expected,
        CallEnd::NoResponse => false,
    };
    if follows_server {
        client.is_expected = is_open;
    } else if is_open && !client.is_expected {
        // The call, or a stored procedure in it, failed before its own `COMMIT`. Later steps must
        // not join that transaction.
        state.roll_back();
    }

    // If the transaction is still usable, the call can be retried within it, unless the retry
    // could apply a part of the call twice.
    if !marks.commits && matches!(state.status(), Status::Open | Status::Empty) {
        // The protocol has set `effect` during the call. `Free` allows a retry of the call alone,
        // and `State` prevents it, although its group can still start over.
        let is_partial = trace.effect.get() == Some(Effect::Unknown);
        trace.binding.set(if is_partial { StateDependency::State } else { StateDependency::Free });
    }
}

/// Rolls back any transaction that the test has left open.
pub(crate) fn abandon(state: &mut dyn Transactional, ending: Ending) {
    let status = state.status();
    if status != Status::None {
        state.roll_back();
    }

    let client = state.guard();
    if status == Status::Open && ending != Ending::Retried {
        client.count_abandoned(1.0);
    }

    // An empty transaction has lost no changes, so a later commit may succeed.
    let is_unfinished = std::mem::take(&mut client.is_expected) && status != Status::Empty;
    match ending {
        Ending::Unfinished => client.is_orphaned |= is_unfinished,
        Ending::Failed => client.is_orphaned = false,
        Ending::Retried => {}
    }
}

#[cfg(test)]
mod tests;
