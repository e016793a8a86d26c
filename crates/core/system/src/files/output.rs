//! The one way to write a file that a user has named.

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tempfile::TempPath;

use super::location::Location;
use super::{
    check_directory_writable, check_names, create_private, follow_links, is_device, is_input,
    platform, rename, restrict_to_owner,
};

static CLAIMS: Mutex<Vec<Weak<Claim>>> = Mutex::new(Vec::new());

/// The right to write to a path. It lasts until its last clone is dropped.
///
/// Claim a path as soon as the inputs are read, so that a mistake is refused before any work. A
/// [device](is_device) holds no data, and can have any number of claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputFile(Arc<Claim>);

#[derive(Debug, PartialEq, Eq)]
struct Claim {
    path: PathBuf,
    owner: String,
    location: Option<Location>,
}

/// Why an output cannot have a path.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum ClaimError {
    #[error("{owner} would overwrite {path}, which this command reads; write to another file")]
    Input { path: PathBuf, owner: String },
    #[error("{owner} would overwrite {path}, the file of {other}; give each output its own file")]
    Taken { path: PathBuf, owner: String, other: String },
}

impl From<ClaimError> for io::Error {
    fn from(error: ClaimError) -> Self {
        Self::other(error)
    }
}

/// Who may read an output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readers {
    /// Those who could read the old file. A new file gets the system's default.
    Usual,
    /// Only the user who runs this process.
    OnlyOwner,
}

impl OutputFile {
    /// Reserves a path. `owner` names the output in messages, and may claim its own path again.
    ///
    /// # Errors
    ///
    /// If this process has read the file, or another output has it.
    pub fn claim(path: &Path, owner: &str) -> Result<Self, ClaimError> {
        let claim = Claim {
            path: path.to_owned(),
            owner: owner.to_owned(),
            location: Location::of_output(path),
        };
        match Self::holder_of(path) {
            Some(holder) if holder.0.owner == owner => return Ok(holder),
            Some(holder) => {
                let Claim { path, owner, .. } = claim;
                return Err(ClaimError::Taken { path, owner, other: holder.0.owner.clone() });
            }
            None => claim.refuse_input()?,
        }

        let claim = Arc::new(claim);
        CLAIMS.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(&claim));
        Ok(Self(claim))
    }

    /// Returns the claim that the command has made for a path, to the code that writes the file. If
    /// there is none, as on a worker, it makes one.
    ///
    /// # Errors
    ///
    /// If the path has no claim, and this process has read the file.
    pub fn claimed(path: &Path) -> Result<Self, ClaimError> {
        Self::holder_of(path).map_or_else(|| Self::claim(path, "an output"), Ok)
    }

    fn holder_of(path: &Path) -> Option<Self> {
        let wanted = Location::of_output(path)?;
        let mut claims = live_claims().into_iter();
        claims
            .find(|claim| claim.location.as_ref().is_some_and(|held| held.is_same_file(&wanted)))
            .map(Self)
    }

    /// Claims a file next to `path`, for a result that must not replace it. With the `label`
    /// `new`, the file beside `ids.csv` is `ids.new.csv`.
    ///
    /// # Errors
    ///
    /// As [`Self::claim`].
    pub fn beside(path: &Path, label: &str) -> Result<Self, ClaimError> {
        let mut extension = OsString::from(label);
        if let Some(own) = path.extension() {
            extension.push(".");
            extension.push(own);
        }
        Self::claim(&path.with_extension(extension), "the new result")
    }

    /// Checks the claim against the inputs that were read after it.
    ///
    /// # Errors
    ///
    /// If the file is one of them.
    pub fn recheck(&self) -> Result<(), ClaimError> {
        self.0.refuse_input()
    }

    /// The path, as the user has written it.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// Replaces the file as a whole.
    ///
    /// # Errors
    ///
    /// If the file cannot be written. It then has its old content.
    pub fn replace(&self, content: &[u8], readers: Readers) -> io::Result<()> {
        let mut replacement = self.begin_replacement(readers)?;
        replacement.write_all(content)?;
        replacement.commit()
    }

    /// Starts to write a new version beside the file.
    ///
    /// # Errors
    ///
    /// If the new version cannot be created.
    pub fn begin_replacement(&self, readers: Readers) -> io::Result<Replacement> {
        if is_device(self.path()) {
            return Ok(Replacement { file: self.create()?, staged: None });
        }

        // A symbolic link stays, and its target is replaced.
        check_names(self.path())?;
        let destination = follow_links(self.path())?;
        let directory = destination.with_file_name(".");
        let mut builder = tempfile::Builder::new();
        builder.prefix(".hyperscale-").suffix(".part");
        let old = destination.metadata();

        let created = builder.make_in(&directory, |path| match readers {
            Readers::Usual => File::create_new(path),
            Readers::OnlyOwner => create_private(path),
        });
        let (file, temporary) = match created {
            // A file can be writable although its directory is not.
            Err(_) if old.is_ok() && check_directory_writable(&directory).is_err() => {
                builder.make_in(std::env::temp_dir(), create_private)?.into_parts()
            }
            created => created?.into_parts(),
        };
        if let (Readers::Usual, Ok(old)) = (readers, old)
            && file.metadata()?.permissions() != old.permissions()
        {
            file.set_permissions(old.permissions())?;
        }
        Ok(Replacement { file, staged: Some(Staged { temporary, destination, readers }) })
    }

    /// Creates or truncates the file, for a stream that others read while it grows.
    ///
    /// # Errors
    ///
    /// If the [name is invalid](check_names), or the file cannot be opened.
    pub fn create(&self) -> io::Result<File> {
        truncate(self.path())
    }

    /// Like [`Self::create`], but appends to an existing file.
    ///
    /// # Errors
    ///
    /// As [`Self::create`].
    pub fn append(&self) -> io::Result<File> {
        platform::open_output(self.path(), OpenOptions::new().append(true).create(true))
    }
}

