//! The several names that a file can have, even if it does not exist yet.

use std::io;
use std::iter::successors;
use std::path::{Path, PathBuf};

use super::is_device;
use crate::paths::{canonicalize, comparison_key};

/// Ends a loop of links. No system follows this many.
const CHAIN_LENGTH_MAX: usize = 128;

/// Returns the file that a symbolic link leads to, even if that file is missing. Any other path is
/// returned as it is.
///
/// # Errors
///
/// If the system would not follow the link, for example because it is part of a loop.
pub fn follow_links(path: &Path) -> io::Result<PathBuf> {
    // Linux refuses to follow another user's link in a directory such as `/tmp`. Reading the links
    // must not bypass that protection.
    if path.is_symlink() {
        path.try_exists()?;
    }
    Ok(link_chain(path).last().unwrap_or_else(|| path.to_owned()))
}

/// Yields a path, and then the target of each link in turn.
pub(super) fn link_chain(path: &Path) -> impl Iterator<Item = PathBuf> {
    successors(Some(path.to_owned()), |link| Some(link.parent()?.join(link.read_link().ok()?)))
        .take(CHAIN_LENGTH_MAX)
}

/// Whether two paths lead to one existing, regular file, by symbolic or hard links or directly.
pub(super) fn is_same_file(left: &Path, right: &Path) -> bool {
    // The comparison opens both files, which the other end of a pipe would notice.
    left.is_file()
        && right.is_file()
        && same_file::is_same_file(left, right)
            .unwrap_or_else(|_unreadable| resolved(left) == resolved(right))
}

/// Whether writing to one path would change the file at the other one.
#[must_use]
pub fn is_same_destination(left: &Path, right: &Path) -> bool {
    let are_files = !is_device(left) && !is_device(right);
    are_files && (resolved(left) == resolved(right) || is_same_file(left, right))
}

/// Returns a path that is equal for all spellings of a file, even if the file does not exist yet.
fn resolved(path: &Path) -> PathBuf {
    let path = Path::new(".").join(follow_links(path).as_deref().unwrap_or(path));
    if let Ok(existing) = canonicalize(&path) {
        return comparison_key(&existing);
    }

    let folder = path.parent().and_then(|folder| canonicalize(folder).ok());
    let new_file = folder.zip(path.file_name()).map(|(folder, name)| folder.join(name));
    comparison_key(&new_file.unwrap_or(path))
}
