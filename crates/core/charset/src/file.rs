//! Reading text files from disk.

use std::io::{self, Read};
use std::path::Path;

use crate::decode;

/// Reads a Unicode text file. Its lines end with `\n`.
///
/// # Errors
///
/// An I/O error, or [`io::ErrorKind::InvalidData`] with the line that is not Unicode.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    read_from(std::fs::File::open(path)?)
}

/// The same as [`read`], from an open file.
///
/// # Errors
///
/// Those of [`read`].
pub fn read_from(mut file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.with_line_feeds().into_owned())
}
