//! Memory-mapped files, which the system can evict when memory is low.

#![expect(unsafe_code, reason = "memory mapping requires that the file never changes")]

use std::fs::File;
use std::io;
use std::path::Path;

use bytes::Bytes;
use hyperscale_system::files::CAN_REMOVE_MAPPED_FILES;
use memmap2::Mmap;

/// The content of a file that is never changed, only removed.
pub(crate) fn map(path: &Path) -> io::Result<Bytes> {
    // A blob may be removed while a job still uses its bytes.
    if !CAN_REMOVE_MAPPED_FILES {
        return std::fs::read(path).map(Bytes::from);
    }

    let file = File::open(path)?;
    if file.metadata()?.len() == 0 {
        return Ok(Bytes::new()); // An empty file cannot be mapped.
    }
    // SAFETY: the mapped bytes must not change. Blobs are written whole under another name before
    // they are moved to their place, and no code writes to them there; a removed file stays mapped.
    let mapped = unsafe { Mmap::map(&file)? };
    Ok(Bytes::from_owner(mapped))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_after_it_was_removed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("blob");
        for content in [b"".as_slice(), b"some bytes"] {
            std::fs::write(&path, content).unwrap();
            let bytes = map(&path).unwrap();
            std::fs::remove_file(&path).unwrap();
            assert_eq!(bytes, content);
        }
    }
}
