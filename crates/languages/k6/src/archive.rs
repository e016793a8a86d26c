//! k6 archives: tar files with a script, its options, and everything that it imports and opens.
//!
//! `metadata.json` holds the options and variables, and `data` the script. Other files are under
//! `file/` by absolute path, and under `https/` by URL.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use hyperscale_system::paths::{canonicalize, is_plain_name};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};
use tar::{EntryType, Header};
use tempfile::TempDir;

use crate::file_url;
use crate::standalone_http::FetchError;
use crate::table::Values;

/// The k6 version whose command line and archive format this crate implements.
pub const K6_VERSION: &str = "1.2.3";

const METADATA: &str = "metadata.json";
const SCRIPT: &str = "data";
/// What k6 writes in place of the name of a user or a file server.
const ANONYMOUS: &str = "nobody";

#[derive(Debug, Deserialize)]
struct Metadata {
    options: Values,
    filename: String,
    env: Option<BTreeMap<String, String>>,
}

/// An archive unpacked into a temporary folder.
#[derive(Debug)]
pub(crate) struct Unpacked {
    /// Options, which replace those of the script.
    pub(crate) options: Values,
    pub(crate) env: BTreeMap<String, String>,
    /// The script, within `root`.
    pub(crate) entry: PathBuf,
    /// The folder that corresponds to `/`.
    pub(crate) root: PathBuf,
    /// Remote modules, keyed by [`name_of_url`].
    remote: BTreeMap<String, Vec<u8>>,
    _folder: TempDir,
}

/// Whether bytes are a tar file.
pub(crate) fn is_archive(bytes: &[u8]) -> bool {
    // A tar header has this signature at offset 257. The fields before it are padded with zero
    // bytes, which a script that happens to have the same word there lacks.
    bytes.get(257..262) == Some(b"ustar") && bytes[..257].contains(&0)
}

impl Unpacked {
    /// Writes the local files of an archive to the disk, and keeps its remote modules in memory.
    pub(crate) fn new(bytes: &[u8]) -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        // The bundler makes the script's path canonical, and `open()` strips `root` from such
        // paths.
        let root = canonicalize(folder.path())?;
        let mut writer = FileWriter { root: &root, written: BTreeSet::new() };

        let mut in_memory = BTreeMap::new();
        for entry in tar::Archive::new(bytes).entries()? {
            let mut entry = entry?;
            // Skip links: the only one that k6 writes points to the script.
            if entry.header().entry_type() != EntryType::Regular {
                continue;
            }
            let name = entry.path()?.to_string_lossy().into_owned();
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            match name.strip_prefix("file/") {
                Some(path) => drop(writer.write(path, &content)?),
                None => drop(in_memory.insert(name, content)),
            }
        }

        // Without the metadata and the script, only remote modules are left.
        let mut take = |name: &str| {
            in_memory.remove(name).ok_or_else(|| io::Error::other(format!("it has no `{name}`")))
        };
        let Metadata { options, filename, env } = serde_json::from_slice(&take(METADATA)?)?;
        let path = filename
            .strip_prefix("file://")
            .ok_or_else(|| io::Error::other(format!("its script is not a file, but {filename}")))?;
        let entry = writer.write(&decoded(path), &take(SCRIPT)?)?;

        let env = env.unwrap_or_default();
        Ok(Self { options, env, entry, root, remote: in_memory, _folder: folder })
    }

    /// A module that is imported by its URL.
    pub(crate) fn fetch(&self, url: &str) -> Result<String, FetchError> {
        let found = self.remote.get(&name_of_url(url));
        let found = found.ok_or_else(|| FetchError::NotInArchive { url: url.to_owned() })?;
        Ok(hyperscale_charset::decode_lossy(found).text.into_owned())
    }
}

/// Why a file of an archive from another system cannot be unpacked.
#[derive(Debug, thiserror::Error)]
enum NameError {
    #[error("this system does not allow the path {0:?}; rename that file")]
    Reserved(String),
    #[error("{0:?} differs from another path only in case, which this system ignores; rename one")]
    Ambiguous(String),
}

/// Writes the files of an archive below a folder.
struct FileWriter<'a> {
    root: &'a Path,
    written: BTreeSet<PathBuf>,
}

impl FileWriter<'_> {
    /// Writes a file to its place, and returns that place.
    fn write(&mut self, path: &str, bytes: &[u8]) -> io::Result<PathBuf> {
        let place = within(self.root, path)
            .ok_or_else(|| io::Error::other(NameError::Reserved(path.to_owned())))?;

        let is_new_name = self.written.insert(place.clone());
        if is_new_name && place.is_file() && std::fs::read(&place)? != bytes {
            return Err(io::Error::other(NameError::Ambiguous(path.to_owned())));
        }

        std::fs::create_dir_all(place.parent().unwrap_or(self.root))?;
        std::fs::write(&place, bytes)?;
        Ok(place)
    }
}

/// Whether a path is absolute on any system, because an archive can come from any of them.
pub(crate) fn is_absolute_anywhere(path: &Path) -> bool {
    match path.as_os_str().as_encoded_bytes() {
        [drive, b':', b'/' | b'\\', ..] => drive.is_ascii_alphabetic(),
        bytes => path.has_root() || bytes.starts_with(br"\\"),
    }
}

/// Finds the unpacked file for an absolute path that a script uses. A path that the script has
/// derived from its own is within `root` already.
pub(crate) fn locate(root: &Path, path: &Path) -> Option<PathBuf> {
    within(root, &path.strip_prefix(root).unwrap_or(path).to_string_lossy())
}

