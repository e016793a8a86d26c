//! What a plan needs from its workers, and what a worker supports.
//!
//! A worker that does not know an option would ignore it, and send the wrong load. So each entry in
//! the tables of the test languages is a capability, which is named after its table:
//!
//! | Entry | Capability |
//! |---|---|
//! | a key of a YAML section, or a protocol | `retry.times`, `step.sql` |
//! | a choice for a key | `http.version=3` |
//! | a function of expressions | `function.uuid` |
//! | a built-in JavaScript module | `module.k6/crypto` |
//!
//! The compilers list the entries that a test uses, and a worker lists those in its own tables. A
//! new entry therefore needs no further declaration. Both lists leave out the *baseline*, the
//! entries that are older than capabilities, which keeps plans and heartbeats small.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

/// The table and the name of each entry in the baseline.
static BASELINE: LazyLock<BTreeSet<(&str, &str)>> = LazyLock::new(|| {
    include_str!("capabilities/baseline.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(": "))
        .flat_map(|(table, entries)| entries.split(' ').map(move |entry| (table, entry)))
        .collect()
});

/// Capabilities that are as old as the baseline, but that only some workers have; one in each line.
const OPTIONAL: &str = include_str!("capabilities/optional.txt");

/// Each line has a capability, and the Cargo feature that a build needs for it.
const FEATURES: &str = include_str!("capabilities/features.txt");

/// A set of capabilities beyond the baseline. Clones share their memory.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Capabilities(Arc<BTreeSet<String>>);

impl Capabilities {
    /// A browser has been set up.
    pub const BROWSER: &str = "step.browser";
    /// The operator allows locustfiles, and the worker has an interpreter.
    pub const PYTHON: &str = "runtime.python";
    /// The build has the clients for PostgreSQL and MySQL.
    pub const SQL: &str = "step.sql";
    /// Failed requests are logged. The name is that of the key in test files.
    pub const FAILURE_LOG: &str = "output.failures";
    /// At the planned end of a load, `graceful_stop` can exceed the worker's limit for stops.
    pub const LONG_GRACEFUL_STOP: &str = "workflow.graceful_stop=long";
    /// A client sets the number of VUs while the job runs.
    pub const DIRECTED: &str = "load.directed";
    /// There are several client certificates. The name is that of the key in test files.
    pub const CLIENT_CERTIFICATES: &str = "tls.certs";
    /// The test chooses the cipher suites.
    pub const CIPHER_SUITES: &str = "tls.ciphers";

    /// Adds a capability, unless it is in the baseline.
    pub fn insert(&mut self, name: &str) {
        let is_in_baseline = name.split_once('.').is_some_and(|entry| BASELINE.contains(&entry));
        if !is_in_baseline && !self.contains(name) {
            Arc::make_mut(&mut self.0).insert(name.to_owned());
        }
    }

    /// Adds the capability for an entry of a table, unless it is in the baseline.
    pub fn insert_entry(&mut self, table: &str, entry: &str) {
        self.insert(&format!("{table}.{entry}"));
    }

    /// Adds all capabilities of another set.
    pub fn merge(&mut self, other: &Self) {
        other.names().for_each(|name| self.insert(name));
    }

    /// Removes a capability.
    pub fn remove(&mut self, name: &str) {
        Arc::make_mut(&mut self.0).remove(name);
    }

    /// Removes the capabilities that only a build with this Cargo feature has.
    pub fn remove_feature(&mut self, feature: &str) {
        Arc::make_mut(&mut self.0).retain(|name| Self::feature_for(name) != Some(feature));
    }

    /// Returns the Cargo feature that a build needs for a capability, if it needs one.
    #[must_use]
    pub fn feature_for(name: &str) -> Option<&'static str> {
        FEATURES.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// Returns whether the set lists this capability.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains(name)
    }

    /// Returns whether a worker with these capabilities can run a plan with those `needs`.
    #[must_use]
    pub fn covers(&self, needs: &Self) -> bool {
        self.0.is_superset(&needs.0)
    }

    /// Returns whether the set has nothing beyond the baseline.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names in alphabetical order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns the capabilities that are newer than the baseline. A worker that lacks one of these
    /// might ignore it silently.
    pub fn newer_than_baseline(&self) -> impl Iterator<Item = &str> {
        self.names().filter(|name| !is_optional(name))
    }

    /// Returns the capabilities that depend on a worker's build or setup, and not on its release.
    pub fn optional(&self) -> impl Iterator<Item = &str> {
        OPTIONAL.lines().filter(|name| self.contains(name))
    }

    /// Returns one word for each optional capability, such as `python` or `sql`, alphabetically.
    #[must_use]
    pub fn labels(&self) -> Vec<String> {
        let mut labels: Vec<String> = self.optional().map(label).collect();
        labels.sort();
        labels
    }

    /// Lists the capabilities in words that can follow "a worker that can run".
    #[must_use]
    pub fn in_words(&self) -> String {
        let words = self.names().map(|name| match name {
            Self::PYTHON => "Python".to_owned(),
            Self::BROWSER => "a browser".to_owned(),
            _ if is_optional(name) && name.starts_with("step.") => {
                format!("`{}` steps", label(name))
            }
            _ if is_optional(name) => label(name),
            _ => format!("`{name}`"),
        });
        words.collect::<Vec<_>>().join(" and ")
    }
}

impl<'a> FromIterator<&'a str> for Capabilities {
    fn from_iter<Names: IntoIterator<Item = &'a str>>(names: Names) -> Self {
        let mut capabilities = Self::default();
        names.into_iter().for_each(|name| capabilities.insert(name));
        capabilities
    }
}

fn is_optional(name: &str) -> bool {
    OPTIONAL.lines().any(|optional| optional == name)
}

/// The name of the entry or, for a choice such as a version, that of the table with the choice.
fn label(name: &str) -> String {
    let (table, entry) = name.split_once('.').unwrap_or(("", name));
    match entry.split_once('=') {
        Some((_key, choice)) => format!("{table}{choice}"),
        None => entry.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_outside_the_baseline_are_listed() {
        let used = ["step.get", "function.uuid", "step.sql", "step.teleport", "retry.get"];

        let needs = Capabilities::from_iter(used);

        assert_eq!(Vec::from_iter(needs.names()), ["retry.get", "step.sql", "step.teleport"]);
        assert_eq!(Vec::from_iter(needs.newer_than_baseline()), ["retry.get", "step.teleport"]);
    }

    #[test]
    fn capabilities_have_plain_names() {
        let names = ["step.sql", "step.save", Capabilities::PYTHON, "http.version=3"];

        let capabilities = Capabilities::from_iter(names);

        assert_eq!(capabilities.labels(), ["http3", "python", "sql"]);
        assert_eq!(capabilities.in_words(), "http3 and Python and `step.save` and `sql` steps");
    }

    #[test]
    fn the_baseline_never_grows() {
        assert_eq!(BASELINE.len(), 782, "workers of earlier releases would ignore a new entry");
    }
}
