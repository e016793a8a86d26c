//! The user's files that this process has read, which no output may replace.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use super::links::is_same_file;

/// Paths are kept instead of identities, because the system reuses the identity of a removed file.
static INPUTS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Protects a file that other code reads, such as a library or another process.
pub fn note_input(path: impl AsRef<Path>) {
    INPUTS.lock().unwrap_or_else(PoisonError::into_inner).insert(path.as_ref().to_owned());
}

/// Opens a file that a user has named, and protects it from outputs.
///
/// # Errors
///
/// If the file cannot be opened.
pub fn open_input(path: impl AsRef<Path>) -> io::Result<File> {
    File::open(&path).inspect(|_| note_input(path))
}

/// Reads a file that a user has named, and protects it from outputs.
///
/// # Errors
///
/// If the file cannot be read.
pub fn read_input(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    std::fs::read(&path).inspect(|_| note_input(path))
}

/// Whether this process has read the file at `path`, under any of its names.
#[must_use]
pub fn is_input(path: &Path) -> bool {
    let inputs = INPUTS.lock().unwrap_or_else(PoisonError::into_inner);
    inputs.iter().any(|input| is_same_file(path, input))
}
