//! File operations for certificates and keys.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use hyperscale_system::files;

use crate::error::{CertError, disk};

/// Reads a certificate or a key.
///
/// # Errors
///
/// If the file cannot be read, or is not text.
pub fn read_text(path: &Path) -> Result<String, CertError> {
    hyperscale_charset::read(path).map_err(|error| unreadable(path, error))
}

pub(crate) fn read_if_exists(path: &Path) -> Result<Option<String>, CertError> {
    match hyperscale_charset::read(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if is_absent(&error) => Ok(None),
        Err(error) => Err(unreadable(path, error)),
    }
}

/// Bytes that are not text make a file invalid, like any other damage to its content.
fn unreadable(path: &Path, error: io::Error) -> CertError {
    if error.kind() == io::ErrorKind::InvalidData {
        return CertError::Invalid(format!("{}: {error}", path.display()));
    }
    disk(path, "cannot read the file")(error)
}

/// The entries of a directory, which has none if it does not exist.
pub(crate) fn list_directory(directory: &Path) -> Result<Vec<PathBuf>, CertError> {
    let paths: io::Result<Vec<PathBuf>> = fs::read_dir(directory)
        .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect());
    match paths {
        Err(error) if is_absent(&error) => Ok(Vec::new()),
        paths => paths.map_err(disk(directory, "cannot read the directory")),
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Writes a file that contains no secret.
pub(crate) fn write_text(path: &Path, text: &str) -> Result<(), CertError> {
    fs::write(path, text).map_err(disk(path, "cannot write the file"))
}

pub(crate) fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

pub(crate) fn remove_file(path: &Path) -> Result<(), CertError> {
    remove_if_exists(path).map_err(disk(path, "cannot remove the file"))
}

/// Creates a directory that only its owner can enter, unless it exists.
pub(crate) fn create_private_directory(path: &Path) -> Result<(), CertError> {
    files::create_private_directory(path).map_err(disk(path, "cannot create the directory"))
}

/// Atomically and durably writes a file that contains no secret, while nodes may be reading it.
pub(crate) fn replace_text(path: &Path, text: &str) -> Result<(), CertError> {
    let write = || -> io::Result<()> {
        let temporary = path.with_extension(format!("{}.part", std::process::id()));
        remove_if_exists(&temporary)?;

        let mut file = files::create_public(&temporary)?;
        file.write_all(text.as_bytes())?;
        inherit_owner(&temporary);
        file.sync_all()?;
        rename_durably(&temporary, path)
    };
    write().map_err(disk(path, "cannot write the file"))
}

pub(crate) fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    files::rename(from, to)?;
    files::sync_directory(directory_of(to))
}

/// Gives what root has created to the owner of its directory. An operator may use `sudo` on the
/// directory of a node that runs as another user.
pub(crate) fn inherit_owner(path: &Path) {
    // Root may lack this permission in a container, where the node has the same user anyway.
    if let Err(error) = files::replace_root_owner(path, directory_of(path)) {
        tracing::warn!(path = %path.display(), %error, "cannot change the owner");
    }
}

fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_not_text_is_invalid() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), b"-----BEGIN\0").unwrap();

        assert!(matches!(read_text(file.path()), Err(CertError::Invalid(_))));
        assert!(matches!(read_if_exists(file.path()), Err(CertError::Invalid(_))));
    }
}
