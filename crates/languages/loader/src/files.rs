//! Reads the files that a test file names, within a size limit.

use std::io::{self, Read as _};
use std::path::Path;

use hyperscale_k6::Files;
use hyperscale_system::files::open_input;
use hyperscale_yaml::FileTooLarge;

/// Why a file cannot be used. The message follows the name of the file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("{0}; paths are relative to the test file")]
    Open(io::Error),
    #[error(transparent)]
    Read(io::Error),
    #[error(transparent)]
    TooLarge(FileTooLarge),
    #[error("it has more than {bytes_max} bytes")]
    StreamTooLong { bytes_max: usize },
    #[error("it was sent with another path, `{0}`")]
    OtherPath(String),
}

/// Reads a file of this machine.
pub(crate) fn read_local(
    directory: &Path,
    path: &str,
    bytes_max: usize,
) -> Result<Vec<u8>, ReadError> {
    let file = open_input(directory.join(path)).map_err(ReadError::Open)?;
    let size = file.metadata().map_or(0, |metadata| metadata.len());
    let mut bytes = match usize::try_from(size) {
        Ok(size) if size <= bytes_max => Vec::with_capacity(size),
        _ => return Err(ReadError::TooLarge(FileTooLarge { bytes: size, bytes_max })),
    };

    // Pipes and the files of /proc have no size, so reading is limited too.
    let limit = u64::try_from(bytes_max).unwrap_or(u64::MAX).saturating_add(1);
    file.take(limit).read_to_end(&mut bytes).map_err(ReadError::Read)?;
    if bytes.len() > bytes_max {
        return Err(ReadError::StreamTooLong { bytes_max });
    }
    Ok(bytes)
}

/// Reads an uploaded file. If it is missing, the error names one of `sent_paths` with the same file
/// name, which the user has probably meant.
pub(crate) fn read_uploaded(
    files: &Files,
    sent_paths: &[String],
    directory: &Path,
    path: &str,
    bytes_max: usize,
) -> Result<Vec<u8>, ReadError> {
    let content = files.read(&directory.join(path)).map_err(|cause| {
        let file_name = Path::new(path).file_name();
        match sent_paths.iter().find(|sent| Path::new(sent).file_name() == file_name) {
            Some(similar) => ReadError::OtherPath(similar.clone()),
            None => ReadError::Read(cause),
        }
    })?;

    if content.len() > bytes_max {
        return Err(ReadError::TooLarge(FileTooLarge { bytes: content.len() as u64, bytes_max }));
    }
    Ok(content)
}
