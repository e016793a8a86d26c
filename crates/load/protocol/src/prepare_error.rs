//! The reasons why a protocol rejects the keys of a step.
//!
//! Each message includes its cause, so the cause is not also returned by `Error::source`.

use std::error::Error;

/// A step cannot be prepared. Steps with placeholders are prepared for every call, so the details
/// are boxed to keep results small.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// A mistake that is possible in any protocol. [`Self::missing`] and its siblings create it.
    #[error(transparent)]
    Key(Box<KeyError>),
    /// The key `url` does not identify a server.
    #[error(transparent)]
    Url(Box<ServerUrlError>),
    /// An address lacks a valid host or port.
    #[error("invalid address `{0}`; write `host:port`")]
    InvalidAddress(Box<str>),
    /// A key refers to a file that was not uploaded with the test.
    #[error("the file `{0}` is missing")]
    MissingFile(Box<str>),
    /// The step needs a Cargo feature that is disabled.
    #[error("{}", hyperscale_model::built_without(.0))]
    MissingFeature(&'static str),
    /// A mistake that is specific to one protocol.
    #[error(transparent)]
    Protocol(Box<dyn Error + Send + Sync>),
}

const _: () = assert!(size_of::<PrepareError>() <= size_of::<String>());

impl PrepareError {
    /// A required key is absent.
    #[cold]
    pub fn missing(key: &str) -> Self {
        KeyError::Missing { key: key.to_owned() }.into()
    }

    /// A key has an empty value.
    #[cold]
    pub fn empty(key: &str) -> Self {
        KeyError::Empty { key: key.to_owned() }.into()
    }

    /// A parser has rejected a key's value.
    #[cold]
    pub fn invalid(key: &str, cause: impl Error + Send + Sync + 'static) -> Self {
        KeyError::Invalid { key: key.to_owned(), cause: Box::new(cause) }.into()
    }

    /// A value is not what `expected` describes, such as "3 or 5".
    #[cold]
    pub fn must_be(key: &str, expected: &'static str) -> Self {
        KeyError::MustBe { key: key.to_owned(), expected }.into()
    }

    /// A number exceeds its limit.
    #[cold]
    pub fn too_large(key: &str, max: u64) -> Self {
        KeyError::TooLarge { key: key.to_owned(), max }.into()
    }

    /// A key is set without another key that it depends on.
    #[cold]
    pub fn needs(key: &str, needed: &'static str) -> Self {
        KeyError::Needs { key: key.to_owned(), needed }.into()
    }

    /// Two mutually exclusive keys are both set.
    #[cold]
    pub fn conflict(first: &'static str, second: &'static str) -> Self {
        KeyError::Conflict { first, second }.into()
    }

    /// Wraps a protocol's own error.
    #[cold]
    pub fn protocol(error: impl Error + Send + Sync + 'static) -> Self {
        Self::Protocol(Box::new(error))
    }
}

impl From<KeyError> for PrepareError {
    #[cold]
    fn from(error: KeyError) -> Self {
        Self::Key(Box::new(error))
    }
}

impl From<ServerUrlError> for PrepareError {
    #[cold]
    fn from(error: ServerUrlError) -> Self {
        Self::Url(Box::new(error))
    }
}

/// A mistake in the value of a key, or in the combination of two keys.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum KeyError {
    #[error("`{key}` is missing")]
    Missing { key: String },
    #[error("`{key}` is empty")]
    Empty { key: String },
    #[error("invalid `{key}`: {cause}")]
    Invalid { key: String, cause: Box<dyn Error + Send + Sync> },
    #[error("`{key}` cannot be `{value}`")]
    CannotBe { key: String, value: String },
    #[error("`{key}` must be {expected}")]
    MustBe { key: String, expected: &'static str },
    #[error("`{key}` can be up to {max}")]
    TooLarge { key: String, max: u64 },
    #[error("`{key}` cannot have a line break or a NUL character")]
    LineBreak { key: String },
    #[error("`{key}` names no file")]
    NotAFile { key: String },
    #[error("`{key}` needs `{needed}`")]
    Needs { key: String, needed: &'static str },
    #[error("use either `{first}` or `{second}`")]
    Conflict { first: &'static str, second: &'static str },
}

/// A mistake in the URL of a server. No variant holds the URL, which may contain a password.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the fields")]
pub enum ServerUrlError {
    #[error("invalid `url`: {cause}; {}", scheme_hint(.schemes))]
    Syntax { cause: url::ParseError, schemes: Vec<&'static str> },
    #[error("invalid `url`: {0}; give a password with special characters in the key `password`")]
    SyntaxWithCredentials(url::ParseError),
    #[error("invalid `url`: unknown scheme; {}", scheme_hint(.schemes))]
    UnknownScheme { schemes: Vec<&'static str> },
    #[error("invalid `url`: it has no host; {}", scheme_hint(.schemes))]
    MissingHost { schemes: Vec<&'static str> },
    #[error("invalid `url`: write `#` as `%23`, or use the key `password`")]
    Fragment,
}

fn scheme_hint(schemes: &[&str]) -> String {
    format!("begin it with {}://", schemes.join(":// or "))
}
