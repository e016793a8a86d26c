//! Mistakes in the keys of a `nats` step.

use hyperscale_protocol::PrepareError;
use watermelon_proto::error::SubjectValidateError;
use watermelon_proto::headers::error::{HeaderNameValidateError, HeaderValueValidateError};

#[derive(Debug, thiserror::Error)]
pub(super) enum NatsKeyError {
    #[error("invalid subject: {0}")]
    InvalidSubject(SubjectValidateError),
    #[error("invalid header `{name}`: {cause}")]
    InvalidHeaderName { name: Box<str>, cause: HeaderNameValidateError },
    #[error("invalid header `{name}`: {cause}")]
    InvalidHeaderValue { name: Box<str>, cause: HeaderValueValidateError },
    #[error("the names of streams and consumers cannot have spaces, `.`, `*`, `>`, or slashes")]
    InvalidJetStreamName,
    #[error("`stream` needs `subscribe`; to publish to a stream, set `request: true`")]
    StreamWithoutSubscribe,
}

// Headers are parsed for every message, so their results must stay small.
const _: () = assert!(size_of::<NatsKeyError>() <= size_of::<String>());

impl From<NatsKeyError> for PrepareError {
    fn from(error: NatsKeyError) -> Self {
        Self::protocol(error)
    }
}
