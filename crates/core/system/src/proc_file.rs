//! Reads the files in `/proc`.

/// Returns the text of a file, or `None` if the system does not provide it.
pub(crate) fn read(path: &str) -> Option<String> {
    // On Windows, the path would name an ordinary folder of the current drive.
    if cfg!(windows) {
        return None;
    }

    // The names of mounts and programs need not be UTF-8.
    Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned())
}
