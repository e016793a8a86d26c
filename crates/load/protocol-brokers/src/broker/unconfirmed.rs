//! Tracks, across the retries of a step, whether the broker may have stored its messages.

use hyperscale_plan::StepIndex;
use hyperscale_protocol::Trace;
use hyperscale_protocol::contract::Effect;

/// The messages of the last step, while a retry may still get them confirmed.
pub(super) struct UnconfirmedMessages {
    pub(super) step: StepIndex,
    pub(super) count: f64,
    /// Whether any attempt has sent them without learning the outcome.
    pub(super) may_be_stored: bool,
}

/// Records the effect of an attempt to publish, even if a timeout cancels the attempt.
pub(super) struct AttemptGuard<'a> {
    pub(super) messages: &'a mut UnconfirmedMessages,
    pub(super) trace: &'a Trace,
}

impl AttemptGuard<'_> {
    /// Ends a successful attempt, and returns whether this step has got its messages stored.
    ///
    /// JetStream accepts a message whose ID it knows, without storing it again. The effect is then
    /// `Refused`, and the message counts only if an earlier attempt may have stored it.
    pub(super) fn finish(self) -> bool {
        self.trace.effect.get() != Some(Effect::Refused) || self.messages.may_be_stored
    }
}

impl Drop for AttemptGuard<'_> {
    fn drop(&mut self) {
        self.messages.may_be_stored |= self.trace.effect.get() == Some(Effect::Unknown);
    }
}
