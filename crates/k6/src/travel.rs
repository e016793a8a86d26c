//! The data that travels with a script: the files that it opens, and its `SharedArray`s.

use std::collections::BTreeMap;

use hyperscale_model::BlobHash;
use hyperscale_script::Bundle;
use sha2::{Digest as _, Sha256};

use crate::inspect::Inspection;

/// What a gate accepts in one submission by default, with room for the code.
pub(crate) const SUBMITTED_BYTES_MAX: usize = 64 << 20;

/// Blobs by their hashes.
pub(crate) type Blobs = BTreeMap<BlobHash, Vec<u8>>;

pub(crate) fn add(blobs: &mut Blobs, bytes: Vec<u8>) -> BlobHash {
    let hash = BlobHash(Sha256::digest(&bytes).into());
    blobs.insert(hash, bytes);
    hash
}

/// The bytes that [`pack`] returns if the arrays travel.
pub(crate) fn bytes_with_arrays(inspected: &Inspection) -> usize {
    let files = inspected.files.iter().filter(|it| inspected.opened_by_vus.contains(it.0));
    let arrays: usize = inspected.arrays.all().values().map(|it| it.bytes()).sum();
    files.map(|(_, bytes)| bytes.len()).sum::<usize>() + arrays
}

/// Returns the blobs, and names them in the bundle. If the arrays travel, the files that only
/// their functions open do not. No blob of an array has a value of `secrets`.
pub(crate) fn pack(
    bundle: &mut Bundle,
    inspected: &Inspection,
    secrets: &BTreeMap<String, String>,
    has_arrays: bool,
) -> Result<Blobs, String> {
    let mut blobs = Blobs::new();
    for (name, bytes) in &inspected.files {
        if !has_arrays || inspected.opened_by_vus.contains(name) {
            bundle.files.insert(name.clone(), add(&mut blobs, bytes.clone()).to_string());
        }
    }
    for (name, array) in inspected.arrays.all().into_iter().filter(|_| has_arrays) {
        let chunks = array.pack(secrets)?.into_iter();
        bundle.arrays.insert(name, chunks.map(|it| add(&mut blobs, it).to_string()).collect());
    }
    Ok(blobs)
}
