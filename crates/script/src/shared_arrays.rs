//! The data of `SharedArray`s. An array has one line of JSON for each element, both in memory and
//! when it is uploaded with a test.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use aes_gcm::aead::Aead as _;
use aes_gcm::{Aes256Gcm, KeyInit as _};
use bytes::Bytes;
use sha2::{Digest as _, Sha256};

/// The name of the secret that has the key of a test's arrays, if they are encrypted.
pub const ARRAYS_KEY: &str = "SharedArray.key";
/// Memory for all data that VUs share.
const SHARED_BYTES_MAX: usize = 1 << 30;
/// A chunk ends after the element that reaches this size, so that it can be uploaded as one file.
const CHUNK_BYTES: usize = 16 << 20;
const NONCE_BYTES: usize = 12;

/// Why a shared array cannot be stored, packed, or unpacked.
#[derive(Debug, thiserror::Error)]
pub enum SharedArrayError {
    /// The system provides no random numbers for a key or a nonce.
    #[error(transparent)]
    Random(#[from] getrandom::Error),
    /// The cipher refused a chunk.
    #[error(transparent)]
    Encrypt(aes_gcm::Error),
    /// The key is wrong, or a chunk is damaged.
    #[error("cannot decrypt a SharedArray")]
    Decrypt,
    /// The arrays of the script exceed their memory limit.
    #[error("SharedArrays are limited to {} MiB in total; keep fewer rows or columns", SHARED_BYTES_MAX >> 20)]
    TooLarge,
}

/// The elements of one array.
#[derive(Debug)]
pub struct SharedArray {
    chunks: Vec<Chunk>,
}

/// Consecutive elements of an array. An element never spans two chunks.
#[derive(Debug)]
struct Chunk {
    lines: Bytes,
    /// The position of the line break after each element.
    line_ends: Vec<usize>,
}

impl Chunk {
    fn new(lines: Bytes) -> Self {
        let line_ends = memchr::memchr_iter(b'\n', &lines).collect();
        Self { lines, line_ends }
    }
}

impl SharedArray {
    /// Creates an array from elements that are JSON without line breaks.
    pub(crate) fn from_elements(elements: Vec<String>) -> Self {
        let mut chunks = Vec::new();
        let mut lines = Vec::new();
        for element in elements {
            if lines.len() >= CHUNK_BYTES {
                chunks.push(Chunk::new(lines.into_boxed_slice().into()));
                lines = Vec::new();
            }
            lines.extend_from_slice(element.as_bytes());
            lines.push(b'\n');
        }

        chunks.push(Chunk::new(lines.into_boxed_slice().into()));
        Self { chunks }
    }

    /// Returns the chunks to upload. Gates and managers store them, so an array that may contain
    /// secrets is encrypted with a key.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn pack(&self, key: Option<&str>) -> Result<Vec<Vec<u8>>, SharedArrayError> {
        let pack_chunk = |chunk: &Chunk| match key {
            Some(key) => encrypt(&chunk.lines, key),
            None => Ok(chunk.lines.to_vec()),
        };
        self.chunks.iter().map(pack_chunk).collect()
    }

    /// Restores an array from the result of [`Self::pack`]. Without a key, it copies nothing.
    ///
    /// # Errors
    ///
    /// If the key is wrong.
    pub fn unpack(packed: Vec<Bytes>, key: Option<&str>) -> Result<Self, SharedArrayError> {
        let mut chunks = Vec::new();
        for chunk in packed {
            let lines = match key {
                Some(key) => decrypt(&chunk, key).ok_or(SharedArrayError::Decrypt)?,
                None => chunk,
            };
            chunks.push(Chunk::new(lines));
        }
        Ok(Self { chunks })
    }

    /// A random key for [`Self::pack`].
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn new_key() -> Result<String, SharedArrayError> {
        let mut key = [0; 32];
        getrandom::fill(&mut key)?;
        Ok(const_hex::encode(key))
    }

    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.line_ends.len()).sum()
    }

    /// An element as JSON.
    pub(crate) fn get(&self, mut index: usize) -> Option<&[u8]> {
        for chunk in &self.chunks {
            if let Some(&end) = chunk.line_ends.get(index) {
                let start = if index == 0 { 0 } else { chunk.line_ends[index - 1] + 1 };
                return chunk.lines.get(start..end);
            }
            index -= chunk.line_ends.len();
        }
        None
    }

    /// The size of the array in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.lines.len() + size_of_val(&chunk.line_ends[..])).sum()
    }
}

