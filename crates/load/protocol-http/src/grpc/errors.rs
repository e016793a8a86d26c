//! The errors from reading a `grpc` step, loading its schema, and converting its messages.

use hyperscale_protocol::{KEPT_BYTES_MAX, PrepareError};
use prost_reflect::DescriptorError;
use prost_reflect::prost::DecodeError;

/// A mistake in the keys of a step.
#[derive(Debug, thiserror::Error)]
pub(super) enum GrpcStepError {
    #[error("use one of: `url` and `call`, `send` and `expect`, `close`")]
    NotOneAction,
    #[error("`{url}` does not start with `http://` or `https://`")]
    InvalidScheme { url: String },
    #[error("write `call` as `Service/Method`")]
    InvalidCall,
    #[error("invalid metadata `{name}`")]
    InvalidMetadata { name: String },
    #[error("`deadline`: {0}")]
    InvalidDeadline(hyperscale_plan::units::UnitError),
    #[error("the `.proto` files have no service `{service}`")]
    UnknownService { service: String },
    #[error("`{service}` has no method `{method}`")]
    UnknownMethod { service: String, method: String },
}

impl From<GrpcStepError> for PrepareError {
    fn from(error: GrpcStepError) -> Self {
        Self::protocol(error)
    }
}

/// The files that define a service cannot be compiled or linked.
#[derive(Debug, thiserror::Error)]
pub(super) enum SchemaError {
    #[error("`{path}`: {cause}")]
    InvalidProtoset { path: String, cause: DescriptorError },
    #[error("`{path}`: {cause}")]
    InvalidEncoding { path: String, cause: hyperscale_charset::DecodeError },
    #[error("{0}; list each imported file in `proto`, after the first")]
    MissingImport(protox::Error),
    #[error(transparent)]
    Compile(protox::Error),
    #[error(transparent)]
    Link(#[from] DescriptorError),
    #[error("unknown built-in type")]
    MissingBuiltInType,
}

/// A JSON value cannot be sent as a request message.
#[derive(Debug, thiserror::Error)]
pub(super) enum EncodeError {
    #[error("invalid `message`: {0}")]
    SchemaMismatch(serde_json::Error),
    #[error("the message is too large")]
    TooLarge,
}

/// A response does not match its method, or cannot be converted to JSON.
#[derive(Debug, thiserror::Error)]
pub(super) enum ResponseError {
    #[error("the response has no message")]
    NoMessage,
    #[error("the response has {count} messages instead of one")]
    TooManyMessages { count: usize },
    #[error("the response ends within a message")]
    Truncated,
    #[error("checks cannot read a response of {size} bytes")]
    TooLarge { size: u64 },
    #[error("checks cannot read a response of more than {KEPT_BYTES_MAX} bytes")]
    TooLargeDecompressed,
    #[error("cannot decompress a message from `{encoding}`")]
    Decompress { encoding: Box<str> },
    #[error("invalid response: {0}")]
    Decode(DecodeError),
    #[error("the response has more than {max} nested `Any` messages")]
    TooDeep { max: usize },
    #[error(transparent)]
    Json(serde_json::Error),
}

// Messages are converted on the path of a request, so the results must stay small.
const _: () = assert!(size_of::<EncodeError>() <= size_of::<String>());
const _: () = assert!(size_of::<ResponseError>() <= size_of::<String>());
