//! Source of a script's files: the disk, or files that were sent with it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use hyperscale_protocol::Registry;
use oxc_resolver::{FileMetadata, FileSystem, FileSystemOs, ResolveError};

/// Virtual folder of uploaded files. It is not `/`, so that `../a.js` differs from `a.js`.
const FOLDER: &str = "/upload";

/// Two uploaded files have the same path.
#[derive(Debug, thiserror::Error)]
#[error("two files have the path `{path}`; rename or remove one")]
pub struct DuplicatePath {
    path: String,
}

/// The files that a script can import and open.
#[derive(Debug, Clone, Default)]
pub struct Files {
    /// The protocols, which scripts import as `hyperscale/NAME`.
    pub protocols: Registry,
    /// The uploaded files by absolute path. If set, no other file exists.
    sent: Option<Arc<BTreeMap<PathBuf, Vec<u8>>>>,
}

impl Files {
    /// The files of this machine.
    #[must_use]
    pub const fn local(protocols: Registry) -> Self {
        Self { protocols, sent: None }
    }

    /// A file system of only these files, by path. No path reaches the disk.
    ///
    /// # Errors
    ///
    /// If a path names the same file as an earlier one.
    pub fn in_memory(
        protocols: Registry,
        files: impl IntoIterator<Item = (String, Vec<u8>)>,
    ) -> Result<Self, DuplicatePath> {
        let mut sent = BTreeMap::new();
        for (path, bytes) in files {
            if sent.insert(absolute(Path::new(&path)), bytes).is_some() {
                return Err(DuplicatePath { path });
            }
        }
        Ok(Self { protocols, sent: Some(Arc::new(sent)) })
    }

    /// Whether these are the files of this machine, and not those that a client has sent to a gate.
    pub(crate) const fn is_local(&self) -> bool {
        self.sent.is_none()
    }

    /// Reads a whole file.
    ///
    /// # Errors
    ///
    /// If there is no such file, or it cannot be read.
    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match &self.sent {
            None => hyperscale_system::files::read_input(path),
            Some(sent) => sent.get(&absolute(path)).cloned().ok_or_else(not_sent),
        }
    }

    /// The size of a file, without reading it. A pipe has the size 0.
    pub(crate) fn size(&self, path: &Path) -> io::Result<u64> {
        match &self.sent {
            None => Ok(std::fs::metadata(path)?.len()),
            Some(sent) => Ok(sent.get(&absolute(path)).ok_or_else(not_sent)?.len() as u64),
        }
    }

    pub(crate) fn is_file(&self, path: &Path) -> bool {
        self.metadata(path).is_ok_and(FileMetadata::is_file)
    }

    /// The path of a file without `..` and links.
    pub(crate) fn canonical(&self, path: &Path) -> io::Result<PathBuf> {
        match &self.sent {
            None => hyperscale_system::paths::canonicalize(path),
            Some(_) => self.metadata(path).map(|_| absolute(path)),
        }
    }
}

impl FileSystem for Files {
    fn new() -> Self {
        Self::default()
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Self::read(self, path)
    }

    fn read_to_string(&self, path: &Path) -> io::Result<String> {
        FileSystemOs::validate_string(Self::read(self, path)?)
    }

    fn metadata(&self, path: &Path) -> io::Result<FileMetadata> {
        let Some(sent) = &self.sent else { return FileSystemOs::metadata(path) };
        let path = absolute(path);
        // The contents of a folder sort directly after it.
        let (first, _) = sent.range(path.clone()..).next().ok_or_else(not_sent)?;
        if !first.starts_with(&path) {
            return Err(not_sent());
        }
        let is_file = *first == path;
        Ok(FileMetadata::new(is_file, !is_file, false))
    }

    fn symlink_metadata(&self, path: &Path) -> io::Result<FileMetadata> {
        match self.sent {
            None => FileSystemOs::symlink_metadata(path),
            Some(_) => self.metadata(path),
        }
    }

    fn read_link(&self, path: &Path) -> Result<PathBuf, ResolveError> {
        match self.sent {
            None => FileSystemOs::read_link(path),
            Some(_) => Err(not_sent().into()),
        }
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        self.canonical(path)
    }
}

fn not_sent() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "it was not sent with the test")
}

/// Resolves a path against the virtual folder, and removes `.` and `..`.
fn absolute(path: &Path) -> PathBuf {
    let mut whole = PathBuf::from(FOLDER);
    for part in path.components() {
        match part {
            Component::ParentDir => drop(whole.pop()),
            Component::CurDir => {}
            Component::Prefix(_) | Component::RootDir | Component::Normal(_) => whole.push(part),
        }
    }
    whole
}
