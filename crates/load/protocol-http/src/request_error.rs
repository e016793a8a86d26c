//! The reasons why an HTTP request cannot be built.

use hyperscale_protocol::{PrepareError, ScrapeError};

/// The URL, the method, or a header of a request is invalid.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum RequestError {
    #[error("invalid URL `{url}`: {cause}")]
    InvalidUrl { url: Box<str>, cause: url::ParseError },
    #[error("invalid URL `{url}`")]
    UnremovableCredentials { url: Box<str> },
    #[error("unsupported protocol `{0}`")]
    UnsupportedScheme(Box<str>),
    #[error("`{url}` has no host")]
    MissingHost { url: Box<str> },
    #[error("invalid method {0:?}")]
    InvalidMethod(Box<str>),
    #[error("invalid header {name:?}")]
    InvalidHeader { name: Box<str> },
}

// Scripts build a request for every call, so the result must stay small.
const _: () = assert!(size_of::<RequestError>() <= size_of::<String>());

impl From<RequestError> for PrepareError {
    fn from(error: RequestError) -> Self {
        Self::protocol(error)
    }
}

impl From<RequestError> for ScrapeError {
    fn from(error: RequestError) -> Self {
        Self::InvalidRequest(Box::new(error))
    }
}
