//! The `K6_…` variables of outputs. Each is read, or named in a warning.

use std::collections::BTreeMap;
use std::time::Duration;

/// Variables that no output has read yet, and the warnings so far. An empty one is not set.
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
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
    }

    /// The settings that have no effect, each in a sentence.
    #[must_use]
    pub fn warnings(self) -> Vec<String> {
        self.warnings
    }

    /// Reads a variable.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.unread.remove(name)
    }

    /// Overrides a variable with the value of an argument, unless that is empty.
    pub fn set(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.unread.insert(name.to_owned(), value.to_owned());
        }
    }

    /// Reads a switch, which is off by default.
    ///
    /// # Errors
    ///
    /// If it is neither on nor off.
    pub fn flag(&mut self, name: &str) -> Result<bool, String> {
        match self.text(name).map(|text| text.to_ascii_lowercase()).as_deref() {
            Some("1" | "t" | "true") => Ok(true),
            None | Some("0" | "f" | "false") => Ok(false),
            Some(other) => Err(format!("{name}: expected `true` or `false`, found `{other}`")),
        }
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

    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Reads all variables with a prefix; returns them without it.
    pub(super) fn with_prefix(&mut self, prefix: &str) -> Vec<(String, String)> {
        let found = self.unread.extract_if(.., |name, _| name.starts_with(prefix));
        found.map(|(name, value)| (name[prefix.len()..].to_owned(), value)).collect()
    }

    /// Rejects an unsupported setting that would change where or how samples are sent.
    pub(super) fn refuse(&mut self, name: &str, advice: &str) -> Result<(), String> {
        self.text(name).map_or(Ok(()), |_| Err(format!("{name} is not supported; {advice}")))
    }

    /// Reads a time above zero. A plain number is in milliseconds, as in k6.
    pub(super) fn interval(&mut self, name: &str, usual: Duration) -> Result<Duration, String> {
        let Some(mut text) = self.text(name) else { return Ok(usual) };
        if text.parse::<f64>().is_ok() {
            text.push_str("ms");
        }
        match hyperscale_plan::units::duration(&text) {
            Ok(Duration::ZERO) => Err(format!("{name}: expected a time above zero")),
            read => read.map_err(|error| format!("{name}: {error}")),
        }
    }

    /// Reads the file that a variable names.
    pub(super) fn file(&mut self, name: &str) -> Result<Option<String>, String> {
        let read = |path: String| {
            std::fs::read_to_string(&path)
                .map_err(|error| format!("{name}: cannot read {path}: {error}"))
        };
        self.text(name).map(read).transpose()
    }
}
