//! File operations for certificates and keys.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use crate::error::{CertError, disk};

pub(crate) fn read_text(path: &Path) -> Result<String, CertError> {
    hyperscale_charset::read(path).map_err(disk(path, "cannot read the file"))
}

/// Writes a file that contains no secret.
pub(crate) fn write_text(path: &Path, text: &str) -> Result<(), CertError> {
    fs::write(path, text).map_err(disk(path, "cannot write the file"))
}

/// Creates a file that only its owner can read. Fails if the file exists, because an existing file
/// would keep its permissions.
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

pub(crate) fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
