//! Files on Linux and macOS.

mod descriptor;

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
    fchown, lchown,
};
use std::path::Path;

use tempfile::TempDir;

use self::descriptor::{Descriptor, duplicate_inherited};
use super::FileIdentity;

/// The error of a write to a terminal that has hung up.
pub(super) const HUNG_UP: i32 = libc::EIO;

const PRIVATE_FILE: u32 = 0o600;
const PRIVATE_DIRECTORY: u32 = 0o700;
const PUBLIC_FILE: u32 = 0o644;

pub(super) fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(PRIVATE_FILE).open(path)
}

pub(super) fn create_public(path: &Path) -> io::Result<File> {
    File::options().write(true).create_new(true).mode(PUBLIC_FILE).open(path)
}

pub(super) fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PRIVATE_DIRECTORY).create(path)
}

pub(super) fn private_temp_directory(prefix: &str) -> io::Result<TempDir> {
    let permissions = Permissions::from_mode(PRIVATE_DIRECTORY);
    tempfile::Builder::new().prefix(prefix).permissions(permissions).tempdir()
}

pub(super) fn restrict_to_owner(path: &Path) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(private_mode(&path.metadata()?)))
}

pub(super) fn is_private(path: &Path) -> io::Result<bool> {
    let metadata = path.metadata()?;
    Ok(metadata.mode() & 0o777 == private_mode(&metadata))
}

fn private_mode(metadata: &Metadata) -> u32 {
    if metadata.is_dir() { PRIVATE_DIRECTORY } else { PRIVATE_FILE }
}

pub(super) fn copy_owner(file: &File, model: &Path) -> io::Result<()> {
    let current = file.metadata()?;
    let wanted = model.metadata()?;
    if current.uid() != wanted.uid() || current.gid() != wanted.gid() {
        fchown(file, Some(wanted.uid()), Some(wanted.gid()))?;
    }
    Ok(())
}

pub(super) fn replace_root_owner(path: &Path, model: &Path) -> io::Result<()> {
    let wanted = model.metadata()?;
    if path.symlink_metadata()?.uid() == 0 && wanted.uid() != 0 {
        lchown(path, Some(wanted.uid()), Some(wanted.gid()))?;
    }
    Ok(())
}

pub(super) fn identity(file: &File) -> io::Result<FileIdentity> {
    let metadata = file.metadata()?;
    Ok(FileIdentity { device: metadata.dev(), inode: metadata.ino() })
}

pub(super) fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.mode() & 0o111 != 0)
}

pub(super) fn read_exact_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    file.read_exact_at(buffer, offset)
}

pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

pub(super) fn check_directory_writable(directory: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(directory, rustix::fs::Access::WRITE_OK)?)
}

/// Locks are advisory on Unix, so an open file never blocks a writer.
pub(super) const fn check_not_in_use(_path: &Path) -> io::Result<()> {
    Ok(())
}

pub(super) fn is_device(path: &Path) -> bool {
    path.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir())
        || Descriptor::named_by(path).is_some()
}

pub(super) fn check_device(path: &Path) -> io::Result<()> {
    match Descriptor::named_by(path) {
        Some(Descriptor::Own(number)) => duplicate_inherited(number).map(drop),
        Some(Descriptor::OfOtherProcess) => {
            Ok(rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?)
        }
        None => Ok(()),
    }
}

pub(super) fn open_output(path: &Path, options: &OpenOptions) -> io::Result<File> {
    match Descriptor::named_by(path) {
        Some(descriptor) => descriptor.open(path, options),
        None => options.open(path),
    }
}

#[cfg(test)]
pub(super) fn share_with_everyone(path: &Path) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o777))
}