impl Claim {
    fn refuse_input(&self) -> Result<(), ClaimError> {
        if is_input(&self.path) {
            return Err(ClaimError::Input { path: self.path.clone(), owner: self.owner.clone() });
        }
        Ok(())
    }
}

/// Checks all claims against the inputs that were read after them. The files in `handed_over` are
/// meant to be both.
///
/// # Errors
///
/// If any other output is an input.
pub fn recheck_claims(handed_over: &[&Path]) -> Result<(), ClaimError> {
    let mut claims = live_claims();
    claims.retain(|claim| !handed_over.contains(&claim.path.as_path()));
    claims.iter().try_for_each(|claim| claim.refuse_input())
}

fn live_claims() -> Vec<Arc<Claim>> {
    let mut claims = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
    claims.retain(|claim| claim.strong_count() > 0);
    claims.iter().filter_map(Weak::upgrade).collect()
}

fn truncate(path: &Path) -> io::Result<File> {
    platform::open_output(path, OpenOptions::new().write(true).create(true).truncate(true))
}

/// A new version of an output. Unless it is committed, the old version stays.
#[derive(Debug)]
pub struct Replacement {
    file: File,
    /// `None` for a device, which is written directly.
    staged: Option<Staged>,
}

#[derive(Debug)]
struct Staged {
    temporary: TempPath,
    destination: PathBuf,
    readers: Readers,
}

impl Replacement {
    /// Puts the new version in place of the old one, once all of it is on disk.
    ///
    /// # Errors
    ///
    /// If the file cannot be synced or replaced.
    pub fn commit(self) -> io::Result<()> {
        let Self { file, staged } = self;
        let Some(Staged { temporary, destination, readers }) = staged else { return Ok(()) };
        file.sync_all()?;
        drop(file);

        let Err(error) = rename(&temporary, &destination) else { return Ok(()) };
        // A file that is mounted into a container, or whose directory belongs to another user, can
        // only be changed in place.
        let is_fixed = matches!(
            error.kind(),
            ErrorKind::ResourceBusy
                | ErrorKind::PermissionDenied
                | ErrorKind::CrossesDevices
                | ErrorKind::ReadOnlyFilesystem
        );
        if !is_fixed || !destination.is_file() {
            return Err(error);
        }
        if readers == Readers::OnlyOwner {
            restrict_to_owner(&destination)?;
        }
        io::copy(&mut File::open(&temporary)?, &mut truncate(&destination)?).map(drop)
    }
}

impl Write for Replacement {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
