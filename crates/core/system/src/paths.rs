//! The user's directories, and the rules for paths that differ between systems.
//!
//! The rules of Windows are functions of text, so that their tests run on every system.

use std::io;
use std::path::{Component, MAIN_SEPARATOR, Path, PathBuf, Prefix};

/// The user's home directory: `HOME`, or the profile directory on Windows.
#[must_use]
pub fn home_directory() -> Option<PathBuf> {
    if cfg!(windows) { std::env::home_dir() } else { path_in_variable("HOME") }
}

/// The directory in which programs keep records, such as a history: `XDG_STATE_HOME`, or else
/// `~/.local/state`, or `%LOCALAPPDATA%` on Windows.
#[must_use]
pub fn state_directory() -> Option<PathBuf> {
    path_in_variable("XDG_STATE_HOME").or_else(|| local_directory(".local/state"))
}

/// The directory in which programs install their parts: `XDG_DATA_HOME`, or else `~/.local/share`,
/// or `%LOCALAPPDATA%` on Windows.
#[must_use]
pub fn data_directory() -> Option<PathBuf> {
    path_in_variable("XDG_DATA_HOME").or_else(|| local_directory(".local/share"))
}

/// The directory of the user's settings: `XDG_CONFIG_HOME`, or else `~/.config`, or `%APPDATA%` on
/// Windows.
#[must_use]
pub fn config_directory() -> Option<PathBuf> {
    path_in_variable("XDG_CONFIG_HOME").or_else(|| {
        if cfg!(windows) {
            path_in_variable("APPDATA").or_else(|| below_home(r"AppData\Roaming"))
        } else {
            below_home(".config")
        }
    })
}

/// Returns the absolute path of an existing file, without links and `..`.
///
/// On Windows, [`std::fs::canonicalize`] returns paths such as `\\?\C:\a`, which differ from those
/// that users and libraries write. This function keeps that prefix only if the path needs it.
///
/// # Errors
///
/// If the file does not exist, or a directory on its path cannot be read.
pub fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    let path = path.as_ref().canonicalize()?;
    let ordinary = path.to_str().and_then(without_verbatim_prefix);
    Ok(ordinary.map_or(path, PathBuf::from))
}

/// Returns a path with `/` as its separator, for text that must be the same on every system.
///
/// A verbatim path, which starts with `\\?\`, stays as it is, because its only separator is `\`.
#[must_use]
pub fn with_slashes(path: &Path) -> String {
    let text = path.to_string_lossy();
    if prefix_of(path).is_some_and(|prefix| prefix.is_verbatim()) {
        return text.into_owned();
    }
    text.replace(MAIN_SEPARATOR, "/")
}

/// Returns a key for comparing the paths of files that may not exist yet. Windows ignores case.
#[must_use]
pub fn comparison_key(path: &Path) -> PathBuf {
    if cfg!(windows) { path.to_string_lossy().to_lowercase().into() } else { path.to_owned() }
}

/// Whether joining `name` to a directory gives an ordinary entry of that directory on this system.
///
/// Check each part of an untrusted path with this. On Windows, even a [`Component::Normal`] can be
/// a drive (`C:a`), a device (`NUL.txt`), or a hidden stream of another file (`a.exe:b`).
#[must_use]
pub fn is_plain_name(name: &str) -> bool {
    if cfg!(windows) {
        is_plain_name_on_windows(name)
    } else {
        !matches!(name, "" | "." | "..") && !name.contains(['/', '\0'])
    }
}

/// Like [`is_plain_name`], with the rules of Windows on every system.
#[must_use]
pub fn is_plain_name_on_windows(name: &str) -> bool {
    let is_reserved = |character: char| character < ' ' || r#"<>:"/\|?*"#.contains(character);
    // Windows drops the dots and spaces at the end of a name.
    let is_shortened = name.ends_with(['.', ' ']);

    !(name.is_empty() || name.contains(is_reserved) || is_shortened || is_device_name(name))
}

/// Whether a path starts with a network share or a device, such as `\\host\share` or `\\.\pipe`.
///
/// Merely looking up such a path makes Windows log in to the host as the user, so an untrusted path
/// must be checked before [`canonicalize`].
#[must_use]
pub fn is_share_or_device(path: &Path) -> bool {
    match prefix_of(path) {
        Some(Prefix::Disk(_)) => false,
        Some(_) => true,
        // The standard library does not parse the prefix of the kernel's own paths.
        None => cfg!(windows) && path.starts_with(r"\??"),
    }
}

