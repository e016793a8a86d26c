//! The files of a node.

pub(crate) mod checkpoints;
pub(crate) mod directory;
pub(crate) mod files;
pub(crate) mod identity;
pub(crate) mod mapped;
pub(crate) mod migration;
pub(crate) mod seal;
pub(crate) mod shared_blobs;
pub(crate) mod worker_lock;
