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
    bytes.get(257..262) == Some(b"ustar") && bytes[..257].contains(&0)
}

impl Unpacked {
    pub(crate) fn new(bytes: &[u8]) -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        let root = folder.path().canonicalize()?;
        let write = |path: &Path, bytes: &[u8]| {
            let path = within(&root, path);
            std::fs::create_dir_all(path.parent().unwrap_or(&root))?;
            std::fs::write(&path, bytes).map(|()| path)
        };
        let mut others = BTreeMap::new();
        for entry in tar::Archive::new(bytes).entries()? {
            let mut entry = entry?;
            // Skip links: the only one that k6 writes points to the script.
            if entry.header().entry_type() != EntryType::Regular {
                continue;
            }
            let (name, mut content) = (entry.path()?.to_string_lossy().into_owned(), Vec::new());
            entry.read_to_end(&mut content)?;
            match name.strip_prefix("file/") {
                Some(path) => drop(write(Path::new(path), &content)?),
                None => drop(others.insert(name, content)),
            }
        }
        let mut take = |name: &str| {
            others.remove(name).ok_or_else(|| io::Error::other(format!("it has no `{name}`")))
        };
        let Metadata { options, filename, env } = serde_json::from_slice(&take(METADATA)?)?;
        let path = filename
            .strip_prefix("file://")
            .ok_or_else(|| io::Error::other(format!("its script is not a file, but {filename}")))?;
        let entry = write(Path::new(&decoded(path)), &take(SCRIPT)?)?;
        let env = env.unwrap_or_default();
        Ok(Self { options, env, entry, root, remote: others, _folder: folder })
    }

    /// A module that is imported by its URL.
    pub(crate) fn fetch(&self, url: &str) -> Result<String, String> {
        let found = self.remote.get(&name_of_url(url));
        let found = found.ok_or_else(|| format!("the archive does not contain {url}"))?;
        Ok(String::from_utf8_lossy(found).into_owned())
    }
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
    pub(crate) fn pack(&self) -> io::Result<Vec<u8>> {
        let entry = within(Path::new("/"), self.entry);
        let url =
            |path: &Path| Url::from_file_path(path).map_or(Value::Null, |it| json!(it.as_str()));
        let metadata = json!({
            "type": "js",
            "options": self.options,
            "filename": url(&entry),
            "pwd": url(entry.parent().unwrap_or(&entry)),
            "env": self.env,
            "compatibilityMode": "extended",
            "k6version": K6_VERSION,
            "goos": std::env::consts::OS,
        });
        let header = |kind, mode, size: usize| {
            let mut header = Header::new_gnu();
            header.set_entry_type(kind);
            header.set_mode(mode);
            header.set_size(size as u64);
            header.set_uid(0);
            header.set_gid(0);
            header
        };
        let file = |bytes: &[u8]| header(EntryType::Regular, 0o644, bytes.len());
        let mut tar = tar::Builder::new(Vec::new());
        let metadata = serde_json::to_vec_pretty(&metadata)?;
        tar.append_data(&mut file(&metadata), METADATA, &metadata[..])?;
        let script = self.files.get(self.entry).ok_or(io::ErrorKind::NotFound)?;
        tar.append_data(&mut file(script), SCRIPT, &script[..])?;
        let name_of = |path: &Path| within(Path::new("file"), path);
        let files = self.files.iter().map(|(path, bytes)| (name_of(path), &bytes[..]));
        let remote = self.remote.iter().map(|(url, it)| (name_of_url(url).into(), it.as_bytes()));
        let all: BTreeMap<PathBuf, &[u8]> = files.chain(remote).collect();
        let folders: BTreeSet<&Path> = all.keys().flat_map(|it| it.ancestors().skip(1)).collect();
        for folder in folders.into_iter().filter(|folder| !folder.as_os_str().is_empty()) {
            tar.append_data(&mut header(EntryType::Directory, 0o755, 0), folder, io::empty())?;
        }
        for (name, bytes) in &all {
            match *name == name_of(self.entry) {
                true => tar.append_link(&mut header(EntryType::Link, 0o644, 0), name, SCRIPT)?,
                false => tar.append_data(&mut file(bytes), name, *bytes)?,
            }
        }
        tar.into_inner()
    }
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
