//! Recognizes a file under any of its names, even if it does not exist yet.

use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::{follow_links, is_device};
use crate::paths::{canonicalize, comparison_key};

/// The file that a path leads to. Comparing two locations rarely needs the disk, so a suite can
/// compare thousands of them with each other.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Location {
    /// Equal for all spellings of the path, and for its symbolic links.
    resolved: PathBuf,
    /// The size and the time of change of a regular file, which its hard links share.
    stamp: Option<(u64, Option<SystemTime>)>,
}

impl Location {
    pub(super) fn of(path: &Path) -> Self {
        let file = path.metadata().ok().filter(Metadata::is_file);
        Self {
            resolved: resolved(path),
            stamp: file.map(|file| (file.len(), file.modified().ok())),
        }
    }

    /// Returns `None` for a device, which holds no data.
    pub(super) fn of_output(path: &Path) -> Option<Self> {
        (!is_device(path)).then(|| Self::of(path))
    }

    pub(super) fn is_same_file(&self, other: &Self) -> bool {
        let may_be_linked = self.stamp.is_some() && self.stamp == other.stamp;
        self.resolved.as_os_str() == other.resolved.as_os_str()
            || (may_be_linked
                && same_file::is_same_file(&self.resolved, &other.resolved).is_ok_and(|same| same))
    }
}

/// Whether writing to one path would change the file at the other one.
#[must_use]
pub fn is_same_destination(left: &Path, right: &Path) -> bool {
    let locations = Location::of_output(left).zip(Location::of_output(right));
    locations.is_some_and(|(left, right)| left.is_same_file(&right))
}

fn resolved(path: &Path) -> PathBuf {
    let path = Path::new(".").join(follow_links(path).as_deref().unwrap_or(path));
    if let Ok(existing) = canonicalize(&path) {
        return comparison_key(&existing);
    }

    let folder = path.parent().and_then(|folder| canonicalize(folder).ok());
    let new_file = folder.zip(path.file_name()).map(|(folder, name)| folder.join(name));
    comparison_key(&new_file.unwrap_or(path))
}