/// Maps an absolute path into `root`, which `..` cannot escape. Returns `None` if this system would
/// take a part of the path for a drive or a device.
fn within(root: &Path, path: &str) -> Option<PathBuf> {
    let mut place = root.to_owned();
    for name in archived_names(path) {
        if !is_plain_name(name) {
            return None;
        }
        place.push(name);
    }
    Some(place)
}

/// Splits an absolute path of any system into the names that it has in an archive. As in k6, a
/// drive becomes a folder, and users and file servers become anonymous.
fn archived_names(path: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for name in path.split(['/', '\\']) {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            _ => names.push(name),
        }
    }

    let Some(&first) = names.first() else { return names };
    let has_drive =
        matches!(first.as_bytes(), [letter] | [letter, b':'] if letter.is_ascii_alphabetic());
    if path.starts_with(r"\\") {
        names[0] = ANONYMOUS;
        return names;
    }
    if has_drive {
        names[0] = &first[..1];
    }

    if let [homes, user, _, ..] = &mut names[usize::from(has_drive)..]
        && ["home", "users"].iter().any(|name| homes.eq_ignore_ascii_case(name))
    {
        *user = ANONYMOUS;
    }
    names
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Returns the entry name of a remote module: `https://host/a.js` becomes `https/host/a.js`.
fn name_of_url(url: &str) -> String {
    decoded(url)
        .split('/')
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()
        .join("/")
        .replacen(":/", "/", 1)
}

/// What goes into an archive.
pub(crate) struct Contents<'a> {
    pub(crate) entry: &'a Path,
    pub(crate) options: Values,
    pub(crate) env: BTreeMap<String, String>,
    /// By absolute path, including the script.
    pub(crate) files: BTreeMap<PathBuf, Vec<u8>>,
    /// By URL.
    pub(crate) remote: BTreeMap<String, String>,
}

impl Contents<'_> {
    /// Returns the bytes of the tar file.
    pub(crate) fn pack(&self) -> io::Result<Vec<u8>> {
        let mut tar = tar::Builder::new(Vec::new());
        let metadata = serde_json::to_vec_pretty(&self.metadata())?;
        append_file(&mut tar, Path::new(METADATA), &metadata)?;
        let script = self.files.get(self.entry).ok_or(io::ErrorKind::NotFound)?;
        append_file(&mut tar, Path::new(SCRIPT), script)?;

        let entries = self.entries();
        let folders: BTreeSet<&Path> =
            entries.keys().flat_map(|name| name.ancestors().skip(1)).collect();
        for folder in folders.into_iter().filter(|folder| !folder.as_os_str().is_empty()) {
            tar.append_data(&mut header(EntryType::Directory, 0o755, 0), folder, io::empty())?;
        }

        for (name, bytes) in &entries {
            if *name == name_of_file(self.entry) {
                // The script is stored already, so its path is only a link, as in k6's archives.
                tar.append_link(&mut header(EntryType::Link, 0o644, 0), name, SCRIPT)?;
            } else {
                append_file(&mut tar, name, bytes)?;
            }
        }
        tar.into_inner()
    }

    fn metadata(&self) -> Value {
        let entry = self.entry.to_string_lossy();
        let script = archived_names(&entry);
        let folder = &script[..script.len().saturating_sub(1)];

        json!({
            "type": "js",
            "options": self.options,
            "filename": file_url::of_names(&script),
            "pwd": file_url::of_names(folder),
            "env": self.env,
            "compatibilityMode": "extended",
            "k6version": K6_VERSION,
            "goos": std::env::consts::OS,
        })
    }

    /// Returns the contents of the files and the remote modules, by their entry names.
    fn entries(&self) -> BTreeMap<PathBuf, &[u8]> {
        let mut entries = BTreeMap::new();
        for (path, bytes) in &self.files {
            entries.insert(name_of_file(path), bytes.as_slice());
        }
        for (url, code) in &self.remote {
            entries.insert(name_of_url(url).into(), code.as_bytes());
        }
        entries
    }
}

fn name_of_file(path: &Path) -> PathBuf {
    format!("file/{}", archived_names(&path.to_string_lossy()).join("/")).into()
}

fn append_file(tar: &mut tar::Builder<Vec<u8>>, name: &Path, bytes: &[u8]) -> io::Result<()> {
    tar.append_data(&mut header(EntryType::Regular, 0o644, bytes.len()), name, bytes)
}

fn header(kind: EntryType, mode: u32, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size as u64);
    header.set_uid(0);
    header.set_gid(0);
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leaves_the_folder_or_names_a_user() {
        let place = |path| within(Path::new("/tmp/x"), path).unwrap();

        assert_eq!(place("../../etc/./a/../b"), Path::new("/tmp/x/etc/b"));
        assert_eq!(place("/home/ann/a.js"), Path::new("/tmp/x/home/nobody/a.js"));
        assert_eq!(place(r"a\..\..\b"), Path::new("/tmp/x/b"));
    }

    #[test]
    fn drives_and_shares_have_the_same_names_as_in_k6() {
        for path in [r"C:\Users\ann\a.js", "/C:/Users/ann/a.js", "C/Users/ann/a.js"] {
            assert_eq!(archived_names(path), ["C", "Users", "nobody", "a.js"], "{path}");
        }
        assert_eq!(archived_names(r"\\host\share\a.js"), ["nobody", "share", "a.js"]);
    }

    #[test]
    fn a_drive_or_a_device_inside_a_path_has_no_place_on_windows() {
        for path in ["tests/D:a.js", "tests/D:/a.js", "tests/nul.js", "tests/.. /a.js"] {
            assert_eq!(within(Path::new("root"), path).is_none(), cfg!(windows), "{path}");
        }
    }
}
