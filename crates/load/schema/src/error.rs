//! The reasons to refuse a schema.

/// Maximum number of files of one schema.
pub(crate) const FILES_MAX: usize = 200;

/// Why a schema cannot be used. The message follows the name of its file.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum SchemaError {
    #[error("it refers to {0}, which is never downloaded; save that file, and refer to its path")]
    Remote(String),
    #[error("it refers to `{path}`: {cause}")]
    Unreadable { path: String, cause: String },
    #[error(
        "it has no keyword such as `type`, `required` or `properties`, so every response would match"
    )]
    Unrestricted,
    #[error(
        "it has the unknown keyword `{keyword}`; write `{meant}`, or `x-{keyword}` for a keyword of \
         your own"
    )]
    Misspelled { keyword: String, meant: &'static str },
    #[error("it refers to more than {FILES_MAX} files")]
    TooManyFiles,
    #[error("it is not a valid JSON Schema: {0}")]
    Invalid(String),
}
