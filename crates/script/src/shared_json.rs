//! Large JSON that the VUs of a worker share, such as the result of `setup()`.
//!
//! Only the large arrays and objects in it are indexed. A VU parses their members when it reads
//! them, as `js/shared-json.js` describes.

use std::collections::HashMap;
use std::ops::Range;

/// A smaller array or object is parsed as a whole.
const INDEXED_BYTES_MIN: usize = 64 << 10;
/// Each level of the index reads its text again, so deeper values are parsed as a whole.
const DEPTH_MAX: usize = 16;

/// The text that `JSON.stringify` has written for an array or an object, with an index.
#[derive(Debug)]
pub struct SharedJson {
    text: String,
    /// The last one is the whole text.
    containers: Vec<Container>,
}

#[derive(Debug, Default)]
struct Container {
    members: Vec<Member>,
    /// For an object, the position in `members` of each key as JSON.
    keys: Option<HashMap<Box<str>, usize>>,
}

#[derive(Debug)]
enum Member {
    Text(Range<usize>),
    Container(usize),
}

/// A member of a container.
pub(crate) enum Part<'a> {
    Json(&'a str),
    /// The number of another container.
    Container(usize),
}

impl SharedJson {
    /// Indexes compact JSON.
    ///
    /// # Errors
    ///
    /// Returns the text if it is not a large array or object.
    pub fn new(text: String) -> Result<Self, String> {
        let mut containers = Vec::new();
        match index(&text, 0..text.len(), DEPTH_MAX, &mut containers) {
            Member::Container(_) => Ok(Self { text, containers }),
            Member::Text(_) => Err(text),
        }
    }

    pub(crate) const fn root(&self) -> usize {
        self.containers.len() - 1
    }

    /// The length of a container, if it is an array.
    pub(crate) fn array_length(&self, container: usize) -> Option<usize> {
        let container = self.containers.get(container)?;
        container.keys.is_none().then_some(container.members.len())
    }

    /// The keys of an object in their order, each as JSON.
    pub(crate) fn keys(&self, container: usize) -> Vec<&str> {
        let keys = self.containers.get(container).and_then(|container| container.keys.as_ref());
        let mut keys: Vec<_> = keys.into_iter().flatten().collect();
        keys.sort_unstable_by_key(|(_, position)| **position);
        keys.into_iter().map(|(key, _)| &**key).collect()
    }

    /// `key` is the JSON of an index or of a name.
    pub(crate) fn member(&self, container: usize, key: &str) -> Option<Part<'_>> {
        let Container { members, keys } = self.containers.get(container)?;
        let position = match keys {
            Some(keys) => *keys.get(key)?,
            None => key.parse().ok()?,
        };
        Some(match members.get(position)? {
            Member::Text(range) => Part::Json(&self.text[range.clone()]),
            Member::Container(inner) => Part::Container(*inner),
        })
    }
}

/// Adds the value in a range to `containers` if it is large, after the large values in it.
fn index(text: &str, value: Range<usize>, depth: usize, containers: &mut Vec<Container>) -> Member {
    let bytes = &text.as_bytes()[value.clone()];
    let is_object = match bytes {
        _ if bytes.len() < INDEXED_BYTES_MIN || depth == 0 => return Member::Text(value),
        [b'{', .., b'}'] => true,
        [b'[', .., b']'] => false,
        _ => return Member::Text(value),
    };

    let mut container = Container { members: Vec::new(), keys: is_object.then(HashMap::new) };
    let inside = &text.as_bytes()[..value.end - 1];
    let mut start = value.start + 1;
    while start < inside.len() {
        if let Some(keys) = &mut container.keys {
            let colon = separator_after(inside, start);
            keys.insert(text[start..colon].into(), container.members.len());
            start = (colon + 1).min(inside.len());
        }
        let end = separator_after(inside, start);
        container.members.push(index(text, start..end, depth - 1, containers));
        start = end + 1;
    }

    containers.push(container);
    Member::Container(containers.len() - 1)
}

/// The position of the comma or colon after the value at `start`, or else the end of `bytes`.
fn separator_after(bytes: &[u8], start: usize) -> usize {
    let mut depth = 0_usize;
    let mut at = start;
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'"' => at = closing_quote(bytes, at + 1),
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            b',' | b':' if depth == 0 => return at,
            _ => {}
        }
        at += 1;
    }
    bytes.len()
}

fn closing_quote(bytes: &[u8], mut at: usize) -> usize {
    while let Some(offset) = bytes.get(at..).and_then(|rest| memchr::memchr2(b'"', b'\\', rest)) {
        if bytes[at + offset] == b'"' {
            return at + offset;
        }
        at += offset + 2;
    }
    bytes.len()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn rebuilt(shared: &SharedJson, container: usize) -> Value {
        let member = |key: &str| match shared.member(container, key).unwrap() {
            Part::Json(json) => serde_json::from_str(json).unwrap(),
            Part::Container(inner) => rebuilt(shared, inner),
        };
        match shared.array_length(container) {
            Some(length) => (0..length).map(|index| member(&index.to_string())).collect(),
            None => {
                let keys = shared.keys(container).into_iter();
                Value::Object(
                    keys.map(|key| (serde_json::from_str(key).unwrap(), member(key))).collect(),
                )
            }
        }
    }

    const SYNTAX: &str = r#"[\[\]{},:"\\aé\n]{0,12}"#;

    proptest! {
        #[test]
        fn strings_that_look_like_syntax_do_not_confuse_the_index(key in SYNTAX, text in SYNTAX) {
            let padding = "x".repeat(INDEXED_BYTES_MIN);
            let value = json!({ &key: [&text, { &text: [&key] }, [&padding, &text], []], "last": null });

            let shared = SharedJson::new(value.to_string()).unwrap();

            prop_assert_eq!(shared.containers.len(), 3);
            prop_assert_eq!(rebuilt(&shared, shared.root()), value);
        }

        #[test]
        fn invalid_text_causes_no_panic(is_object: bool, before in SYNTAX, after in SYNTAX) {
            let [open, close] = if is_object { ['{', '}'] } else { ['[', ']'] };
            let padding = "x".repeat(INDEXED_BYTES_MIN);

            let shared = SharedJson::new(format!("{open}{before}{padding}{after}{close}")).unwrap();

            let root = shared.root();
            let first = shared.keys(root).first().copied().unwrap_or("0");
            prop_assert!(shared.member(root, first).is_some());
        }
    }
}
