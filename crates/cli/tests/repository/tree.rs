//! Finds and reads the files of the repository.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use hyperscale_system::paths::{canonicalize, with_slashes};

/// The folders that contain crates.
const CODE_FOLDERS: [&str; 3] = ["crates", "patches", "testing"];

pub(crate) fn root() -> PathBuf {
    canonicalize(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap()
}

pub(crate) fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap()
}

pub(crate) fn shown(path: &Path) -> String {
    with_slashes(path.strip_prefix(root()).unwrap())
}

/// Files with this extension, without those that builds and installs leave behind.
pub(crate) fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name.starts_with('.')
            || name == "node_modules"
            || (name == "target" && directory == root())
        {
            continue;
        }
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|known| known == extension) {
            found.push(path);
        }
    }
    found
}

/// The Rust files of the product and of all tests.
pub(crate) fn rust_files() -> Vec<PathBuf> {
    CODE_FOLDERS.iter().flat_map(|folder| files(&root().join(folder), "rs")).collect()
}

/// The directory of each crate.
pub(crate) fn crate_directories() -> Vec<PathBuf> {
    // Tests ask for them hundreds of times, and each search walks through all of the code.
    static DIRECTORIES: LazyLock<Vec<PathBuf>> = LazyLock::new(find_crate_directories);
    DIRECTORIES.clone()
}

fn find_crate_directories() -> Vec<PathBuf> {
    CODE_FOLDERS
        .iter()
        .flat_map(|folder| files(&root().join(folder), "toml"))
        .filter(|path| path.ends_with("Cargo.toml"))
        .map(|manifest| manifest.parent().unwrap().to_owned())
        .collect()
}
