//! The directory of a playground.

use std::path::Path;

use crate::{Error, Kind, cannot, control, state};

/// Creates the directory, accessible only to this user. Leftovers of a dead playground are removed
/// if it is the default directory (`is_usual`).
pub async fn prepare(directory: &Path, is_usual: bool) -> Result<(), Error> {
    let shown = directory.display();
    let is_empty = std::fs::read_dir(directory).map_or(true, |mut all| all.next().is_none());
    if !is_empty {
        if control::is_running(directory).await {
            let message = format!(
                "a playground runs in {shown} already: interrupt it first, or name another place \
                 with --dir"
            );
            return Err(Error::new(Kind::Invalid, message));
        }
        let left = state::left_over(directory);
        if !left.is_empty() {
            let message = format!(
                "a playground in {shown} has died and left nodes behind: end {} and remove {shown}",
                left.join(", ")
            );
            return Err(Error::new(Kind::Invalid, message));
        }
        if !is_usual {
            let message = format!("{shown} is not empty: name a directory that is, or a new one");
            return Err(Error::new(Kind::Invalid, message));
        }
        std::fs::remove_dir_all(directory).map_err(|error| cannot(directory, error))?;
    }
    let mut builder = std::fs::DirBuilder::new();
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(directory).map_err(|error| cannot(directory, error))
}
