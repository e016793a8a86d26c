//! A builder for YAML mappings that omits the keys that have nothing to say.

use crate::yaml::Yaml;

/// Keys with their values, in the order in which they were added.
#[derive(Default)]
pub(super) struct Mapping(pub(super) Vec<(String, Yaml)>);

impl Mapping {
    /// Starts a mapping with a key that is written even if its value is empty.
    pub(super) fn of(key: &str, value: Yaml) -> Self {
        Self::default().with_required(key, value)
    }

    /// Adds a key, unless its value is absent or an empty collection.
    pub(super) fn with(self, key: &str, value: impl Into<Option<Yaml>>) -> Self {
        match value.into() {
            Some(value) if !value.is_empty_collection() => self.with_required(key, value),
            _ => self,
        }
    }

    /// Adds a key, even if its value is empty.
    pub(super) fn with_required(mut self, key: &str, value: Yaml) -> Self {
        self.0.push((key.to_owned(), value));
        self
    }

    /// Adds several keys, each as [`Self::with`] does.
    pub(super) fn with_all(mut self, entries: &[(&str, Yaml)]) -> Self {
        for (key, value) in entries {
            self = self.with(key, value.clone());
        }
        self
    }

    /// Returns a mapping that is written on one line if it fits.
    pub(super) fn into_map(self) -> Yaml {
        Yaml::Map(self.0)
    }

    /// Returns a mapping that has a line for each key.
    pub(super) fn into_block(self) -> Yaml {
        Yaml::Block(self.0)
    }
}
