//! The status of a call. If the server sends none, the client makes one, by the tables in gRPC's
//! `PROTOCOL-HTTP2.md` and `http-grpc-status-mapping.md`.

use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, clock};
use hyperscale_protocol::Answer;

use crate::grpc::errors::ResponseError;
use crate::http2::Reply;

// Status codes of gRPC.
const OK: u32 = 0;
const CANCELLED: u32 = 1;
const UNKNOWN: u32 = 2;
const DEADLINE_EXCEEDED: u32 = 4;
const PERMISSION_DENIED: u32 = 7;
const RESOURCE_EXHAUSTED: u32 = 8;
const UNIMPLEMENTED: u32 = 12;
const INTERNAL: u32 = 13;
pub(super) const UNAVAILABLE: u32 = 14;
const UNAUTHENTICATED: u32 = 16;

// Error codes of HTTP/2.
const CANCEL: u32 = 8;
const ENHANCE_YOUR_CALM: u32 = 11;
const INADEQUATE_SECURITY: u32 = 12;

#[derive(Debug, Clone)]
pub(crate) struct Status {
    code: u32,
    message: String,
}

impl Status {
    /// Returns the status of a call that has ended. A connection failure has no status, and is
    /// passed on.
    pub(super) fn of(
        end: Result<Reply, Failure>,
        deadline: Option<Instant>,
    ) -> Result<Self, Failure> {
        match end {
            Ok(Reply { grpc: Some((code, message)), .. }) => Ok(Self { code, message }),
            Ok(Reply { response, .. }) => Ok(Self::from_http_status(response.status)),
            Err(Failure { kind: FailureKind::StreamReset(error), message, .. }) => {
                Ok(Self { code: code_for_reset(error, deadline), message })
            }
            Err(failure) => Err(failure),
        }
    }

    fn from_http_status(status: u16) -> Self {
        let code = match status {
            400 => INTERNAL,
            401 => UNAUTHENTICATED,
            403 => PERMISSION_DENIED,
            404 => UNIMPLEMENTED,
            429 | 502..=504 => UNAVAILABLE,
            _ => UNKNOWN,
        };
        Self { code, message: format!("the response has HTTP status {status} and no gRPC status") }
    }

    pub(super) const fn exhausted(message: String) -> Self {
        Self { code: RESOURCE_EXHAUSTED, message }
    }

    /// The status of a call whose response the client refuses.
    pub(super) fn for_response(error: &ResponseError) -> Self {
        let is_too_large = matches!(error, ResponseError::OverReceiveLimit { .. });
        let code = if is_too_large { RESOURCE_EXHAUSTED } else { INTERNAL };
        Self { code, message: error.to_string() }
    }

    /// Records the status of a step that the client aborts.
    pub(super) fn failure(&self, answer: &Answer<'_>) -> Failure {
        answer.trace.status.set(u16::try_from(self.code).ok());
        Failure::new(Outcome::Rejected, self.message.clone())
    }

    /// Records the status of a step, and returns its outcome.
    pub(super) fn report(self, answer: &mut Answer<'_>) -> Outcome {
        answer.trace.status.set(u16::try_from(self.code).ok());
        let Some(error) = self.error() else { return Outcome::Ok };
        answer.reason = error.message;
        error.outcome
    }

    /// `None` for success.
    pub(super) fn error(&self) -> Option<Failure> {
        let Self { code, message } = self;
        if *code == OK {
            return None;
        }

        let message = format!("status {code} ({}): {message}", name_of(*code));
        Some(Failure::new(Outcome::Rejected, message))
    }
}

/// Records the status of a call whose response is invalid, and returns its failure.
pub(super) fn invalid_response(error: &ResponseError, answer: &Answer<'_>) -> Failure {
    answer.trace.status.set(u16::try_from(INTERNAL).ok());
    Failure::new(Outcome::Protocol, error.to_string())
}

/// Maps the HTTP/2 error code of a reset stream to a gRPC status code.
fn code_for_reset(error: u32, deadline: Option<Instant>) -> u32 {
    match error {
        CANCEL if deadline.is_some_and(|deadline| clock::now() >= deadline) => DEADLINE_EXCEEDED,
        CANCEL => CANCELLED,
        ENHANCE_YOUR_CALM => RESOURCE_EXHAUSTED,
        INADEQUATE_SECURITY => PERMISSION_DENIED,
        _ => INTERNAL,
    }
}

/// The names of status codes, as gRPC's own tools print them.
const fn name_of(status: u32) -> &'static str {
    match status {
        1 => "CANCELLED",
        2 => "UNKNOWN",
        3 => "INVALID_ARGUMENT",
        4 => "DEADLINE_EXCEEDED",
        5 => "NOT_FOUND",
        6 => "ALREADY_EXISTS",
        7 => "PERMISSION_DENIED",
        8 => "RESOURCE_EXHAUSTED",
        9 => "FAILED_PRECONDITION",
        10 => "ABORTED",
        11 => "OUT_OF_RANGE",
        12 => "UNIMPLEMENTED",
        13 => "INTERNAL",
        14 => "UNAVAILABLE",
        15 => "DATA_LOSS",
        16 => "UNAUTHENTICATED",
        _ => "unknown",
    }
}
