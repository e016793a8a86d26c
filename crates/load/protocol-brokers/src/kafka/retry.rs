//! Decides which errors are temporary, and how often a step retries them.

use std::time::Duration;

use hyperscale_net::{Failure, FailureKind, clock};
use hyperscale_protocol::Trace;
use kafka_protocol::ResponseError;

use crate::kafka::api::check_error;

/// The pause doubles with each retry. Together, the pauses take about 1.5 seconds.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const RETRIES_MAX: u32 = 5;

/// The retries of one operation of a step.
#[derive(Default)]
pub(super) struct Backoff {
    retries: u32,
}

impl Backoff {
    /// Waits for the next attempt, and records it. Returns the failure if no attempt is left.
    pub(super) async fn wait(&mut self, failure: Failure, trace: &Trace) -> Result<(), Failure> {
        if self.retries == RETRIES_MAX {
            return Err(into_final(failure));
        }

        clock::sleep_until(clock::now() + FIRST_PAUSE * 2_u32.pow(self.retries)).await;
        self.retries += 1;
        trace.count_resend_after(failure.outcome, None);
        Ok(())
    }
}

/// Whether Kafka's protocol calls an error retriable. Corrupt data is always reported.
pub(super) fn is_retriable(code: i16) -> bool {
    ResponseError::try_from_code(code)
        .is_some_and(|error| error.is_retriable() && error != ResponseError::CorruptMessage)
}

/// Whether a producer sends a batch again after this error. It is not idempotent, so it gives up
/// if the leader has probably kept the batch.
pub(super) fn allows_resend(code: i16) -> bool {
    use ResponseError as E;
    let is_probably_stored = matches!(
        E::try_from_code(code),
        Some(E::RequestTimedOut | E::NotEnoughReplicasAfterAppend | E::NetworkException)
    );
    is_retriable(code) && !is_probably_stored
}

/// Checks the error code of `Fetch` or `ListOffsets`, which are also repeated after an unknown
/// error, as in the Java client.
pub(super) fn check_read_error(code: i16) -> Result<(), Failure> {
    check_error(code, None).map_err(|failure| {
        let is_unknown = code == ResponseError::UnknownServerError.code();
        if is_unknown || is_retriable(code) { into_temporary(failure) } else { failure }
    })
}

/// Marks a failure for the retry loop that the request runs in.
pub(super) fn into_temporary(failure: Failure) -> Failure {
    Failure { kind: FailureKind::Declined, ..failure }
}

pub(super) fn is_temporary(failure: &Failure) -> bool {
    failure.kind == FailureKind::Declined
}

/// Removes the mark of [`into_temporary`] from a failure that a step reports.
pub(super) fn into_final(failure: Failure) -> Failure {
    if is_temporary(&failure) { Failure::new(failure.outcome, failure.message) } else { failure }
}
