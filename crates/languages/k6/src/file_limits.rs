//! Limits on the size of the files that a script opens.

use hyperscale_plan::limits::{DATA_BYTES_MAX, FileTooLarge};

/// Maximum total size of the files that a script opens.
const TOTAL_BYTES_MAX: usize = 256 << 20;

/// A file that a script cannot use.
#[derive(Debug, Clone, thiserror::Error)]
pub enum FileLimitError {
    #[error("cannot use the file `{path}`: {size}; split it, or use a smaller file")]
    Upload { path: String, size: FileTooLarge },
    #[error(
        "cannot use the file `{path}`: it has {bytes} bytes, but the files of a script can have \
         {total} MiB together, and {each} MiB each if they are uploaded to a cluster",
        total = TOTAL_BYTES_MAX >> 20,
        each = DATA_BYTES_MAX >> 20
    )]
    Total { path: String, bytes: u64 },
}

/// Checks that a file can be sent to workers.
pub(crate) fn check_upload(path: &str, bytes: u64) -> Result<(), FileLimitError> {
    if bytes <= DATA_BYTES_MAX as u64 {
        return Ok(());
    }
    let size = FileTooLarge { bytes, bytes_max: DATA_BYTES_MAX };
    Err(FileLimitError::Upload { path: path.to_owned(), size })
}

/// Checks that a file fits beside those that the script has already opened.
pub(crate) fn check_total(
    path: &str,
    bytes: u64,
    opened_bytes: usize,
) -> Result<(), FileLimitError> {
    if bytes <= TOTAL_BYTES_MAX.saturating_sub(opened_bytes) as u64 {
        return Ok(());
    }
    Err(FileLimitError::Total { path: path.to_owned(), bytes })
}

#[cfg(test)]
mod tests;
