//! k6 archives: tar files with a script, its options, and everything that it imports and opens.
//!
//! `metadata.json` holds the options and variables, and `data` the script. Other files are under
//! `file/` by absolute path, and under `https/` by URL.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::path::{Component, Path, PathBuf};

use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};
use tar::{EntryType, Header};
use tempfile::TempDir;
use url::Url;

use crate::standalone_http::FetchError;
use crate::table::Values;

/// The k6 version whose command line and archive format this crate implements.
pub const K6_VERSION: &str = "1.2.3";

const METADATA: &str = "metadata.json";
const SCRIPT: &str = "data";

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
        let root = folder.path().canonicalize()?;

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
                Some(path) => drop(write_within(&root, Path::new(path), &content)?),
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
        let entry = write_within(&root, Path::new(&decoded(path)), &take(SCRIPT)?)?;

        let env = env.unwrap_or_default();
        Ok(Self { options, env, entry, root, remote: in_memory, _folder: folder })
    }

    /// A module that is imported by its URL.
    pub(crate) fn fetch(&self, url: &str) -> Result<String, FetchError> {
        let found = self.remote.get(&name_of_url(url));
        let found = found.ok_or_else(|| FetchError::NotInArchive { url: url.to_owned() })?;
        Ok(String::from_utf8_lossy(found).into_owned())
    }
}

/// Writes a file to its place under `root`, and returns that place.
fn write_within(root: &Path, path: &Path, bytes: &[u8]) -> io::Result<PathBuf> {
    let path = within(root, path);
    std::fs::create_dir_all(path.parent().unwrap_or(root))?;
    std::fs::write(&path, bytes)?;
    Ok(path)
}

/// Maps an absolute path into `root`, which `..` cannot escape. Like k6, anonymizes the user name
/// in home directories.
pub(crate) fn within(root: &Path, path: &Path) -> PathBuf {
    let mut parts = Vec::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => parts.push(name),
            Component::ParentDir => drop(parts.pop()),
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
    }

    if let [homes, user, _, ..] = &mut parts[..]
        && ["home", "users"].iter().any(|name| homes.eq_ignore_ascii_case(name))
    {
        *user = "nobody".as_ref();
    }
    parts.into_iter().fold(root.to_owned(), |path, part| path.join(part))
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
        let entry = within(Path::new("/"), self.entry);
        let file_url = |path: &Path| Url::from_file_path(path).ok().map(String::from);
        json!({
            "type": "js",
            "options": self.options,
            "filename": file_url(&entry),
            "pwd": file_url(entry.parent().unwrap_or(&entry)),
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
    within(Path::new("file"), path)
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
        let place = |path| within(Path::new("/tmp/x"), Path::new(path));

        assert_eq!(place("../../etc/./a/../b"), Path::new("/tmp/x/etc/b"));
        assert_eq!(place("/home/ann/a.js"), Path::new("/tmp/x/home/nobody/a.js"));
    }
}
