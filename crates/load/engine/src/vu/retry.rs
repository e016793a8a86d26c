//! Decides whether a failed call is repeated: by itself, or with the other steps of its group.

use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_net::clock;
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Retry, StepIndex};
use hyperscale_protocol::contract::{Binding, Effect, Ending};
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

/// The delay before the next try, or the reason why there is none. `None` if none was asked for.
pub(crate) type NextTry = Option<Result<Duration, String>>;

impl FailedTry<'_> {
    /// The next try of the call alone.
    pub(crate) fn alone(self, retry: &Retry, tries: u32) -> NextTry {
        let why = "not retried: the transaction or the state that it needs is gone";
        self.next(retry, tries, (self.trace.binding.get() != Binding::Free).then_some(why))
    }

    fn next(self, retry: &Retry, tries: u32, obstacle: Option<&str>) -> NextTry {
        (tries < retry.times && self.is_covered(retry)).then(|| match obstacle {
            Some(why) => Err(why.to_owned()),
            None => self.delay(retry, tries),
        })
    }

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

    /// A try before the time that the server has named would only be refused again.
    fn delay(self, retry: &Retry, tries: u32) -> Result<Duration, String> {
        match retry.retry_after.and_then(|max| Some((self.response.retry_delay()?, max))) {
            Some((asked, max)) if asked > max => Err(format!(
                "not retried: the server asks to wait {}, and `retry_after` allows {}",
                show_duration(asked),
                show_duration(max)
            )),
            Some((asked, _)) if !asked.is_zero() => Ok(asked),
            Some(_) | None => Ok(retry.backoff * 2u32.saturating_pow(tries)),
        }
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
}

impl GroupRetry {
    /// The next try of the group.
    pub(crate) fn after(&mut self, failed: FailedTry<'_>) -> NextTry {
        let trace = failed.trace;
        let may_have_committed =
            trace.binding.get() == Binding::Commit && trace.effect.get() != Some(Effect::Refused);
        let obstacle = match (self.is_in_transaction, may_have_committed) {
            (true, _) => Some("not retried: the transaction began before its group"),
            (false, true) => Some("not retried: the transaction may be committed"),
            (false, false) => None,
        };
        let next = failed.next(&self.retry, self.tries, obstacle);
        self.due = next.clone().and_then(Result::ok);
        next
    }

    pub(crate) const fn is_due(&self) -> bool {
        self.due.is_some()
    }

    pub(crate) fn hold(&mut self, call: InFlight) {
        self.failed.push(call);
    }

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
        let (retry, failed) = (retry.clone(), Vec::new());
        self.group.replace(Box::new(GroupRetry {
            retry,
            tries: 0,
            is_in_transaction,
            due: None,
            failed,
        }))
    }

    /// Ends them, and returns to the group around them.
    pub fn leave_retried_group(&mut self, outer: Option<Box<GroupRetry>>) {
        if let Some(group) = std::mem::replace(&mut self.group, outer) {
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
        true
    }
}
