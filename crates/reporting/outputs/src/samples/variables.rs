//! The `K6_…` variables of outputs.
//!
//! Reading a variable removes it. Those that remain have had no effect, and can be named in a
//! warning.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::samples::error::SettingsError;

/// Variables that no output has read yet, and the warnings so far. An empty value counts as unset.
#[derive(Default)]
pub struct Variables {
    unread: BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl std::fmt::Debug for Variables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.unread.keys()).finish()
    }
}

impl FromIterator<(String, String)> for Variables {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(all: I) -> Self {
        let unread = all.into_iter().filter(|(_, value)| !value.is_empty()).collect();
        Self { unread, warnings: Vec::new() }
    }
}

impl Variables {
    /// The environment variables of this process.
    #[must_use]
    pub fn from_env() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
    }

    /// Replaces variables. An empty value removes its variable.
    #[must_use]
    pub fn overridden_by(mut self, overrides: &BTreeMap<String, String>) -> Self {
        self.unread.extend(overrides.clone());
        self.unread.retain(|_, value| !value.is_empty());
        self
    }

    /// The settings that have no effect, each in a sentence.
    #[must_use]
    pub fn warnings(self) -> Vec<String> {
        self.warnings
    }

    /// Removes a variable, and returns its value.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.unread.remove(name)
    }

    /// Overrides a variable with the value of an argument, unless that is empty.
    pub fn set(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.unread.insert(name.to_owned(), value.to_owned());
        }
    }

    /// Reads a Boolean, which is `false` by default.
    ///
    /// # Errors
    ///
    /// If the value is not a Boolean.
    pub fn flag(&mut self, name: &str) -> Result<bool, SettingsError> {
        let Some(text) = self.text(name) else { return Ok(false) };
        parse_bool(&text).ok_or_else(|| {
            SettingsError::unknown_choice(name, "`true` or `false`", &text.to_ascii_lowercase())
        })
    }

    /// Warns if a variable is set.
    pub fn warn_if_set(&mut self, name: &str, reason: &str) {
        if self.text(name).is_some() {
            self.warn(format!("{name} has no effect: {reason}"));
        }
    }

    /// Warns of each variable with a prefix that was not read.
    pub fn warn_of_unread(&mut self, prefix: &str) {
        for (rest, _) in self.with_prefix(prefix) {
            self.warn(format!("{prefix}{rest} has no effect: this output has no such setting"));
        }
    }

    /// Adds a warning.
    pub fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Reads all variables with a prefix; returns them without it.
    pub(super) fn with_prefix(&mut self, prefix: &str) -> Vec<(String, String)> {
        let found = self.unread.extract_if(.., |name, _| name.starts_with(prefix));
        found.map(|(name, value)| (name[prefix.len()..].to_owned(), value)).collect()
    }

    /// Rejects an unsupported setting that would change where or how samples are sent.
    pub(super) fn reject_if_set(
        &mut self,
        variable: &'static str,
        advice: &'static str,
    ) -> Result<(), SettingsError> {
        match self.text(variable) {
            Some(_) => Err(SettingsError::Unsupported { variable, advice }),
            None => Ok(()),
        }
    }

    /// Reads a positive duration. A plain number is in milliseconds, as in k6.
    pub(super) fn interval(
        &mut self,
        variable: &'static str,
        default: Duration,
    ) -> Result<Duration, SettingsError> {
        let Some(mut text) = self.text(variable) else { return Ok(default) };
        if text.parse::<f64>().is_ok() {
            text.push_str("ms");
        }

        match hyperscale_plan::units::duration(&text) {
            Ok(Duration::ZERO) => Err(SettingsError::ZeroInterval { variable }),
            Ok(interval) => Ok(interval),
            Err(source) => Err(SettingsError::InvalidInterval { variable, source }),
        }
    }

    /// Reads the file that a variable names.
    pub(super) fn file(&mut self, variable: &'static str) -> Result<Option<String>, SettingsError> {
        let Some(path) = self.text(variable) else { return Ok(None) };
        match hyperscale_system::files::open_input(&path).and_then(hyperscale_charset::read_from) {
            Ok(contents) => Ok(Some(contents)),
            Err(source) => Err(SettingsError::UnreadableFile { variable, path, source }),
        }
    }
}

/// Parses the spellings of a Boolean that k6 accepts.
pub(super) fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}
