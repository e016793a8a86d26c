//! The executables that a platform copies to machines on which Hyperscale is not installed.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hyperscale_system::files::read_exact_at;
use ring::digest;

use crate::Error;
use crate::system::System;

const READ_BUFFER_BYTES: usize = 256 << 10;

/// A Hyperscale executable. The file stays open, so that a build or an upgrade that replaces it
/// during a test does not change what later workers receive.
#[derive(Debug, Clone)]
pub struct Binary {
    path: PathBuf,
    file: Arc<File>,
    size: u64,
    sha256: String,
    system: System,
}

impl Binary {
    /// Opens an executable, and reads it once to compute its checksum.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let name = path.display();
        let unreadable = |error| Error::Invalid(format!("cannot read the binary {name}: {error}"));
        let file = Arc::new(hyperscale_system::files::open_input(path).map_err(unreadable)?);
        let size = file.metadata().map_err(unreadable)?.len();

        let mut header = Vec::new();
        let mut start = FileReader::new(&file, size).take(System::HEADER_BYTES);
        start.read_to_end(&mut header).map_err(unreadable)?;
        let system = System::of_executable(&header).ok_or_else(|| {
            Error::Invalid(format!(
                "{name} is not a Linux or macOS executable for one 64-bit architecture; if it is \
                 an archive, unpack it, and pass the file `hyperscale` to --binary"
            ))
        })?;

        let sha256 = sha256_of(FileReader::new(&file, size)).map_err(unreadable)?;
        Ok(Self { path: path.to_owned(), file, size, sha256, system })
    }

    /// The path from which the file was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The size in bytes.
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// The checksum in lowercase hexadecimal, as `sha256sum` prints it.
    pub fn sha256(&self) -> &str {
        &self.sha256
    }

    /// The system on which the executable runs.
    pub const fn system(&self) -> &System {
        &self.system
    }

    /// Reads the file from its start. Any number of readers can be in use at once.
    pub fn reader(&self) -> impl Read + Send + use<> {
        FileReader::new(&self.file, self.size)
    }
}

/// The executables of a run: at least one, and at most one for each system.
#[derive(Debug, Clone)]
pub struct Binaries(Vec<Binary>);

impl Binaries {
    /// Opens the files of `--binary`, or this process's own executable if there are none.
    pub fn open(paths: &[PathBuf]) -> Result<Self, Error> {
        if paths.is_empty() {
            let own = std::env::current_exe().map_err(|error| {
                Error::Invalid(format!("cannot find this program's file: {error}; pass --binary"))
            })?;
            return Ok(Self(vec![Binary::open(&own)?]));
        }

        let mut binaries = Self(Vec::new());
        for path in paths {
            let binary = Binary::open(path)?;
            if let Some(other) = binaries.for_system(&binary.system) {
                return Err(Error::Invalid(format!(
                    "{} and {} are both for {}; pass one --binary for each system",
                    other.path.display(),
                    path.display(),
                    binary.system
                )));
            }
            binaries.0.push(binary);
        }
        Ok(binaries)
    }

    /// The executables, in the order of the flags.
    pub fn iter(&self) -> impl Iterator<Item = &Binary> {
        self.0.iter()
    }

    /// The executable that runs on a system.
    pub fn for_system(&self, system: &System) -> Option<&Binary> {
        self.iter().find(|binary| binary.system == *system)
    }

    /// Says which systems the executables are for, and how to get one for `needed`. The text
    /// completes a sentence such as "the host runs Linux aarch64, but …".
    pub fn describe_mismatch(&self, needed: &System) -> String {
        let available: Vec<String> = self
            .iter()
            .map(|binary| format!("{} is for {}", binary.path.display(), binary.system))
            .collect();
        format!("{}; {}", available.join(", and "), needed.build_advice())
    }
}

/// Reads a shared file with a position of its own.
struct FileReader {
    file: Arc<File>,
    size: u64,
    position: u64,
}

impl FileReader {
    fn new(file: &Arc<File>, size: u64) -> Self {
        Self { file: Arc::clone(file), size, position: 0 }
    }
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let remaining = usize::try_from(self.size - self.position).unwrap_or(usize::MAX);
        let length = buffer.len().min(remaining);

        read_exact_at(&self.file, &mut buffer[..length], self.position)?;
        self.position += length as u64;
        Ok(length)
    }
}

fn sha256_of(mut reader: FileReader) -> io::Result<String> {
    let mut context = digest::Context::new(&digest::SHA256);
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    loop {
        match reader.read(&mut buffer)? {
            0 => break,
            length => context.update(&buffer[..length]),
        }
    }
    Ok(const_hex::encode(context.finish()))
}

#[cfg(test)]
pub(crate) mod tests;
