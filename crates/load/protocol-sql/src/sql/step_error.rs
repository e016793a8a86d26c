//! Mistakes in the keys of an `sql` step.

use hyperscale_protocol::PrepareError;

/// Each `name` is a parameter of the URL, as the user has spelled it.
#[derive(Debug, thiserror::Error)]
pub(super) enum SqlStepError {
    #[error("`query` is empty, or has a zero byte")]
    InvalidQuery,
    #[error("the URL has no user; write {scheme}://USER@HOST/DATABASE")]
    MissingUser { scheme: &'static str },
    #[error("the URL parameter `{name}` must be {expected}")]
    InvalidParameter { name: String, expected: &'static str },
    #[error("the URL parameter `{name}` is a Unix socket, which steps cannot use")]
    UnixSocket { name: String },
    #[error("the URL parameter `{name}` is not supported; {advice}")]
    UnsupportedParameter { name: String, advice: &'static str },
    #[error("the URL has the unsupported parameter `{name}`; use `SET` for a setting")]
    UnknownMySqlParameter { name: String },
}

impl From<SqlStepError> for PrepareError {
    fn from(error: SqlStepError) -> Self {
        Self::protocol(error)
    }
}
