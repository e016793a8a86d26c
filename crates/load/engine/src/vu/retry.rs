//! Decides whether a failed call is repeated: by itself, or with the other steps of its group.

use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Retry, StepIndex};
use hyperscale_protocol::contract::{Effect, Ending, StateDependency};
use hyperscale_protocol::{KeptResponse, Trace};

use crate::vu::Vu;
use crate::vu::in_flight::InFlight;

/// A try that has failed.
#[derive(Clone, Copy)]
pub(crate) struct FailedTry<'a> {
    pub(crate) outcome: Outcome,
    pub(crate) has_failed_check: bool,
    pub(crate) trace: &'a Trace,
    pub(crate) response: &'a KeptResponse,
}

/// What follows a failed try.
#[derive(Clone, Copy)]
pub(crate) enum NextTry {
    /// Another try, after this delay.
    After(Duration),
    /// The test asks for another try, but that would be unsafe or useless.
    RuledOut(RetryObstacle),
    /// The retry policy does not cover the failure, or its tries are used up.
    NotRequested,
}

/// The reason why a call is not retried, although the test asks for it.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(crate) enum RetryObstacle {
    #[error("not retried: the transaction or the state that it needs is gone")]
    StateLost,
    #[error("not retried: the transaction began before its group")]
    OuterTransaction,
    #[error("not retried: the transaction may be committed")]
    MayBeCommitted,
    #[error(
        "not retried: the server asks to wait {}, and `retry_after` allows {}",
        show_duration(*.asked),
        show_duration(*.allowed)
    )]
    WaitTooLong { asked: Duration, allowed: Duration },
}

impl FailedTry<'_> {
    /// Decides whether the call is repeated by itself, after `tries` earlier retries.
    pub(crate) fn next_try_alone(self, retry: &Retry, tries: u32) -> NextTry {
        let needs_lost_state = self.trace.binding.get() != StateDependency::Free;
        self.next_try(retry, tries, needs_lost_state.then_some(RetryObstacle::StateLost))
    }

    fn next_try(self, retry: &Retry, tries: u32, obstacle: Option<RetryObstacle>) -> NextTry {
        if tries >= retry.times || !self.is_covered(retry) {
            return NextTry::NotRequested;
        }
        if let Some(obstacle) = obstacle {
            return NextTry::RuledOut(obstacle);
        }

        // A try before the time that the server has named would only be refused again.
        if let Some(allowed) = retry.retry_after
            && let Some(asked) = self.response.retry_delay()
        {
            if asked > allowed {
                return NextTry::RuledOut(RetryObstacle::WaitTooLong { asked, allowed });
            }
            if !asked.is_zero() {
                return NextTry::After(asked);
            }
        }

        NextTry::After(retry.backoff * 2u32.saturating_pow(tries))
    }

    /// Returns whether the policy names this failure. An empty list covers all failures.
    fn is_covered(self, retry: &Retry) -> bool {
        let status = self.trace.status.get().map(|status| status.to_string());
        retry.on.is_empty()
            || retry.on.iter().any(|on| {
                on == self.outcome.as_str()
                    || Some(on) == status.as_ref()
                    || self.trace.has_error_code(on)
                    || (self.has_failed_check && on == Outcome::CheckFailed.as_str())
            })
    }
}

/// The state of steps that are repeated together if one of their requests fails.
pub struct GroupRetry {
    retry: Retry,
    tries: u32,
    /// A repetition would run without the beginning of the transaction.
    is_in_transaction: bool,
    /// The delay, once a failed request has ended the current try.
    due: Option<Duration>,
    /// The requests that ended earlier tries. Each continues when its step runs again, and else
    /// counts as failed when it is dropped.
    failed: Vec<InFlight>,
    /// The number of the VU's `group_successes` before the group began; `None` for the outermost group.
    outer_successes: Option<usize>,
}

impl GroupRetry {
    /// Decides whether the group is repeated after one of its calls has failed.
    pub(crate) fn next_try_after(&mut self, failed: FailedTry<'_>) -> NextTry {
        let trace = failed.trace;
        let may_have_committed = trace.binding.get() == StateDependency::Commit
            && trace.effect.get() != Some(Effect::Refused);
        let obstacle = if self.is_in_transaction {
            Some(RetryObstacle::OuterTransaction)
        } else if may_have_committed {
            Some(RetryObstacle::MayBeCommitted)
        } else {
            None
        };

        let next = failed.next_try(&self.retry, self.tries, obstacle);
        self.due = match next {
            NextTry::After(delay) => Some(delay),
            NextTry::RuledOut(_) | NextTry::NotRequested => None,
        };
        next
    }

    pub(crate) const fn is_due(&self) -> bool {
        self.due.is_some()
    }

    /// Keeps a failed request open until its step runs again.
    pub(crate) fn hold(&mut self, call: InFlight) {
        self.failed.push(call);
    }

    /// Takes the open request of a step that has failed in an earlier try.
    pub(crate) fn resume(&mut self, step: StepIndex) -> Option<InFlight> {
        let at = self.failed.iter().position(|call| call.step == step)?;
        Some(self.failed.swap_remove(at))
    }
}

impl Vu {
    /// Whether a transaction of a retried group is open. Only that group can then be repeated.
    #[must_use]
    pub fn is_in_retried_transaction(&mut self) -> bool {
        self.group.is_some() && self.net.sessions.others.has_transaction()
    }

    /// Begins steps that are retried together. Returns the state of the group around them.
    pub fn enter_retried_group(&mut self, retry: &Retry) -> Option<Box<GroupRetry>> {
        let is_in_transaction = self.net.sessions.others.has_transaction();
        let mut successes = self.control.group_successes.borrow_mut();
        let outer_successes = successes.as_ref().map(|successes| successes.0.len());
        successes.get_or_insert_default();

        let group = GroupRetry {
            retry: retry.clone(),
            tries: 0,
            is_in_transaction,
            due: None,
            failed: Vec::new(),
            outer_successes,
        };
        self.group.replace(Box::new(group))
    }

    /// Ends a retried group, counts its requests that are still open, and returns to `outer`.
    pub fn leave_retried_group(&mut self, outer: Option<Box<GroupRetry>>) {
        if let Some(group) = std::mem::replace(&mut self.group, outer) {
            if group.outer_successes.is_none() {
                self.control.group_successes.take();
            }
            group.failed.into_iter().for_each(InFlight::give_up);
        }
    }

    /// Whether the last request has ended a try of its group.
    #[must_use]
    pub fn is_group_retry_due(&self) -> bool {
        self.group.as_ref().is_some_and(|group| group.is_due())
    }

    /// If another try of the group is due, rolls back the last one, waits, and returns true.
    pub async fn await_group_retry(&mut self) -> bool {
        let Some(group) = &mut self.group else { return false };
        let Some(delay) = group.due.take() else { return false };
        group.tries += 1;
        self.net.sessions.others.abandon_transactions(Ending::Retried);
        clock::sleep_until(clock::now() + delay).await;

        if let Some(successes) = &mut *self.control.group_successes.borrow_mut() {
            let first = group.outer_successes.unwrap_or(0).min(successes.0.len());
            for (step, due) in successes.0.drain(first..) {
                self.run.in_window_of(due, || self.run.recorder.borrow_mut().superseded(step));
            }
        }
        true
    }

    /// Remembers a successful request, in case its group starts over.
    #[inline]
    pub(crate) fn note_success_in_group(&self, call: &InFlight) {
        if let Some(successes) = &mut *self.control.group_successes.borrow_mut() {
            successes.0.push((call.step, call.from));
        }
    }
}
