//! The data of `SharedArray`s, in the form in which it travels with a test: one line of JSON for
//! each element.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;

/// Memory for all data that VUs share.
const SHARED_BYTES_MAX: usize = 1 << 30;
/// A chunk ends after the element that reaches this size, so that it fits into a blob.
const CHUNK_BYTES: usize = 16 << 20;
/// Encloses the name of a variable that stands for its value. JSON never contains this byte.
const MARK: u8 = 0;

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

    /// The chunks that travel. They are stored unencrypted, so each value of `secrets` in them is
    /// replaced by its name.
    ///
    /// # Errors
    ///
    /// If the secrets are too large to search for.
    pub fn pack(&self, secrets: &BTreeMap<String, String>) -> Result<Vec<Vec<u8>>, String> {
        let given = secrets.iter().filter(|(_, value)| !value.is_empty());
        let names: BTreeMap<String, &String> = given.map(|it| (in_json(it.1), it.0)).collect();
        if names.is_empty() {
            return Ok(self.chunks.iter().map(|(chunk, _)| chunk.to_vec()).collect());
        }
        // In reverse order, a value comes before those that it starts with.
        let values: Vec<String> = names.keys().rev().map(|it| regex::escape(it)).collect();
        let any = regex::bytes::Regex::new(&values.join("|"))
            .map_err(|_large| "the secrets are too large to keep them out of a SharedArray")?;
        let name_of = |found: &regex::bytes::Captures<'_>| {
            let name = names.get(&*String::from_utf8_lossy(&found[0]));
            [&[MARK][..], name.map_or(&[][..], |it| it.as_bytes()), &[MARK]].concat()
        };
        Ok(self.chunks.iter().map(|(chunk, _)| any.replace_all(chunk, name_of).into()).collect())
    }

    /// The array that [`Self::pack`] has packed. It copies only chunks that contain a secret.
    ///
    /// # Errors
    ///
    /// If one of the secrets is not among `variables`.
    pub fn unpack(
        chunks: Vec<Bytes>,
        variables: &BTreeMap<String, String>,
    ) -> Result<Self, String> {
        let revealed = chunks.into_iter().map(|chunk| {
            if memchr::memchr(MARK, &chunk).is_none() {
                return Ok(chunk);
            }
            let mut whole = Vec::with_capacity(chunk.len());
            for (at, part) in chunk.split(|byte| *byte == MARK).enumerate() {
                if at % 2 == 0 {
                    whole.extend_from_slice(part);
                    continue;
                }
                let name = String::from_utf8_lossy(part);
                let missing = || format!("a SharedArray needs the variable {name}");
                whole.extend(in_json(variables.get(&*name).ok_or_else(missing)?).bytes());
            }
            Ok(whole.into())
        });
        Ok(Self::of_lines(revealed.collect::<Result<Vec<_>, String>>()?.into_iter()))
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

/// A text as it stands within a string of JSON.
fn in_json(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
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
    fn elements_survive_the_trip_and_secrets_stay_behind() {
        let secrets =
            [("TOKEN", "a\"b\nc"), ("LONG_TOKEN", "a\"b\ncd"), ("KEY", "TOKEN"), ("NONE", "")];
        let secrets = secrets.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let large = format!("\"{}\"", "x".repeat(CHUNK_BYTES));
        let elements = [r#"{"k":"a\"b\ncd"}"#, &large, r#"["a\"b\nc","TOKEN"]"#, "null"];

        let chunks = SharedArray::of_elements(elements.map(String::from).into()).pack(&secrets);

        let chunks: Vec<Bytes> = chunks.unwrap().into_iter().map(Bytes::from).collect();
        assert!(chunks[0].starts_with(b"{\"k\":\"\0LONG_TOKEN\0\"}\n"));
        assert_eq!(chunks[1], &b"[\"\0TOKEN\0\",\"\0KEY\0\"]\nnull\n"[..]);
        assert!(elements_of(&SharedArray::unpack(chunks.clone(), &secrets).unwrap()) == elements);
        let lacking = SharedArray::unpack(chunks, &BTreeMap::new()).unwrap_err();
        assert_eq!(lacking, "a SharedArray needs the variable LONG_TOKEN");
    }

    #[test]
    fn an_array_can_be_empty() {
        assert_eq!(elements_of(&SharedArray::of_elements(Vec::new())), [""; 0]);
    }
}
