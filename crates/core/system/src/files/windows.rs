//! Files on Windows.

mod access_list;

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::os::windows::io::AsHandle as _;
use std::path::{Component, Path, Prefix};
use std::time::Duration;

use tempfile::TempDir;
use windows_sys::Win32::Foundation::{
    ERROR_PIPE_NOT_CONNECTED, ERROR_SHARING_VIOLATION, GENERIC_WRITE,
};
use windows_sys::Win32::Storage::FileSystem::DELETE;

use self::access_list::{AccessList, allowed_accounts, current_user};
use super::{FileIdentity, check_names};

/// The error of a write to a console that has been closed.
pub(super) const HUNG_UP: i32 = ERROR_PIPE_NOT_CONNECTED.cast_signed();

/// The account of Windows itself. Like root, it can read any file anyway.
const SYSTEM_ACCOUNT: &str = "S-1-5-18";

/// The types of files that `std::process::Command` can start.
const PROGRAM_EXTENSIONS: [&str; 4] = ["exe", "com", "bat", "cmd"];

const DEVICES: [&str; 5] = ["NUL", "CON", "/dev/null", "/dev/stdout", "/dev/stderr"];

const RENAME_RETRIES: u32 = 20;
const RENAME_PAUSE: Duration = Duration::from_millis(50);

pub(super) fn create_private(path: &Path) -> io::Result<File> {
    // With a colon, the name would add a stream to another file, and share its permissions.
    check_names(path)?;
    AccessList::for_file(&current_user()?)?.create_file(path)
}

pub(super) fn create_public(path: &Path) -> io::Result<File> {
    File::create_new(path)
}

pub(super) fn create_private_directory(path: &Path) -> io::Result<()> {
    let access = AccessList::for_directory(&current_user()?)?;
    let is_missing = |directory: &&Path| !directory.as_os_str().is_empty() && !directory.is_dir();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();

    for directory in missing.into_iter().rev() {
        // Another process may have created it in the meantime.
        if let Err(error) = access.create_directory(directory)
            && !directory.is_dir()
        {
            return Err(error);
        }
    }
    Ok(())
}

pub(super) fn private_temp_directory(prefix: &str) -> io::Result<TempDir> {
    // `tempfile` cannot create a directory with an access control list. Setting the list afterward
    // is sufficient if the directory is still empty.
    let directory = tempfile::Builder::new().prefix(prefix).tempdir()?;
    restrict_to_owner(directory.path())?;

    if fs::read_dir(directory.path())?.next().is_some() {
        return Err(ErrorKind::DirectoryNotEmpty.into());
    }
    Ok(directory)
}

pub(super) fn restrict_to_owner(path: &Path) -> io::Result<()> {
    restrict_to(&current_user()?, path)
}

fn restrict_to(account: &str, path: &Path) -> io::Result<()> {
    let access = if path.metadata()?.is_dir() {
        AccessList::for_directory(account)?
    } else {
        AccessList::for_file(account)?
    };
    access.apply_to(path)
}

pub(super) fn is_private(path: &Path) -> io::Result<bool> {
    let Some(accounts) = allowed_accounts(path)? else { return Ok(false) };
    let user = current_user()?;
    Ok(accounts.iter().all(|account| *account == user || account == SYSTEM_ACCOUNT))
}

pub(super) const fn copy_owner(_file: &File, _model: &Path) -> io::Result<()> {
    Ok(())
}

pub(super) const fn replace_root_owner(_path: &Path, _model: &Path) -> io::Result<()> {
    Ok(())
}

pub(super) fn identity(_file: &File) -> io::Result<FileIdentity> {
    Err(ErrorKind::Unsupported.into())
}

pub(super) fn is_executable(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    PROGRAM_EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)) && path.is_file()
}

pub(super) fn read_exact_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.seek_read(&mut buffer[filled..], offset + filled as u64)? {
            0 => return Err(ErrorKind::UnexpectedEof.into()),
            length => filled += length,
        }
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "Windows has no event for the closing of a file")]
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    // An open source causes a sharing violation, but an open destination only "Access is denied".
    let may_be_open = |error: &io::Error| {
        is_sharing_violation(error) || error.kind() == ErrorKind::PermissionDenied
    };

    for _ in 0..RENAME_RETRIES {
        match fs::rename(from, to) {
            Err(error) if may_be_open(&error) => std::thread::sleep(RENAME_PAUSE),
            result => return result,
        }
    }

    check_sharing(to, DELETE)?;
    fs::rename(from, to)
}

pub(super) fn check_directory_writable(directory: &Path) -> io::Result<()> {
    // Only an attempt covers access control lists, shares, and protected folders alike. Windows
    // removes this file when it is closed.
    tempfile::tempfile_in(directory).map(drop)
}

pub(super) fn check_not_in_use(path: &Path) -> io::Result<()> {
    check_sharing(path, GENERIC_WRITE)
}

/// Fails if another program has opened a file without allowing others this kind of access.
fn check_sharing(path: &Path, access: u32) -> io::Result<()> {
    match File::options().access_mode(access).open(path) {
        Err(error) if is_sharing_violation(&error) => Err(in_use()),
        Ok(_) | Err(_) => Ok(()),
    }
}

fn is_sharing_violation(error: &io::Error) -> bool {
    error.raw_os_error() == Some(ERROR_SHARING_VIOLATION.cast_signed())
}

fn in_use() -> io::Error {
    let message = "the file is open in another program; close it there, or write to another file";
    io::Error::new(ErrorKind::ResourceBusy, message)
}

/// Decides by the name alone, because devices have no metadata.
pub(super) fn is_device(path: &Path) -> bool {
    if let Some(Component::Prefix(prefix)) = path.components().next()
        && let Prefix::DeviceNS(name) = prefix.kind()
    {
        // `\\.\C:\report.html` is an ordinary file.
        return !name.to_string_lossy().ends_with(':');
    }
    DEVICES.iter().any(|device| path.as_os_str().eq_ignore_ascii_case(device))
}

/// Any query about a pipe would connect to its reader.
pub(super) const fn check_device(_path: &Path) -> io::Result<()> {
    Ok(())
}

pub(super) fn open_output(path: &Path, options: &OpenOptions) -> io::Result<File> {
    if is_device(path) {
        return open_device(path);
    }

    check_names(path)?;
    options.open(path).map_err(|error| if is_sharing_violation(&error) { in_use() } else { error })
}

fn open_device(path: &Path) -> io::Result<File> {
    match path.to_str() {
        Some("/dev/stdout") => io::stdout().as_handle().try_clone_to_owned().map(File::from),
        Some("/dev/stderr") => io::stderr().as_handle().try_clone_to_owned().map(File::from),
        Some("/dev/null") => File::options().write(true).open("NUL"),
        _ => File::options().write(true).open(path),
    }
}

#[cfg(test)]
pub(super) fn share_with_everyone(path: &Path) -> io::Result<()> {
    const EVERYONE: &str = "S-1-1-0";
    restrict_to(EVERYONE, path)
}
