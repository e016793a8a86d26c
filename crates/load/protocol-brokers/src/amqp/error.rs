//! Mistakes in the keys of an `amqp` step.

use hyperscale_net::Failure;
use hyperscale_protocol::PrepareError;

use crate::amqp::frames::SHORT_STRING_BYTES_MAX;

#[derive(Debug, thiserror::Error)]
pub(super) enum AmqpKeyError {
    #[error("names and routing keys can have up to {SHORT_STRING_BYTES_MAX} bytes")]
    NameTooLong,
    #[error("`create` declares a queue, and cannot be combined with `exchange`")]
    CreateWithExchange,
    #[error("`arguments` needs `create`, or `subscribe` with `exchange`")]
    UnusedArguments,
    #[error("the name of an argument can have up to {SHORT_STRING_BYTES_MAX} bytes")]
    ArgumentNameTooLong,
    #[error("`{name}` can have up to {SHORT_STRING_BYTES_MAX} bytes")]
    PropertyTooLong { name: &'static str },
    #[error("there is no property `{name}`; use {}", .known.join(", "))]
    UnknownProperty { name: String, known: Vec<&'static str> },
    #[error("{}", .cause.message)]
    UnencodableMessage { cause: Failure },
}

impl From<AmqpKeyError> for PrepareError {
    fn from(error: AmqpKeyError) -> Self {
        Self::protocol(error)
    }
}
