//! Replaces and removes single files. A crash leaves either the old content or the new one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use hyperscale_system::files::{create_private, rename, sync_directory};

use crate::error::{NodeError, disk};

/// Creates or replaces a file atomically, and returns once the new content is durable.
pub(crate) fn put(path: &Path, bytes: &[u8]) -> Result<(), NodeError> {
    write_and_rename(path, bytes, |temporary| File::create(temporary))
        .map_err(disk(path, "cannot write the file"))
}

/// Like [`put`], for a file that only its owner may read.
pub(crate) fn put_secret(path: &Path, bytes: &[u8]) -> Result<(), NodeError> {
    write_and_rename(path, bytes, recreate_private).map_err(disk(path, "cannot write the file"))
}

/// Creates a private file in the place of any that a crash has left behind.
fn recreate_private(path: &Path) -> io::Result<File> {
    if path.exists() {
        fs::remove_file(path)?;
    }
    create_private(path)
}

fn write_and_rename(
    path: &Path,
    bytes: &[u8],
    create: fn(&Path) -> io::Result<File>,
) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = PathBuf::from(temporary);

    let mut file = create(&temporary)?;
    if let Err(error) = file.write_all(bytes).and_then(|()| file.sync_all()) {
        // The part that was written would keep a full disk full.
        drop(file);
        return fs::remove_file(&temporary).and(Err(error));
    }

    // The rename is durable only once the directory is synced.
    rename(&temporary, path)?;
    match path.parent() {
        Some(directory) => sync_directory(directory),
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
