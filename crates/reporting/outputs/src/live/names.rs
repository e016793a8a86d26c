//! Keeps names distinct in backends that allow fewer characters or reserve some names.
//!
//! A name changes only if it would otherwise share a series, so existing dashboards keep theirs.

use std::collections::{BTreeMap, BTreeSet};

use crate::live::custom::Tags;

/// Maximum length before the suffix. File names and Datadog's tags are limited to about 200.
const STEM_CHARS_MAX: usize = 120;

/// The rules for the names of custom metrics, where they become part of a backend's metric name.
pub(crate) const METRIC_NAMES: NamingRules = NamingRules::exact(|name| join_words(name, "_"));

/// The naming rules of a backend.
#[derive(Clone, Copy)]
pub(crate) struct NamingRules {
    /// Replaces the characters that are not allowed.
    pub(crate) sanitize: fn(&str) -> String,
    /// Returns what the backend stores for a sanitized name. Equal results share one series.
    pub(crate) stored_form: fn(&str) -> String,
}

impl NamingRules {
    /// The rules of a backend that stores sanitized names unchanged.
    pub(crate) const fn exact(sanitize: fn(&str) -> String) -> Self {
        Self { sanitize, stored_form: str::to_owned }
    }
}

/// Assigns a unique output name to each name of one kind, such as steps.
pub(crate) struct UniqueNames {
    rules: NamingRules,
    /// Output names by original name.
    assigned: BTreeMap<String, String>,
    /// The stored forms of all assigned and reserved names.
    taken: BTreeSet<String>,
}

impl UniqueNames {
    /// Assigns the `known` names in advance, so that their output names do not depend on the order
    /// in which they appear. Of those that collide, the shortest gets no suffix.
    pub(crate) fn new<'a>(
        rules: NamingRules,
        reserved: &[&str],
        known: impl IntoIterator<Item = &'a String>,
    ) -> Self {
        let mut names =
            Self { rules, assigned: BTreeMap::new(), taken: unavailable_names(reserved) };

        let by_length: BTreeSet<_> = known.into_iter().map(|name| (name.len(), name)).collect();
        for (_, name) in by_length {
            names.assign(name);
        }
        names
    }

    /// Returns the output name, which stays the same on later calls.
    pub(crate) fn assign(&mut self, name: &str) -> String {
        if let Some(assigned) = self.assigned.get(name) {
            return assigned.clone();
        }

        let sanitized = (self.rules.sanitize)(name);
        let mut candidate = sanitized.clone();
        let mut hash_input = name.to_owned();
        while !self.taken.insert((self.rules.stored_form)(&candidate)) {
            candidate = with_hash_suffix(&sanitized, &hash_input);
            // If that name is taken too, the next round needs another hash.
            hash_input.push('\0');
        }

        self.assigned.insert(name.to_owned(), candidate.clone());
        candidate
    }
}

/// Returns the names and values that identify a series: first the output's `built_in` ones, then
/// the test's labels, and then the tags.
///
/// A label whose name is taken becomes `label_NAME`, and a tag becomes `tag_NAME`. Labels and tags
/// with an empty value are left out, because backends treat them as absent. `reserved` names count
/// as taken, but are not added to the result.
pub(crate) fn dimensions(
    rules: NamingRules,
    reserved: &[&str],
    built_in: &[(&str, &str)],
    labels: &Tags,
    tags: &Tags,
) -> Vec<(String, String)> {
    let mut taken = unavailable_names(reserved);
    let mut dimensions = Vec::new();
    for &(name, value) in built_in {
        taken.insert(name.to_owned());
        dimensions.push((name.to_owned(), value.to_owned()));
    }

    for (prefix, pairs) in [("label_", labels), ("tag_", tags)] {
        let mut pairs: Vec<_> = pairs.iter().filter(|(_, value)| !value.is_empty()).collect();
        // Names that need no change come first, so that a changed name cannot displace them.
        pairs.sort_by_key(|(name, _)| (rules.sanitize)(name) != **name || taken.contains(*name));

        for (name, value) in pairs {
            let mut name = (rules.sanitize)(name);
            // Two names collide if the backend stores them alike, even if they are sent
            // differently.
            while !taken.insert((rules.stored_form)(&name)) {
                name.insert_str(0, prefix);
            }
            dimensions.push((name, value.clone()));
        }
    }
    dimensions
}

/// Keeps the runs of ASCII letters, digits, and `also_allowed` characters, and joins them with `_`.
pub(crate) fn join_words(text: &str, also_allowed: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !also_allowed.contains(c));
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

/// Returns eight hexadecimal digits that are the same in every run. This is FNV-1a, because the
/// hash of the standard library may change between releases.
pub(crate) fn stable_hash(text: &str) -> String {
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;

    let mut hash = OFFSET_BASIS;
    for byte in text.bytes() {
        hash = (hash ^ u32::from(byte)).wrapping_mul(PRIME);
    }
    format!("{hash:08x}")
}

fn with_hash_suffix(sanitized: &str, original: &str) -> String {
    let hash = stable_hash(original);
    let stem: String = sanitized.chars().take(STEM_CHARS_MAX).collect();
    if stem.is_empty() { hash } else { format!("{stem}_{hash}") }
}

/// Returns the reserved names and the empty name, which sanitizing can produce.
fn unavailable_names(reserved: &[&str]) -> BTreeSet<String> {
    reserved.iter().chain(&[""]).map(|name| (*name).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const PATHS: NamingRules = NamingRules::exact(|name| join_words(name, "_"));

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn different_names_never_become_equal(
            labels in prop::collection::btree_map("(label_|tag_)?(run|a)?[ _.я]{0,2}", "x", 0..8),
            tags in prop::collection::btree_map("(label_|tag_)?(run|a)?[ _.я]{0,2}", "x", 0..8),
        ) {
            let all = dimensions(PATHS, &["a"], &[("run", "1")], &labels, &tags);
            let names: BTreeSet<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
            prop_assert_eq!(names.len(), 1 + labels.len() + tags.len());
            prop_assert!(!names.contains("a") && !names.contains(""));

            let mut steps = UniqueNames::new(PATHS, &["a"], labels.keys());
            let given: BTreeSet<String> = labels.keys().map(|name| steps.assign(name)).collect();
            prop_assert_eq!(given.len(), labels.len());
            prop_assert!(!given.contains("a") && !given.contains(""));
        }
    }
}
