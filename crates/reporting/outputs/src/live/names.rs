//! Keeps names distinct in receivers that allow fewer characters or reserve some names.
//!
//! A name changes only if it would otherwise share a series, so existing dashboards keep theirs.

use std::collections::{BTreeMap, BTreeSet};

use crate::live::batch::Run;
use crate::live::custom::Tags;

/// Maximum length before the suffix. File names and Datadog's tags are limited to about 200.
const STEM_CHARS_MAX: usize = 120;

/// The naming rules of a receiver.
#[derive(Clone, Copy)]
pub(crate) struct Alphabet {
    /// Replaces the characters that are not allowed.
    pub(crate) clean: fn(&str) -> String,
    /// What the receiver stores of a clean name; equal results are one series.
    pub(crate) stored: fn(&str) -> String,
}

impl Alphabet {
    /// For a receiver that stores names unchanged.
    pub(crate) const fn exact(clean: fn(&str) -> String) -> Self {
        Self { clean, stored: str::to_owned }
    }
}

/// A clean name with a suffix that depends only on the original, so it is the same in every run.
pub(crate) fn with_suffix(clean: &str, original: &str) -> String {
    // FNV-1a: the hash of the standard library may change between releases.
    let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let hash = original.bytes().fold(0x811c_9dc5, step);
    let stem: String = clean.chars().take(STEM_CHARS_MAX).collect();
    if stem.is_empty() { format!("{hash:08x}") } else { format!("{stem}_{hash:08x}") }
}

/// Runs of ASCII letters, digits, and these other characters, joined by `_`.
pub(crate) fn words(text: &str, others: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !others.contains(c));
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_")
}

/// Assigns a unique output name to each name of one kind, such as steps.
pub(crate) struct Distinct {
    alphabet: Alphabet,
    given: BTreeMap<String, String>,
    taken: BTreeSet<String>,
}

impl Distinct {
    /// Of the known names that become equal, the shortest keeps its clean form.
    pub(crate) fn new<'a>(
        alphabet: Alphabet,
        reserved: &[&str],
        known: impl IntoIterator<Item = &'a String>,
    ) -> Self {
        let taken = reserved.iter().chain(&[""]).map(|name| (*name).to_owned()).collect();
        let mut all = Self { alphabet, given: BTreeMap::new(), taken };
        let known: BTreeSet<_> = known.into_iter().map(|name| (name.len(), name)).collect();
        known.into_iter().for_each(|(_, name)| drop(all.of(name)));
        all
    }

    pub(crate) fn of(&mut self, name: &str) -> String {
        if let Some(given) = self.given.get(name) {
            return given.clone();
        }
        let clean = (self.alphabet.clean)(name);
        let (mut given, mut original) = (clean.clone(), name.to_owned());
        while !self.taken.insert((self.alphabet.stored)(&given)) {
            given = with_suffix(&clean, &original);
            original.push('\0');
        }
        self.given.insert(name.to_owned(), given.clone());
        given
    }
}

/// The names and values of a series: the output's own, then the test's labels and the tags. A label
/// whose name is taken becomes `label_NAME`, and a tag `tag_NAME`. Receivers treat an empty value
/// as none.
pub(crate) fn dimensions(
    alphabet: Alphabet,
    reserved: &[&str],
    own: &[(&str, &str)],
    (labels, tags): (&Tags, &Tags),
) -> Vec<(String, String)> {
    let own_names = own.iter().map(|(name, _)| name);
    let mut taken: BTreeSet<String> =
        own_names.chain(reserved).chain(&[""]).map(|name| (*name).to_owned()).collect();
    let mut all: Vec<_> =
        own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    for (prefix, users) in [("label_", labels), ("tag_", tags)] {
        let mut users: Vec<_> = users.iter().filter(|(_, value)| !value.is_empty()).collect();
        // Names that are valid unchanged take precedence.
        users.sort_by_key(|(name, _)| (alphabet.clean)(name) != **name || taken.contains(*name));
        for (name, value) in users {
            let mut name = (alphabet.clean)(name);
            while !taken.insert((alphabet.stored)(&name)) {
                name.insert_str(0, prefix);
            }
            all.push((name, value.clone()));
        }
    }
    all
}

impl Run {
    /// The names of its steps, in an alphabet.
    pub(crate) fn step_names(&self, alphabet: Alphabet, reserved: &[&str]) -> Distinct {
        Distinct::new(alphabet, reserved, self.steps.keys())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const PATHS: Alphabet = Alphabet::exact(|name| words(name, "_"));

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn different_names_never_become_equal(
            labels in prop::collection::btree_map("(label_|tag_)?(run|a)?[ _.я]{0,2}", "x", 0..8),
            tags in prop::collection::btree_map("(label_|tag_)?(run|a)?[ _.я]{0,2}", "x", 0..8),
        ) {
            let all = dimensions(PATHS, &["a"], &[("run", "1")], (&labels, &tags));
            let names: BTreeSet<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
            prop_assert_eq!(names.len(), 1 + labels.len() + tags.len());
            prop_assert!(!names.contains("a") && !names.contains(""));

            let mut steps = Distinct::new(PATHS, &["a"], labels.keys());
            let given: BTreeSet<String> = labels.keys().map(|name| steps.of(name)).collect();
            prop_assert_eq!(given.len(), labels.len());
            prop_assert!(!given.contains("a") && !given.contains(""));
        }
    }
}
