//! The trait through which a runtime makes calls, and the types that it exchanges with the engine.

use std::time::{Duration, Instant};

use hyperscale_expr::Unreadable;
use hyperscale_metrics::{LoadCause, OwnLimit, StepPartIndex};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, Unsent};
use hyperscale_plan::{Retry, StepIndex};
use hyperscale_protocol::{Answer, Keep, Trace};
use hyperscale_protocol_http::PreparedCall;

use crate::record::sampler::{Sampler, Try};
use crate::vu::Vu;
use crate::vu::in_flight::InFlight;

/// Configures a call for [`exchange`](crate::exchange), and evaluates its response.
pub trait Caller {
    /// The runtime's VU.
    type Vu: AsMut<Vu>;
    /// The result that [`exchange`](crate::exchange) returns.
    type Output;

    /// The step, the timeout, and the role of the call.
    fn options(&self) -> CallOptions;

    /// Determines the outcome of a try. The response is in the VU's `net.kept`.
    fn evaluate_try(
        &self,
        vu: &mut Self::Vu,
        call: &InFlight,
        try_result: TryResult,
    ) -> Evaluation<Self::Output>;

    /// The request whose redirects have led to this call, if the caller follows them itself.
    fn redirected_from(&self) -> Option<&PreparedCall> {
        None
    }

    /// Whether the caller answers a redirect with another call.
    fn follows_redirects(&self) -> bool {
        false
    }

    /// The retry policy of the call, if it has one.
    fn retry(&self) -> Option<&Retry> {
        None
    }

    /// Whether a failure of the call can start another try of its group.
    fn retries_group(&self) -> bool {
        false
    }

    /// Whether the caller replaces the try that has just failed with another call of the same step.
    /// That call then counts as its retry.
    fn is_replaced(&self) -> bool {
        false
    }

    /// Returns a message for the transcript if the response demands new credentials. The call is
    /// then repeated once, after [`Self::renew_credentials`]. `is_renewed` is set for that repetition.
    fn credentials_refusal(
        &self,
        _vu: &mut Self::Vu,
        _trace: &Trace,
        _is_renewed: bool,
    ) -> Option<&'static str> {
        None
    }

    /// Gets new credentials. If that fails, the next try fails as the last one did.
    fn renew_credentials(&self, _vu: &mut Self::Vu) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Adds the samples of a try that has ended, if an output wants samples.
    fn sample(
        &self,
        _sampler: &Sampler,
        _call: &InFlight,
        _ready: &PreparedCall,
        _ended: (Outcome, Instant),
        _which: Try,
    ) {
    }

    /// Records the partial measurements of a try whose VU was interrupted.
    fn on_interrupted(&self, _call: &InFlight, _answer: &mut Answer<'_>) {}
}

/// Settings of a call.
#[derive(Debug, Clone, Copy)]
pub struct CallOptions {
    /// The step under which the call is counted.
    pub step: StepIndex,
    /// Determines whether the call counts as a request.
    pub role: Role,
    /// Timeout of each try.
    pub timeout: Duration,
    /// Apply the test's first-byte timeout as well.
    pub limits_first_byte: bool,
    /// The responses to keep, with the size limit of their bodies.
    pub keep: Keep,
}

/// The way in which a call is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// As a request of its step, and of a part of the step if it has one.
    Request(Option<StepPartIndex>),
    /// As the start of a request that lasts until the stream of this number is closed.
    Opens(u64, StepPartIndex),
    /// As the end of that request.
    Closes(u64),
    /// Not at all: it is a message on a connection that is already counted.
    Message,
}

/// The raw result of one try.
pub struct TryResult {
    /// The protocol's outcome, with the reason if the server refused the call.
    pub result: Result<(Outcome, String), Failure>,
    /// The try timed out.
    pub has_timed_out: bool,
    /// End of the try, excluding time that the protocol reports as its own overhead.
    pub end: Instant,
    /// Values of the protocol's own metrics, each with the index of its metric.
    pub values: Vec<(usize, f64)>,
    /// See [`Answer::last_silence`].
    pub silence: Option<(usize, Duration)>,
}

impl TryResult {
    /// The cause, if the generator itself could not send it.
    pub const fn unsent(&self) -> Option<LoadCause> {
        let Err(failure) = &self.result else { return None };
        unsent_cause(failure)
    }
}

/// Returns the cause of missing load, if the generator itself is responsible for a failure.
pub(crate) const fn unsent_cause(failure: &Failure) -> Option<LoadCause> {
    let FailureKind::Unsent(why) = failure.kind else { return None };
    Some(match why {
        Unsent::Denied => LoadCause::TargetDenied,
        Unsent::NoDescriptors => LoadCause::NoDescriptors,
        Unsent::NoPorts => LoadCause::NoPorts,
        Unsent::NoRoute => LoadCause::NoRoute,
        Unsent::NoSharedRevision => LoadCause::NoSharedRevision,
    })
}

/// A caller's evaluation of one try.
pub struct Evaluation<T> {
    /// The outcome under which the try is counted.
    pub outcome: Outcome,
    /// The error message, if the try failed.
    pub message: String,
    /// The cause for the errors table, such as the name of a failed check. By default, the cause is
    /// derived from the status or the message.
    pub cause: Option<String>,
    /// A check failed, so a retry on `check_failed` applies whatever the outcome is.
    pub has_failed_check: bool,
    /// The limit of Hyperscale that kept the response from being read.
    pub limit: Option<OwnLimit>,
    /// Returned by [`exchange`](crate::exchange) if this is the last try.
    pub output: T,
}

impl<T> Evaluation<T> {
    /// An evaluation without a failed check or an exceeded limit.
    pub const fn new(outcome: Outcome, message: String, output: T) -> Self {
        Self { outcome, message, cause: None, has_failed_check: false, limit: None, output }
    }
}

/// The limit of Hyperscale that keeps a body from being read, unless the body itself is at fault.
pub const fn own_limit_of(unreadable: Unreadable) -> Option<OwnLimit> {
    match unreadable {
        Unreadable::TooLarge => Some(OwnLimit::BodySize),
        Unreadable::NoMemory => Some(OwnLimit::WorkerMemory),
        Unreadable::CutOff | Unreadable::Broken => None,
    }
}
