//! Keeps the repository free of files that Git cannot check out on Windows or macOS.

use std::collections::BTreeSet;
use std::fs;

use hyperscale_system::paths::is_plain_name_on_windows;

use crate::tree::{root, shown};

const FOLDERS: [&str; 8] =
    ["crates", "docs", "examples", "packaging", "patches", "site", "skills", "testing"];
/// What builds and installs leave behind.
const UNTRACKED: [&str; 3] = ["__pycache__", "node_modules", "target"];
/// Git for Windows allows 260 characters by default, including the folder of the clone.
const PATH_BYTES_MAX: usize = 140;

#[test]
fn every_file_can_be_checked_out_on_every_system() {
    let mut folders = Vec::from(FOLDERS.map(|folder| root().join(folder)));
    let mut lowercase_paths = BTreeSet::new();

    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
            let name = entry.file_name().into_string().unwrap();
            if name.starts_with('.') || UNTRACKED.contains(&name.as_str()) {
                continue;
            }
            let path = shown(&entry.path());
            let kind = entry.file_type().unwrap();

            assert!(!kind.is_symlink(), "on Windows, the link {path} becomes a text file");
            assert!(is_plain_name_on_windows(&name), "Windows does not allow the name of {path}");
            assert!(path.len() <= PATH_BYTES_MAX, "{path} is too long");
            assert!(lowercase_paths.insert(path.to_lowercase()), "{path} differs only in case");

            if kind.is_dir() {
                folders.push(entry.path());
            }
        }
    }
}