/// Returns the path of a program with the file name that it has on Unix: `K6.EXE` becomes `k6`.
#[must_use]
pub fn without_program_extension(program: &Path) -> PathBuf {
    match program.file_name() {
        Some(name) if cfg!(windows) => {
            let name = name.to_string_lossy().to_ascii_lowercase();
            program.with_file_name(name.strip_suffix(".exe").unwrap_or(&name))
        }
        Some(_) | None => program.to_owned(),
    }
}

fn path_in_variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn below_home(path: &str) -> Option<PathBuf> {
    Some(home_directory()?.join(path))
}

/// Windows has one directory for all files that do not follow the user to other machines.
fn local_directory(path_on_unix: &str) -> Option<PathBuf> {
    if cfg!(windows) {
        path_in_variable("LOCALAPPDATA").or_else(|| below_home(r"AppData\Local"))
    } else {
        below_home(path_on_unix)
    }
}

fn prefix_of(path: &Path) -> Option<Prefix<'_>> {
    match path.components().next()? {
        Component::Prefix(prefix) => Some(prefix.kind()),
        _ => None,
    }
}

/// Returns the ordinary form of a verbatim Windows path, if that names the same file. Its length
/// does not matter, because the standard library adds the prefix to long paths again.
fn without_verbatim_prefix(path: &str) -> Option<String> {
    let path = path.strip_prefix(r"\\?\")?;
    let (root, names) = path.split_once('\\')?;
    if !names.split_terminator('\\').all(is_plain_name_on_windows) {
        return None;
    }

    match root.as_bytes() {
        b"UNC" => Some(format!(r"\\{names}")),
        [_drive, b':'] => Some(path.to_owned()),
        _volume_id => None,
    }
}

/// Before Windows 11, these names mean a device in every directory, and with any extension.
fn is_device_name(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).trim_end_matches(' ').to_ascii_uppercase();
    match stem.strip_suffix(|digit: char| matches!(digit, '1'..='9' | '¹' | '²' | '³')) {
        Some(port) => matches!(port, "COM" | "LPT"),
        None => matches!(stem.as_str(), "CON" | "PRN" | "AUX" | "NUL" | "CONIN$" | "CONOUT$"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verbatim_prefix_is_removed_only_if_the_path_keeps_its_meaning() {
        for (path, ordinary) in [
            (r"\\?\C:\load tests\a.js", Some(r"C:\load tests\a.js")),
            (r"\\?\C:\", Some(r"C:\")),
            (r"\\?\UNC\host\share\a.js", Some(r"\\host\share\a.js")),
            (r"\\?\C:\tests\nul.js", None),
            (r"\\?\C:\tests.\a.js", None),
            (r"\\?\Volume{1}\a.js", None),
            ("/tests/a.js", None),
        ] {
            assert_eq!(without_verbatim_prefix(path).as_deref(), ordinary, "{path}");
        }
    }

    #[test]
    fn drives_streams_and_devices_are_not_plain_names_on_windows() {
        for name in ["C:a", "a.exe:b", r"..\a", ".. ", "a.", "nul", "Con .tar.gz", "COM1", "lpt²"]
        {
            assert!(!is_plain_name_on_windows(name), "{name}");
            assert_eq!(is_plain_name(name), cfg!(unix), "{name}");
        }
        for name in ["a b.csv", ".env", "null", "com", "COM10", "con1", "Åsa"] {
            assert!(is_plain_name_on_windows(name) && is_plain_name(name), "{name}");
        }
        for name in ["", ".", "..", "a/b"] {
            assert!(!is_plain_name_on_windows(name) && !is_plain_name(name), "{name}");
        }
    }

    #[test]
    fn a_canonical_path_can_be_written_with_slashes() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a b.csv");
        std::fs::write(&file, "name").unwrap();

        let written = with_slashes(&canonicalize(&file).unwrap());

        assert!(written.ends_with("/a b.csv") && !written.contains(['\\', '?']), "{written}");
        assert_eq!(std::fs::read_to_string(written).unwrap(), "name");
    }

    #[test]
    fn only_windows_has_paths_of_shares_and_devices() {
        for path in [r"\\host\share\a", "//host/share", r"\\.\pipe\a", r"\??\UNC\host\share"] {
            assert_eq!(is_share_or_device(Path::new(path)), cfg!(windows), "{path}");
        }
        for path in [r"C:\a", "/a", r"a\b"] {
            assert!(!is_share_or_device(Path::new(path)), "{path}");
        }
    }

    #[test]
    fn only_windows_ignores_case_and_the_extension_of_programs() {
        let program = without_program_extension(Path::new("Tools/K6.EXE"));
        let [upper, lower] = ["A.csv", "a.csv"].map(|name| comparison_key(Path::new(name)));

        assert_eq!(program, Path::new(if cfg!(windows) { "Tools/k6" } else { "Tools/K6.EXE" }));
        assert_eq!(upper == lower, cfg!(windows));
    }
}
