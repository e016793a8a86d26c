//! Private files, durable renames, and the files and devices that receive a user's output.
//!
//! A command reads the user's files with [`open_input`], and writes them through an [`OutputFile`].
//! That is how no output can destroy an input, or another output.
//!
//! A *private* file or directory is accessible only to its owner. On Unix, it has the mode 0600 or
//! 0700. On Windows, its access control list names only the current user, and inherits nothing.
//!
//! A file system without permissions, such as FAT, ignores this on both systems. Creating a private
//! file there succeeds, because a USB drive is a reasonable place for the key of a CA.

mod inputs;
mod links;
mod location;
mod names;
mod output;
#[cfg(test)]
mod tests;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::fs::File;
use std::io;
use std::path::Path;

use tempfile::TempDir;

pub use self::inputs::{is_input, note_input, open_input, read_input};
pub use self::links::follow_links;
pub use self::location::is_same_destination;
pub use self::names::{check_name, check_names, to_valid_name};
pub use self::output::{ClaimError, OutputFile, Readers, Replacement, recheck_claims};
#[cfg(unix)]
use self::unix as platform;
#[cfg(windows)]
use self::windows as platform;

/// Whether a file can be removed or replaced while it is mapped into memory.
pub const CAN_REMOVE_MAPPED_FILES: bool = cfg!(unix);

/// Tells a file from all others under the running kernel, including its copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileIdentity {
    /// The number of the file system.
    pub device: u64,
    /// The number of the file within its file system.
    pub inode: u64,
}

/// Creates a file that is private from the start, and opens it for writing.
///
/// # Errors
///
/// If the file cannot be created. It must not exist, because it would keep its permissions.
pub fn create_private(path: &Path) -> io::Result<File> {
    platform::create_private(path)
}

/// Creates a file that others may read, and opens it for writing. On Unix, only its owner may
/// change it. On Windows, it has the permissions of its directory.
///
/// # Errors
///
/// If the file exists, or cannot be created.
pub fn create_public(path: &Path) -> io::Result<File> {
    platform::create_public(path)
}

/// Creates a private directory and its missing parents. Existing ones keep their permissions.
///
/// # Errors
///
/// If a directory cannot be created.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    platform::create_private_directory(path)
}

/// Creates a private temporary directory, whose name begins with `prefix`.
///
/// # Errors
///
/// If the directory cannot be created.
pub fn private_temp_directory(prefix: &str) -> io::Result<TempDir> {
    platform::private_temp_directory(prefix)
}

/// Makes an existing file or directory private. On Windows, a directory protects only the files
/// that are created in it afterward.
///
/// # Errors
///
/// If the permissions cannot be changed.
pub fn restrict_to_owner(path: &Path) -> io::Result<()> {
    platform::restrict_to_owner(path)
}

/// Whether a file or directory is private.
///
/// # Errors
///
/// If its permissions cannot be read.
pub fn is_private(path: &Path) -> io::Result<bool> {
    platform::is_private(path)
}

/// Gives a file the Unix user and group of `model`. Files on Windows have neither.
///
/// # Errors
///
/// If they differ, and this process may not change them.
pub fn copy_owner(file: &File, model: &Path) -> io::Result<()> {
    platform::copy_owner(file, model)
}

/// If `path` belongs to root, gives it the Unix user and group of `model`. Windows has no root.
///
/// # Errors
///
/// If the owner cannot be read or changed.
pub fn replace_root_owner(path: &Path, model: &Path) -> io::Result<()> {
    platform::replace_root_owner(path, model)
}

/// Returns the identity of an open file.
///
/// # Errors
///
/// If the system does not report it. On Windows, the error is [`io::ErrorKind::Unsupported`].
pub fn identity(file: &File) -> io::Result<FileIdentity> {
    platform::identity(file)
}

/// Whether a path names a program: by its mode on Unix, and by its extension on Windows.
#[must_use]
pub fn is_executable(path: &Path) -> bool {
    platform::is_executable(path)
}

/// Fills `buffer` from an offset in a file. On Windows, this also moves the file's cursor.
///
/// # Errors
///
/// If the file cannot be read, or ends too early.
pub fn read_exact_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    platform::read_exact_at(file, buffer, offset)
}

/// Opens or creates a file that serves only as a lock, without locking it.
///
/// # Errors
///
/// If the file cannot be opened.
pub fn open_lock_file(path: &Path) -> io::Result<File> {
    // Windows cannot lock a handle that only appends. Its locks also forbid changes, so the file
    // is not truncated.
    File::options().write(true).create(true).truncate(false).open(path)
}

/// Renames a file or directory, and atomically replaces any file at `to`. On Windows, this waits
/// up to a second for other programs, such as virus scanners, to close both.
///
/// # Errors
///
/// If the rename fails.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    platform::rename(from, to)
}

/// Makes the content of a closed file durable.
///
/// # Errors
///
/// If the file cannot be opened or synced.
pub fn sync_file(path: &Path) -> io::Result<()> {
    // Windows syncs only handles with write access.
    File::options().read(true).write(cfg!(windows)).open(path)?.sync_all()
}

/// Makes the renames and removals in a directory durable, as far as the system allows.
///
/// Windows has no documented way to do so. The journal of NTFS keeps each rename atomic, but a
/// power failure may undo the most recent ones.
///
/// # Errors
///
/// If the directory cannot be opened or synced.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    if cfg!(windows) { path.metadata().map(drop) } else { File::open(path)?.sync_all() }
}

/// Checks that this process may create files in a directory.
///
/// # Errors
///
/// If it may not.
pub fn check_directory_writable(directory: &Path) -> io::Result<()> {
    platform::check_directory_writable(directory)
}

/// Checks that no other program blocks writes to a file, as Excel does on Windows.
///
/// # Errors
///
/// Only if one does. A missing file is not in use.
pub fn check_not_in_use(path: &Path) -> io::Result<()> {
    platform::check_not_in_use(path)
}

/// Whether a path names a device, a pipe, or a descriptor, which can be written but not replaced.
/// A descriptor, such as `/dev/stdout`, counts even if it is redirected to a regular file.
///
/// On Windows, these are `NUL`, `CON`, and paths such as `\\.\pipe\name`. So that commands work
/// unchanged, `/dev/null`, `/dev/stdout`, and `/dev/stderr` have their Unix meaning there, too.
#[must_use]
pub fn is_device(path: &Path) -> bool {
    platform::is_device(path)
}

/// Checks a [device](is_device) without opening it, which the reader of a pipe would notice.
///
/// # Errors
///
/// If the path names a descriptor that is not open for writing.
pub fn check_device(path: &Path) -> io::Result<()> {
    platform::check_device(path)
}

/// Whether a write has failed because of a closed pipe, or a terminal that hung up.
#[must_use]
pub fn is_reader_gone(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe || error.raw_os_error() == Some(platform::HUNG_UP)
}
