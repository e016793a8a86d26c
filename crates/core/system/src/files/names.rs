//! The names that Windows does not allow for files. Unix allows them all.
//!
//! Some of these names cause no error, but lose data. `run-12:30.html` is a hidden stream of the
//! file `run-12`, and `nul.csv` is the null device on Windows 10.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::io;
use std::path::{Component, Path};

use crate::paths::is_plain_name;

/// Checks that this system allows a name for a file or directory. A drive (`C:`) is invalid.
///
/// # Errors
///
/// If the name is invalid. The message suggests another one.
pub fn check_name(name: &OsStr) -> io::Result<()> {
    let name = name.to_string_lossy();
    let valid = to_valid_name(&name);
    if valid == name {
        return Ok(());
    }

    let message = format!("Windows does not allow the file name `{name}`; use `{valid}` instead");
    Err(io::Error::new(io::ErrorKind::InvalidFilename, message))
}

/// Checks the name of each directory and of the file in a path.
///
/// # Errors
///
/// If a name is invalid.
pub fn check_names(path: &Path) -> io::Result<()> {
    for component in path.components() {
        if let Component::Normal(name) = component {
            check_name(name)?;
        }
    }
    Ok(())
}

/// Returns the name of a file or directory, with underscores where this system requires a change.
#[must_use]
pub fn to_valid_name(name: &str) -> Cow<'_, str> {
    if !cfg!(windows) || is_plain_name(name) {
        return name.into();
    }

    let mut valid = name.replace(|c: char| c < ' ' || r#"<>:"/\|?*"#.contains(c), "_");
    if valid.ends_with(['.', ' ']) {
        valid.push('_');
    }
    // Only the name of a device can still be invalid.
    if !is_plain_name(&valid) {
        valid.insert(0, '_');
    }
    valid.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_drives_and_devices_get_other_names_only_on_windows() {
        for (name, valid) in [
            ("run-12:30.html", "run-12_30.html"),
            ("C:", "C_"),
            ("why?\n.png", "why__.png"),
            (".. ", ".. _"),
            ("report.", "report._"),
            ("nul.csv", "_nul.csv"),
            ("Aux .json.gz", "_Aux .json.gz"),
            ("com1", "_com1"),
        ] {
            assert_eq!(to_valid_name(name), if cfg!(windows) { valid } else { name });
        }
    }

    #[test]
    fn ordinary_names_stay_as_they_are() {
        for name in ["my report.html", ".gitignore", "null.csv", "com.json", "com10", "größe"] {
            assert_eq!(to_valid_name(name), name);
        }
    }
}
