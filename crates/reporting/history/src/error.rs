//! The errors of all operations on the history.

use std::path::PathBuf;

use hyperscale_model::{JobId, NewerFormat};
use rusqlite::ErrorCode;

/// Error of an operation on the history.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HistoryError {
    /// SQLite reported an error other than corruption.
    #[error("cannot use the history")]
    Database(#[source] rusqlite::Error),
    /// The file is corrupt, or not a database.
    #[error("the file is damaged; move it away, and the next run will create a new one")]
    Broken(#[source] rusqlite::Error),
    /// A later release wrote the file, or a result in it.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// The directory with results of data format 1 cannot be listed.
    #[error("cannot read the directory {}", .0.display())]
    Unlisted(PathBuf, #[source] std::io::Error),
    /// A stored result fails its checksum, or cannot be parsed.
    #[error("the stored results of {0} are damaged")]
    Damaged(JobId),
    /// A result cannot be serialized.
    #[error("cannot write the results")]
    Unwritable(#[from] serde_json::Error),
}

impl From<rusqlite::Error> for HistoryError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => Self::Broken(error),
            _ => Self::Database(error),
        }
    }
}

pub(crate) type Result<T> = std::result::Result<T, HistoryError>;
