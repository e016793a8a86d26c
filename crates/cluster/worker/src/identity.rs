//! Decides whether a starting worker may keep the node ID in its data directory.
//!
//! When a known ID connects again with a higher incarnation, the leader concludes that the earlier
//! process has ended, and hands out its load at once. If the directory was copied, as with a VM
//! image, that process may still run, and the target would receive the load twice.

/// Identifies the file that a worker keeps locked while it runs. A copy of the file differs in its
/// inode, or in the kernel that holds the lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LockId(pub String);

impl LockId {
    /// `boot_id` differs between machines, and changes when a machine restarts.
    #[must_use]
    pub fn new(boot_id: &str, device: u64, inode: u64) -> Self {
        Self(format!("{boot_id}/{device}/{inode}"))
    }
}

/// Whether the previous process with the stored ID has certainly ended. That is so only if this
/// process now holds the very same lock. A worker stores nothing else, so a new ID is always safe.
#[must_use]
pub fn may_keep_node_id(previous: Option<&LockId>, held: Option<&LockId>) -> bool {
    held.is_some() && held == previous
}