/// Returns a random nonce, followed by the ciphertext.
fn encrypt(plaintext: &[u8], key: &str) -> Result<Vec<u8>, SharedArrayError> {
    let mut nonce = [0; NONCE_BYTES];
    getrandom::fill(&mut nonce)?;
    let ciphertext =
        cipher(key).encrypt(&nonce.into(), plaintext).map_err(SharedArrayError::Encrypt)?;
    Ok([nonce.to_vec(), ciphertext].concat())
}

/// Reverses [`encrypt`]. The cipher gives no reason for a failure.
fn decrypt(encrypted: &[u8], key: &str) -> Option<Bytes> {
    let (nonce, ciphertext) = encrypted.split_first_chunk::<NONCE_BYTES>()?;
    cipher(key).decrypt(&(*nonce).into(), ciphertext).ok().map(Bytes::from)
}

fn cipher(key: &str) -> Aes256Gcm {
    Aes256Gcm::new(&Sha256::digest(key))
}

/// The exclusive right to build shared arrays. Dropping the last clone releases it, so another VU
/// can take over if the builder is stopped.
#[derive(Clone)]
pub(crate) struct BuildPermit {
    _token: Arc<()>,
}

/// The arrays of a script, by name, for the VUs of any number of cores.
#[derive(Debug, Default)]
pub struct SharedArrays {
    arrays: Mutex<BTreeMap<String, Arc<SharedArray>>>,
    /// Refers to the token of the [`BuildPermit`], if a VU holds one.
    builder: Mutex<Weak<()>>,
}

impl SharedArrays {
    fn arrays(&self) -> MutexGuard<'_, BTreeMap<String, Arc<SharedArray>>> {
        self.arrays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the array with this name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Arc<SharedArray>> {
        self.arrays().get(name).cloned()
    }

    /// All arrays so far.
    #[must_use]
    pub fn all(&self) -> BTreeMap<String, Arc<SharedArray>> {
        self.arrays().clone()
    }

    /// Adds an array. If the name is taken, the first array stays.
    ///
    /// # Errors
    ///
    /// If all arrays together would be too large.
    pub fn add(
        &self,
        name: String,
        array: SharedArray,
    ) -> Result<Arc<SharedArray>, SharedArrayError> {
        let mut arrays = self.arrays();
        if let Some(existing) = arrays.get(&name) {
            return Ok(Arc::clone(existing));
        }

        let used_bytes: usize = arrays.values().map(|existing| existing.bytes()).sum();
        if used_bytes + array.bytes() > SHARED_BYTES_MAX {
            return Err(SharedArrayError::TooLarge);
        }
        Ok(Arc::clone(arrays.entry(name).or_insert(Arc::new(array))))
    }

    /// Takes the permit to build arrays, unless another VU holds it.
    pub(crate) fn try_build_permit(&self) -> Option<BuildPermit> {
        let mut builder = self.builder.lock().unwrap_or_else(PoisonError::into_inner);
        if builder.strong_count() > 0 {
            return None;
        }

        let token = Arc::new(());
        *builder = Arc::downgrade(&token);
        Some(BuildPermit { _token: token })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elements_of(array: &SharedArray) -> Vec<String> {
        let text = |at| String::from_utf8(array.get(at).unwrap().to_vec()).unwrap();
        assert_eq!(array.get(array.len()), None);
        (0..array.len()).map(text).collect()
    }

    #[test]
    fn elements_survive_the_trip_also_encrypted() {
        let large = format!("\"{}\"", "x".repeat(CHUNK_BYTES));
        let key = SharedArray::new_key().unwrap();
        for (key, middle, count) in [(None, &*large, 2), (Some(&*key), "1", 1)] {
            let elements = [r#"{"k":"hunter22"}"#, middle, "null"];

            let chunks = SharedArray::from_elements(elements.map(String::from).into()).pack(key);

            let chunks: Vec<Bytes> = chunks.unwrap().into_iter().map(Bytes::from).collect();
            assert_eq!(chunks.len(), count);
            assert_eq!(memchr::memmem::find(&chunks[0], b"hunter22").is_none(), key.is_some());
            assert!(elements_of(&SharedArray::unpack(chunks.clone(), key).unwrap()) == elements);
            assert!(key.is_none() || SharedArray::unpack(chunks, Some("other")).is_err());
        }
    }

    #[test]
    fn an_array_can_be_empty() {
        assert_eq!(elements_of(&SharedArray::from_elements(Vec::new())), [""; 0]);
    }
}
