//! Symbolic links whose target may not exist yet.

use std::io;
use std::iter::successors;
use std::path::{Path, PathBuf};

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
