//! Replaces and removes single files. A crash leaves either the old content or the new one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use crate::error::{NodeError, disk};

/// Creates or replaces a file atomically, and returns once the new content is durable.
pub(crate) fn put(path: &Path, bytes: &[u8]) -> Result<(), NodeError> {
    write_and_rename(path, bytes, 0o666).map_err(disk(path, "cannot write the file"))
}

/// Like [`put`], for a file that only its owner may read.
pub(crate) fn put_secret(path: &Path, bytes: &[u8]) -> Result<(), NodeError> {
    write_and_rename(path, bytes, 0o600).map_err(disk(path, "cannot write the file"))
}

fn write_and_rename(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = PathBuf::from(temporary);

    let mut file =
        File::options().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;

    // The rename is durable only once the directory is synced.
    fs::rename(&temporary, path)?;
    match path.parent() {
        Some(directory) => File::open(directory)?.sync_all(),
        None => Ok(()),
    }
}

/// Removes a file if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), NodeError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(disk(path, "cannot remove the file")(error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}
