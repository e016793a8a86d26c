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
    InvalidProtoset { path: String, cause: Box<Self> },
    #[error("`{path}`: {cause}")]
    InvalidEncoding { path: String, cause: hyperscale_charset::DecodeError },
    #[error("{0}; list each imported file in `proto`, after the first")]
    MissingImport(protox::Error),
    #[error(transparent)]
    Compile(protox::Error),
    #[error(transparent)]
    Link(#[from] DescriptorError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("`{path}` has an unsupported syntax; use proto2, proto3, or edition 2023 or 2024")]
    UnknownEdition { path: String },
    #[error(
        "`{path}`: {cause}; a file with an edition is read with the grammar of proto3, so if it is \
         valid, compile it to a protoset with `protoc --include_imports --descriptor_set_out`"
    )]
    EditionSource { path: String, cause: protox::Error },
    #[error("`{path}` has more than {max} levels of nesting")]
    TooDeep { path: String, max: usize },
    #[error("`{name}` is not a valid entry of a map")]
    InvalidMapEntry { name: String },
    #[error("the schema is malformed; check it with `protoc`")]
    Malformed,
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
    #[error("a message has at least {bytes} bytes, and maxReceiveSize is {limit}")]
    OverReceiveLimit { bytes: u64, limit: u64 },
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
