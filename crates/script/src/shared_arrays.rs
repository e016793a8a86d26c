//! The data of `SharedArray`s, in the form in which it travels with a test: one line of JSON for
//! each element.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use aes_gcm::aead::Aead as _;
use aes_gcm::{Aes256Gcm, KeyInit as _};
use bytes::Bytes;
use hyperscale_charset::hex;
use sha2::{Digest as _, Sha256};

/// The name of the secret that has the key of a test's arrays, if they are encrypted.
pub const ARRAYS_KEY: &str = "SharedArray.key";
/// Memory for all data that VUs share.
const SHARED_BYTES_MAX: usize = 1 << 30;
/// A chunk ends after the element that reaches this size, so that it fits into a blob.
const CHUNK_BYTES: usize = 16 << 20;
const NONCE_BYTES: usize = 12;

/// The elements of one array.
#[derive(Debug)]
pub struct SharedArray {
    /// Whole lines, with the position of each line break.
    chunks: Vec<(Bytes, Vec<usize>)>,
}

impl SharedArray {
    /// An array of elements that are JSON without line breaks.
    pub(crate) fn of_elements(elements: Vec<String>) -> Self {
        let mut chunks = vec![Vec::new()];
        for element in elements {
            let chunk = match chunks.last_mut().filter(|it| it.len() < CHUNK_BYTES) {
                Some(chunk) => chunk,
                None => chunks.push_mut(Vec::new()),
            };
            chunk.extend_from_slice(element.as_bytes());
            chunk.push(b'\n');
        }
        Self::of_lines(chunks.into_iter().map(|it| it.into_boxed_slice().into()))
    }

    fn of_lines(chunks: impl Iterator<Item = Bytes>) -> Self {
        let with_ends = |chunk: Bytes| {
            let ends = memchr::memchr_iter(b'\n', &chunk).collect();
            (chunk, ends)
        };
        Self { chunks: chunks.map(with_ends).collect() }
    }

    /// The chunks that travel, and that gates and managers store. With a key, they are encrypted.
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn pack(&self, key: Option<&str>) -> Result<Vec<Vec<u8>>, String> {
        let pack = |(chunk, _): &(Bytes, _)| {
            let Some(key) = key else { return Ok(chunk.to_vec()) };
            let mut nonce = [0; NONCE_BYTES];
            getrandom::fill(&mut nonce).map_err(|error| error.to_string())?;
            let sealed = cipher(key).encrypt(&nonce.into(), &**chunk);
            Ok([nonce.to_vec(), sealed.map_err(|error| error.to_string())?].concat())
        };
        self.chunks.iter().map(pack).collect()
    }

    /// The array that [`Self::pack`] has packed. Without a key, it copies nothing.
    ///
    /// # Errors
    ///
    /// If the key is wrong.
    pub fn unpack(chunks: Vec<Bytes>, key: Option<&str>) -> Result<Self, String> {
        let open = |chunk: Bytes| {
            let Some(key) = key else { return Some(chunk) };
            let (nonce, sealed) = chunk.split_first_chunk::<NONCE_BYTES>()?;
            cipher(key).decrypt(&(*nonce).into(), sealed).ok().map(Bytes::from)
        };
        let chunks: Option<Vec<_>> = chunks.into_iter().map(open).collect();
        Ok(Self::of_lines(chunks.ok_or("cannot decrypt a SharedArray")?.into_iter()))
    }

    /// A random key for [`Self::pack`].
    ///
    /// # Errors
    ///
    /// If the system has no random numbers.
    pub fn new_key() -> Result<String, String> {
        let mut key = [0; 32];
        getrandom::fill(&mut key).map_err(|error| error.to_string())?;
        Ok(hex::encode(&key))
    }

    pub(crate) fn len(&self) -> usize {
        self.chunks.iter().map(|(_, ends)| ends.len()).sum()
    }

    /// An element as JSON.
    pub(crate) fn get(&self, mut at: usize) -> Option<&[u8]> {
        for (chunk, ends) in &self.chunks {
            if let Some(end) = ends.get(at) {
                return chunk.get(at.checked_sub(1).map_or(0, |before| ends[before] + 1)..*end);
            }
            at -= ends.len();
        }
        None
    }

    /// Its size in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.chunks.iter().map(|(chunk, ends)| chunk.len() + size_of_val(&ends[..])).sum()
    }
}

fn cipher(key: &str) -> Aes256Gcm {
    Aes256Gcm::new(&Sha256::digest(key))
}

/// The arrays of a script, by name, for the VUs of any number of cores.
#[derive(Debug, Default)]
pub struct SharedArrays {
    arrays: Mutex<BTreeMap<String, Arc<SharedArray>>>,
    /// Alive while a VU builds one.
    builder: Mutex<Weak<()>>,
}

impl SharedArrays {
    fn arrays(&self) -> MutexGuard<'_, BTreeMap<String, Arc<SharedArray>>> {
        self.arrays.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The array of a name.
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
    /// If all together would be too large.
    pub fn add(&self, name: String, array: SharedArray) -> Result<Arc<SharedArray>, String> {
        let mut all = self.arrays();
        if let Some(known) = all.get(&name) {
            return Ok(Arc::clone(known));
        }
        if all.values().map(|it| it.bytes()).sum::<usize>() + array.bytes() > SHARED_BYTES_MAX {
            return Err(format!("all SharedArrays can have {} MiB", SHARED_BYTES_MAX >> 20));
        }
        Ok(Arc::clone(all.entry(name).or_insert(Arc::new(array))))
    }

    /// The right to build an array, unless another VU holds it. Dropping it gives it up.
    pub(crate) fn right_to_build(&self) -> Option<Arc<()>> {
        let mut builder = self.builder.lock().unwrap_or_else(PoisonError::into_inner);
        let right = (builder.strong_count() == 0).then(Arc::default)?;
        *builder = Arc::downgrade(&right);
        Some(right)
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
        let (large, key) =
            (format!("\"{}\"", "x".repeat(CHUNK_BYTES)), SharedArray::new_key().unwrap());
        for (key, middle, count) in [(None, &*large, 2), (Some(&*key), "1", 1)] {
            let elements = [r#"{"k":"hunter22"}"#, middle, "null"];

            let chunks = SharedArray::of_elements(elements.map(String::from).into()).pack(key);

            let chunks: Vec<Bytes> = chunks.unwrap().into_iter().map(Bytes::from).collect();
            assert_eq!(chunks.len(), count);
            assert_eq!(memchr::memmem::find(&chunks[0], b"hunter22").is_none(), key.is_some());
            assert!(elements_of(&SharedArray::unpack(chunks.clone(), key).unwrap()) == elements);
            assert!(key.is_none() || SharedArray::unpack(chunks, Some("other")).is_err());
        }
    }

    #[test]
    fn an_array_can_be_empty() {
        assert_eq!(elements_of(&SharedArray::of_elements(Vec::new())), [""; 0]);
    }
}
