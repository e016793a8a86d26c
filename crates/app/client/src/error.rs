//! The ways in which a request to a gate fails, and which of them are worth a retry.

use std::path::PathBuf;
use std::time::Duration;

use hyperscale_api::Problem;
use hyperscale_api::RequestErrorKind::{NotEnded, NotFound};
use hyperscale_resilience::ErrorClass;
use serde::de::DeserializeOwned;

use crate::cause::{USE_API_ADDRESS, UnreachableCause};

/// A longer `Retry-After` counts as a permanent refusal.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// An event stream without data for this long is lost. Gates send a keepalive every two seconds.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(8);

/// A failed request to a gate.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum ApiError {
    #[error("cannot connect to the gate at {address}")]
    Unreachable { address: String, source: UnreachableCause },
    /// Unlike with `Unreachable`, the request was sent.
    #[error(
        "{address} does not respond with HTTP, so it may be a port for nodes (--listen), or need \
         https://; {USE_API_ADDRESS}"
    )]
    NotHttp { address: String, source: hyper::Error },
    #[error("cannot use {} as the certificate authority of the gate: {why}", path.display())]
    Authority { path: PathBuf, why: String },
    #[error("the connection to the gate was lost")]
    Broken(#[from] hyper::Error),
    #[error("the gate has been silent for {} s", SILENCE_MAX.as_secs())]
    Silent,
    #[error("the gate has not responded for {} s", .0.as_secs())]
    NoResponse(Duration),
    #[error("the gate's response cannot be read: {0}")]
    Unreadable(String),
    #[error("{}", .0.detail)]
    Refused(Problem),
}

impl ApiError {
    pub(crate) fn unreachable(address: &str, reason: &str) -> Self {
        Self::Unreachable {
            address: address.to_owned(),
            source: UnreachableCause::Other(reason.to_owned()),
        }
    }

    /// Classifies an error that has occurred before the head of a response has arrived.
    pub(crate) fn of_exchange(address: &str, source: hyper::Error) -> Self {
        if source.is_parse() {
            Self::NotHttp { address: address.to_owned(), source }
        } else {
            Self::Broken(source)
        }
    }

    /// Whether the response had `Retry-After`. If so, [`crate::Api::send`] has handled the retries.
    pub(crate) const fn has_retry_after(&self) -> bool {
        matches!(self, Self::Refused(Problem { retry_after_seconds: Some(_), .. }))
    }

    /// Whether the gate does not know the job or its end. Another gate may be further ahead.
    pub fn is_unknown_job(&self) -> bool {
        matches!(self, Self::Refused(problem) if problem.is(NotFound) || problem.is(NotEnded))
    }

    /// Classifies the error for [`crate::Api::send`], which retries only after `Retry-After`. Its
    /// caller decides about all other errors.
    pub(crate) fn retry_class(&self) -> ErrorClass {
        match self {
            Self::Refused(Problem { retry_after_seconds: Some(seconds), .. })
                if Duration::from_secs(*seconds) <= RETRY_AFTER_MAX =>
            {
                ErrorClass::Busy { retry_after: Duration::from_secs(*seconds) }
            }
            Self::Refused(_)
            | Self::Authority { .. }
            | Self::Unreachable { .. }
            | Self::NotHttp { .. }
            | Self::Broken(_)
            | Self::Silent
            | Self::NoResponse(_)
            | Self::Unreadable(_) => ErrorClass::Permanent,
        }
    }

    /// Whether the same request may succeed later or at another gate.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. }
            | Self::NotHttp { .. }
            | Self::Broken(_)
            | Self::Silent
            | Self::NoResponse(_) => true,
            Self::Authority { .. } | Self::Unreadable(_) => false,
            Self::Refused(problem) => problem.is_transient(),
        }
    }
}

/// Parses JSON that a gate has sent.
pub(crate) fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(bytes).map_err(|error| ApiError::Unreadable(error.to_string()))
}
