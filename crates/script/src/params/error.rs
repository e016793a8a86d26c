//! Errors in the arguments of a request, a check, or a metric sample.

use rquickjs::{Ctx, Exception};

pub(crate) type ArgumentResult<T> = Result<T, ArgumentError>;

/// The algorithms that can compress the body of a request.
pub(super) const COMPRESSIONS: &[&str] = &["gzip", "deflate", "br", "zstd"];

/// Why arguments could not be read. Invalid arguments are not exceptions yet, because a request
/// reports them in its response.
pub(crate) enum ArgumentError {
    /// An exception is pending: the script has thrown, or has reached a limit.
    Thrown(rquickjs::Error),
    InvalidValue(Box<InvalidValue>),
    InvalidUrl(InvalidUrl),
}

impl ArgumentError {
    /// Throws a `TypeError`, unless an exception is already pending.
    #[cold]
    pub(crate) fn throw(self, ctx: &Ctx<'_>) -> rquickjs::Error {
        match self {
            Self::Thrown(error) => error,
            Self::InvalidValue(error) => Exception::throw_type(ctx, &error.to_string()),
            Self::InvalidUrl(error) => Exception::throw_type(ctx, &error.to_string()),
        }
    }
}

impl From<rquickjs::Error> for ArgumentError {
    fn from(error: rquickjs::Error) -> Self {
        Self::Thrown(error)
    }
}

impl From<InvalidValue> for ArgumentError {
    fn from(error: InvalidValue) -> Self {
        Self::InvalidValue(Box::new(error))
    }
}

/// An argument other than the URL has an invalid value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidValue {
    /// `js/k6/http/body.js` has rejected the body with this message.
    #[error("{0}")]
    Body(String),
    #[error("invalid timeout {0:?}: use 60000 or '60s'")]
    Timeout(String),
    #[error("unknown compression {0:?}: use {known}", known = COMPRESSIONS.join(", "))]
    Compression(String),
    #[error("invalid responseType {0:?}: use text, binary or none")]
    ResponseType(String),
    #[error("responseCallback must be what http.expectedStatuses() returns, or null")]
    ResponseCallback,
    #[error("the value of the tag {name:?} must be a string, a number or a boolean")]
    Tag { name: String },
}

/// Why k6 cannot parse a URL.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidUrl {
    #[error("the URL is not a string; if it comes from __ENV, set the variable with -e NAME=VALUE")]
    NotAString,
    #[error("invalid URL: it has a control character, such as a line break")]
    ControlCharacter,
    #[error("invalid URL: it must start with http:// or https://")]
    Scheme,
    #[error("invalid URL: its path has a % without two hexadecimal digits; write %25")]
    PercentEscape,
}
