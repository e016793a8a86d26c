//! What only some workers can do, because it depends on their build or their setup.
//!
//! All workers of a cluster run the same [format](crate::PLAN_FORMAT) of plans, so they know the
//! same keys, functions, and modules. A capability is named after the entry of a test file that
//! asks for it: `step.sql` after a key, and `http.version=3` after a key with its choice.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A row of [`KNOWN`].
struct Capability {
    name: &'static str,
    /// The word in a list of what a worker can run.
    label: &'static str,
    /// The Cargo feature that a build needs for it.
    feature: Option<&'static str>,
}

const fn of_feature(name: &'static str, label: &'static str, feature: &'static str) -> Capability {
    Capability { name, label, feature: Some(feature) }
}

const KNOWN: [Capability; 14] = [
    Capability { name: Capabilities::BROWSER, label: "browser", feature: None },
    Capability { name: Capabilities::PYTHON, label: "python", feature: None },
    of_feature(Capabilities::SQL, "sql", "sql"),
    of_feature("auth.ntlm", "ntlm", "ntlm"),
    of_feature("http.version=3", "http3", "http3"),
    of_feature("step.amqp", "amqp", "amqp"),
    of_feature("step.ftp", "ftp", "ftp"),
    of_feature("step.kafka", "kafka", "kafka"),
    of_feature("step.scp", "scp", "ssh"),
    of_feature("step.sftp", "sftp", "ssh"),
    of_feature("tls.max=1.0", "openssl", "openssl"),
    of_feature("tls.max=1.1", "openssl", "openssl"),
    of_feature("tls.min=1.0", "openssl", "openssl"),
    of_feature("tls.min=1.1", "openssl", "openssl"),
];

/// What a plan needs, or what a worker has. Clones share their memory.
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

    /// Returns those of a worker that has every feature, a browser, and Python.
    #[must_use]
    pub fn all() -> Self {
        KNOWN.iter().map(|capability| capability.name).collect()
    }

    /// Adds the capability for an entry of a test file, unless every worker can run that entry.
    pub fn insert(&mut self, name: &str) {
        if find(name).is_some() && !self.contains(name) {
            Arc::make_mut(&mut self.0).insert(name.to_owned());
        }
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
        find(name)?.feature
    }

    /// Returns a Cargo feature that a worker with these capabilities lacks for a plan with those `needs`.
    #[must_use]
    pub fn missing_feature(&self, needs: &Self) -> Option<&'static str> {
        needs.names().filter(|name| !self.contains(name)).find_map(Self::feature_for)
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

    /// Returns whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the names in alphabetical order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns a word for each capability, such as `python` or `sql`, in alphabetical order.
    #[must_use]
    pub fn labels(&self) -> Vec<String> {
        let labels: BTreeSet<&str> = self.known().map(|capability| capability.label).collect();
        labels.into_iter().map(str::to_owned).collect()
    }

    /// Lists the capabilities in words that can follow "a worker that can run".
    #[must_use]
    pub fn in_words(&self) -> String {
        let mut words: Vec<String> = self.known().map(Capability::in_words).collect();
        words.dedup();
        words.join(" and ")
    }

    fn known(&self) -> impl Iterator<Item = &'static Capability> {
        self.names().filter_map(find)
    }
}

impl<'a> FromIterator<&'a str> for Capabilities {
    fn from_iter<Names: IntoIterator<Item = &'a str>>(names: Names) -> Self {
        let mut capabilities = Self::default();
        names.into_iter().for_each(|name| capabilities.insert(name));
        capabilities
    }
}

impl Capability {
    fn in_words(&self) -> String {
        match self.name {
            Capabilities::PYTHON => "Python".to_owned(),
            Capabilities::BROWSER => "a browser".to_owned(),
            name if name.starts_with("step.") => format!("`{}` steps", self.label),
            name if name.starts_with("tls.") => "TLS before 1.2".to_owned(),
            _ => self.label.to_owned(),
        }
    }
}

fn find(name: &str) -> Option<&'static Capability> {
    KNOWN.iter().find(|capability| capability.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_some_workers_lack_is_a_capability() {
        let needs = Capabilities::from_iter(["step.get", "step.sql", "http.version=2"]);

        assert_eq!(Vec::from_iter(needs.names()), ["step.sql"]);
    }

    #[test]
    fn capabilities_have_plain_names() {
        let names =
            ["step.sql", Capabilities::PYTHON, "http.version=3", "tls.min=1.0", "tls.max=1.1"];

        let capabilities = Capabilities::from_iter(names);

        assert_eq!(capabilities.labels(), ["http3", "openssl", "python", "sql"]);
        assert_eq!(capabilities.in_words(), "http3 and Python and `sql` steps and TLS before 1.2");
    }
}
