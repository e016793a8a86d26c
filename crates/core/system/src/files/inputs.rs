//! The user's files that this process has read, which no output may replace.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use super::is_device;
use super::location::Location;

static INPUTS: Mutex<BTreeSet<Location>> = Mutex::new(BTreeSet::new());

/// Protects a file that other code reads, such as a library or another process.
pub fn note_input(path: impl AsRef<Path>) {
    // On Windows, any query about a pipe connects to it. On Unix, `/dev/stdin` may be a file.
    if cfg!(windows) && is_device(path.as_ref()) {
        return;
    }
    let location = Location::of(path.as_ref());
    INPUTS.lock().unwrap_or_else(PoisonError::into_inner).insert(location);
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
    Location::of_output(path).is_some_and(|location| {
        let inputs = INPUTS.lock().unwrap_or_else(PoisonError::into_inner);
        inputs.iter().any(|input| input.is_same_file(&location))
    })
}
