//! Mistakes in the keys of an `smtp` step.

use hyperscale_protocol::PrepareError;

#[derive(Debug, thiserror::Error)]
pub(super) enum SmtpStepError {
    #[error("`url` cannot have a path or a query")]
    ExtraUrlParts,
    #[error("a login needs both `user` and `password`")]
    IncompleteLogin,
    #[error("an email needs `from`")]
    MissingSender,
    #[error("an email needs `to`, `cc`, or `bcc`")]
    MissingRecipient,
    #[error(
        "`{key}` has an invalid address; write `ann@example.com` or `Ann <ann@example.com>`, \
         and several as a list"
    )]
    InvalidAddress { key: String },
    #[error("invalid header name: {name:?}")]
    InvalidHeaderName { name: String },
    #[error("the header `{name}` is generated from other keys; remove it from `headers`")]
    GeneratedHeader { name: String },
}

impl From<SmtpStepError> for PrepareError {
    fn from(error: SmtpStepError) -> Self {
        Self::protocol(error)
    }
}
