//! Errors of files with certificates and keys.

use std::io;
use std::path::Path;

/// A certificate or key cannot be created, read, or changed.
#[derive(Debug, thiserror::Error)]
pub enum CertError {
    /// A file or directory cannot be used.
    #[error("{path}: {what}")]
    Disk {
        /// The file or directory.
        path: String,
        /// The operation that failed.
        what: &'static str,
        /// The system's error.
        source: io::Error,
    },
    /// The system has no random numbers for a key.
    #[error("cannot get random numbers from the operating system")]
    Random(#[source] io::Error),
    /// An argument or the content of a file is invalid.
    #[error("{0}")]
    Invalid(String),
}

/// Returns a function for `map_err` that adds the file and the failed operation to an I/O error.
pub(crate) fn disk(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> CertError {
    let path = path.display().to_string();
    move |source| CertError::Disk { path, what, source }
}
