//! The data that is uploaded with a script: the files that it opens, and its `SharedArray`s.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use hyperscale_model::BlobHash;
use hyperscale_plan::limits::DATA_BYTES_MAX;
use hyperscale_script::{Bundle, SharedArrayError};
use hyperscale_system::paths::with_slashes;
use hyperscale_yaml::Compiled;

use crate::file_limits::{FileLimitError, check_upload};
use crate::inspect::Inspection;

/// What a gate accepts in one submission by default, with room for the code.
pub(crate) const SUBMITTED_BYTES_MAX: usize = 64 << 20;

/// Blobs by their hashes.
pub(crate) type Blobs = BTreeMap<BlobHash, Vec<u8>>;

/// Why the data of a script cannot be uploaded.
#[derive(Debug, thiserror::Error)]
pub enum AttachError {
    #[error(transparent)]
    File(#[from] FileLimitError),
    #[error(transparent)]
    Array(#[from] SharedArrayError),
}

/// Which data is uploaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attachments {
    /// All files and all arrays.
    All,
    /// The arrays, and the files that are opened outside of their functions.
    Arrays,
    /// Like `Arrays`, but a file that exceeds a blob is split.
    Chunked,
    /// Only the files, from which workers build the arrays again.
    Files,
}

impl Attachments {
    /// A local run limits only the size of each blob.
    pub(crate) fn for_this_machine(inspected: &Inspection) -> Self {
        let all_fit = inspected.files.values().all(|bytes| bytes.len() <= DATA_BYTES_MAX);
        if all_fit { Self::All } else { Self::Chunked }
    }

    /// Chooses the most that a gate accepts. Without arrays, nothing can be left out.
    pub(crate) fn for_gate(inspected: &Inspection) -> Self {
        let arrays: usize = inspected.arrays.all().values().map(|array| array.bytes()).sum();
        let fits = |attachments: &Self| {
            let files: usize = attachments.files(inspected).map(|(_, bytes)| bytes.len()).sum();
            arrays == 0 || files + arrays <= SUBMITTED_BYTES_MAX
        };
        [Self::All, Self::Arrays].into_iter().find(fits).unwrap_or(Self::Files)
    }

    fn files(self, inspected: &Inspection) -> impl Iterator<Item = (&String, &Vec<u8>)> {
        let files = inspected.files.iter();
        files.filter(move |(name, _)| {
            matches!(self, Self::All | Self::Files) || inspected.opened_by_vus.contains(*name)
        })
    }

    /// Returns the blobs, and names them in the bundle. With a key, the arrays are encrypted.
    pub(crate) fn pack(
        self,
        bundle: &mut Bundle,
        inspected: &Inspection,
        key: Option<&str>,
    ) -> Result<Blobs, AttachError> {
        let mut blobs = Blobs::new();
        for (name, bytes) in self.files(inspected) {
            if self == Self::Chunked && bytes.len() > DATA_BYTES_MAX {
                let chunks = bytes.chunks(DATA_BYTES_MAX);
                let hashes = chunks.map(|chunk| add_blob(&mut blobs, chunk.to_vec()).to_string());
                bundle.large_files.insert(name.clone(), hashes.collect());
                continue;
            }

            let path = name.split_once('\n').map_or(name.as_str(), |(_module, path)| path);
            check_upload(path, bytes.len() as u64)?;
            bundle.files.insert(name.clone(), add_blob(&mut blobs, bytes.clone()).to_string());
        }

        if self != Self::Files {
            for (name, array) in inspected.arrays.all() {
                let chunks = array.pack(key)?.into_iter();
                let hashes = chunks.map(|chunk| add_blob(&mut blobs, chunk).to_string());
                bundle.arrays.insert(name, hashes.collect());
            }
        }
        Ok(blobs)
    }
}

/// Returns the sizes of the modules and files that are uploaded with a test's scripts, by path.
///
/// # Errors
///
/// If a bundle of the test is missing or malformed.
pub fn bundled_files(test: &Compiled) -> serde_json::Result<BTreeMap<String, usize>> {
    let blobs: BTreeMap<String, &[u8]> =
        test.blobs.iter().map(|(hash, bytes)| (hash.to_string(), &bytes[..])).collect();
    let blob = |hash: &String| blobs.get(hash).copied().unwrap_or_default();

    let mut sizes = BTreeMap::new();
    for script in &test.plan.scripts {
        let bundle: Bundle = serde_json::from_slice(blob(&script.bundle.to_string()))?;
        sizes.extend(bundle.modules.into_iter().map(|(path, module)| (path, module.code.len())));
        let small_files = bundle.files.into_iter().map(|(key, hash)| (key, vec![hash]));
        for (key, chunks) in small_files.chain(bundle.large_files) {
            // The key is the module that opens the file, and the path from there.
            let (module, path) = key.split_once('\n').unwrap_or(("", key.as_str()));
            let path: PathBuf =
                Path::new(module).with_file_name("").join(path).components().collect();
            sizes.insert(
                with_slashes(&path),
                chunks.iter().map(|hash| blob(hash).len()).sum::<usize>(),
            );
        }
        for (name, chunks) in bundle.arrays {
            sizes.insert(
                format!("SharedArray {name}"),
                chunks.iter().map(|hash| blob(hash).len()).sum(),
            );
        }
    }
    Ok(sizes)
}

pub(crate) fn add_blob(blobs: &mut Blobs, bytes: Vec<u8>) -> BlobHash {
    let hash = BlobHash::of(&bytes);
    blobs.insert(hash, bytes);
    hash
}

#[cfg(test)]
mod tests {
    use hyperscale_script::SharedArray;

    use super::*;

    #[test]
    fn files_that_only_arrays_need_are_the_first_to_stay_behind() {
        let attachments = |array_mib: usize, file_mib: usize, is_opened_by_vus: bool| {
            let mut inspected = Inspection::default();
            inspected.files.insert("rows".to_owned(), vec![0; file_mib << 20]);
            inspected.opened_by_vus.extend(is_opened_by_vus.then(|| "rows".to_owned()));
            let array = SharedArray::unpack(vec![vec![0; array_mib << 20].into()], None).unwrap();
            inspected.arrays.add("rows".to_owned(), array).unwrap();
            Attachments::for_gate(&inspected)
        };

        let found = [attachments(1, 63, true), attachments(2, 63, false), attachments(2, 63, true)];

        assert_eq!(found, [Attachments::All, Attachments::Arrays, Attachments::Files]);
    }
}
