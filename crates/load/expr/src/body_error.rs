//! The reasons why checks and captures cannot read a response body.

use hyperscale_document::json::JsonError;

/// A response body cannot be read as bytes, text, or JSON.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum BodyError {
    #[error("the body is too large: checks and captures read at most {bytes_max} bytes")]
    TooLarge { bytes_max: usize },
    #[error("the worker has no memory left for this response of {size} bytes")]
    NoMemory { size: u64 },
    #[error("cannot decode the body from `{encoding}`: it is cut off")]
    Truncated { encoding: Box<str> },
    #[error("cannot decode the body from `{encoding}`")]
    Undecodable { encoding: Box<str> },
    #[error("unsupported charset `UTF-32`")]
    Utf32,
    #[error("unknown charset `{0}`")]
    UnknownCharset(Box<str>),
    #[error(
        "the body is not valid in its character set, so only its ASCII text can be checked or \
         captured; the server must send UTF-8, or name the right `charset` in `content-type`"
    )]
    InvalidBytesInText,
    #[error(
        "the JSON is not valid in its character set; the server must send UTF-8, or name the right \
         `charset` in `content-type`"
    )]
    InvalidBytesInJson,
    #[error("the body is not valid JSON: {0}")]
    InvalidJson(Box<JsonError>),
    #[error("cannot read the JSON: {0}")]
    JsonOverLimit(Box<JsonError>),
}

impl BodyError {
    /// The category of this error.
    #[must_use]
    pub const fn kind(&self) -> Unreadable {
        match self {
            Self::TooLarge { .. } | Self::JsonOverLimit(_) => Unreadable::TooLarge,
            Self::NoMemory { .. } => Unreadable::NoMemory,
            Self::Truncated { .. } => Unreadable::CutOff,
            Self::Undecodable { .. }
            | Self::Utf32
            | Self::UnknownCharset(_)
            | Self::InvalidBytesInText
            | Self::InvalidBytesInJson
            | Self::InvalidJson(_) => Unreadable::Broken,
        }
    }
}

/// Why a body cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unreadable {
    /// It is beyond a limit of Hyperscale.
    TooLarge,
    /// The worker has no memory left for it.
    NoMemory,
    /// Its compressed form ends too early.
    CutOff,
    /// It does not match the format that its headers or first bytes declare.
    Broken,
}
