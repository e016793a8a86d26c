//! A file that a process keeps locked for as long as it lives.
//!
//! The kernel releases the lock only when the last thread has ended, however that happens. So a
//! file that exists and is not locked proves the death of its process, also to other containers
//! that share the directory. A missing file proves nothing.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

const PREFIX: &str = "hyperscale-alive-";

/// The lock file of this process. Dropping it removes the file.
#[derive(Debug)]
pub struct LivenessLock {
    path: PathBuf,
    _lock: File,
}

impl LivenessLock {
    /// Creates and locks the file for a random `token`.
    ///
    /// # Errors
    ///
    /// If the directory is not writable, or has no locks.
    pub fn create(directory: &Path, token: u64) -> io::Result<Self> {
        let path = path_of(directory, token);
        let file = File::create_new(&path)?;
        let locked = file.lock();

        // If locking has failed, dropping this removes the file, which would otherwise prove a death.
        let lock = Self { path, _lock: file };
        locked.map(|()| lock)
    }

    /// Whether the process with this token has certainly ended.
    #[must_use]
    pub fn has_ended(directory: &Path, token: u64) -> bool {
        is_abandoned(&path_of(directory, token))
    }

    /// Removes the files of processes that have ended, as far as this user may.
    pub fn remove_abandoned(directory: &Path) {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let lock_files =
            entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX));
        for path in lock_files.map(|entry| entry.path()).filter(|path| is_abandoned(path)) {
            drop(std::fs::remove_file(path)); // Those of other users are theirs to remove.
        }
    }

    /// The same text for all processes of one running kernel.
    #[must_use]
    pub fn host() -> String {
        crate::boot_id().unwrap_or_else(crate::host_name)
    }
}

impl Drop for LivenessLock {
    fn drop(&mut self) {
        drop(std::fs::remove_file(&self.path)); // The next worker removes it otherwise.
    }
}

fn path_of(directory: &Path, token: u64) -> PathBuf {
    directory.join(format!("{PREFIX}{token:016x}"))
}

fn is_abandoned(path: &Path) -> bool {
    // Opening a pipe of that name would block.
    let is_file = path.symlink_metadata().is_ok_and(|metadata| metadata.is_file());
    is_file && File::open(path).is_ok_and(|file| file.try_lock_shared().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_without_its_lock_proves_a_death() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let _alive = LivenessLock::create(directory, 1).unwrap();
        File::create(path_of(directory, 2)).unwrap();
        let ended = || [1, 2, 3].map(|token| LivenessLock::has_ended(directory, token));

        assert_eq!(ended(), [false, true, false]);

        LivenessLock::remove_abandoned(directory);
        assert_eq!([1, 2].map(|token| path_of(directory, token).exists()), [true, false]);
    }
}
