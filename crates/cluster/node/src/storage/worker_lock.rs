//! The lock that ties a worker's node ID to one process.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;

use hyperscale_system::files::{identity, open_lock_file};
use hyperscale_worker::LockId;

use crate::error::{NodeError, disk};

/// A worker that was just killed holds its lock until the kernel has freed its memory.
const RELEASED_WITHIN: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The lock on `worker.lock`, which is released when this is dropped.
#[derive(Debug)]
pub(crate) struct WorkerLock {
    /// `None` if this system cannot tell the file from a copy.
    pub(crate) id: Option<LockId>,
    _file: File,
}

impl WorkerLock {
    /// Locks the data directory, and waits briefly if an earlier worker still holds the lock. On a
    /// file system without locks, the result has no ID, so the worker cannot keep its node ID.
    pub(crate) async fn acquire(root: &Path) -> Result<Self, NodeError> {
        let path = root.join("worker.lock");
        let file = open_lock_file(&path).map_err(disk(&path, "cannot create the file"))?;

        let deadline = tokio::time::Instant::now() + RELEASED_WITHIN;
        let boot_id = loop {
            match file.try_lock() {
                Ok(()) => break hyperscale_system::boot_id(),
                Err(TryLockError::Error(error)) => {
                    tracing::warn!(
                        %error,
                        "data directory not locked, so each start has a new node ID"
                    );
                    break None;
                }
                Err(error @ TryLockError::WouldBlock)
                    if tokio::time::Instant::now() >= deadline =>
                {
                    let problem = "another worker is using this directory; give each worker its own \
                                   `--data-dir`, or none";
                    return Err(disk(root, problem)(error.into()));
                }
                Err(TryLockError::WouldBlock) => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        };

        let Some(boot_id) = boot_id else { return Ok(Self { id: None, _file: file }) };

        // The ID names this very file under the running kernel. A copy of the directory has another
        // ID, because locking the copy does not prove that the original worker has ended.
        let identity = identity(&file).map_err(disk(&path, "cannot read the file"))?;
        let id = LockId::new(&boot_id, identity.device, identity.inode);
        Ok(Self { id: Some(id), _file: file })
    }
}
