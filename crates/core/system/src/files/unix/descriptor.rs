//! Paths that name an open file descriptor, such as `/dev/stdout` and `/dev/fd/3`.
//!
//! On Linux, they are links to the open file. Opening one starts at a new position in that file, so
//! the writes would overwrite those that go through the descriptor, and the other way around.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use rustix::fs::{OFlags, fcntl_getfl};

use crate::files::links::link_chain;

const OWN_DIRECTORIES: [&str; 3] = ["/dev/fd", "/proc/self/fd", "/proc/thread-self/fd"];

pub(super) enum Descriptor {
    Own(RawFd),
    /// For example, `/proc/1/fd/1` is the log of a container.
    OfOtherProcess,
}

impl Descriptor {
    /// Returns the descriptor that a path names, directly or through links. It may be closed.
    pub(super) fn named_by(path: &Path) -> Option<Self> {
        link_chain(path).find_map(|path| Self::named_directly_by(&path))
    }

    fn named_directly_by(path: &Path) -> Option<Self> {
        let number = path.file_name()?.to_str()?.parse().ok()?;
        let directory = Path::new(".").join(path.parent()?).canonicalize().ok()?;

        let is_own = OWN_DIRECTORIES
            .iter()
            .any(|own| Path::new(own).canonicalize().is_ok_and(|own| own == directory));
        if is_own {
            return Some(Self::Own(number));
        }

        let lists_descriptors = directory.starts_with("/proc") && directory.ends_with("fd");
        lists_descriptors.then_some(Self::OfOtherProcess)
    }

    /// Opens the descriptor, which `path` names, and keeps what has been written to it.
    pub(super) fn open(self, path: &Path, options: &OpenOptions) -> io::Result<File> {
        let Self::Own(number) = self else { return File::options().append(true).open(path) };
        let file = duplicate_inherited(number)?;

        // Pipes and terminals have no position. A duplicate would share their nonblocking mode, in
        // which a large write fails.
        let kind = file.metadata()?.file_type();
        if kind.is_fifo() || kind.is_char_device() { options.open(path) } else { Ok(file) }
    }
}

/// Duplicates a writable descriptor with which this process was started. Any other number could
/// belong to one of the program's own files or connections.
#[expect(unsafe_code, reason = "no safe interface takes the number of a descriptor")]
pub(super) fn duplicate_inherited(number: RawFd) -> io::Result<File> {
    // SAFETY: the call takes integers, and accesses no memory.
    let flags = unsafe { libc::fcntl(number, libc::F_GETFD) };
    // All that this program opens is closed on `exec`, which an inherited descriptor has survived.
    if flags == -1 || flags & libc::FD_CLOEXEC != 0 {
        return Err(not_writable(number));
    }

    // SAFETY: the descriptor is open, and nothing in this program closes an inherited one.
    let descriptor = unsafe { BorrowedFd::borrow_raw(number) };
    if !fcntl_getfl(descriptor)?.intersects(OFlags::WRONLY | OFlags::RDWR) {
        return Err(not_writable(number));
    }
    descriptor.try_clone_to_owned().map(File::from)
}

fn not_writable(number: RawFd) -> io::Error {
    let message =
        format!("descriptor {number} is not open for writing; redirect it with `{number}> FILE`");
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
