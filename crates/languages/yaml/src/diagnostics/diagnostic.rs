//! Errors and warnings as the callers of the compiler receive them.

use hyperscale_expr::Note;

use super::location::Location;

/// Whether a diagnostic prevents the test from running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The test cannot run.
    Error,
    /// The test can run, but may not do what its author expects.
    Warning,
}

/// One error or warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    /// Error or warning.
    pub severity: Severity,
    /// The problem, in lower case and without a final period.
    pub message: String,
    /// `None` if it concerns no particular position.
    pub location: Option<Location>,
    /// What was expected and what to do, a line each.
    pub notes: Vec<Note>,
    /// The topic of `hyperscale reference` that explains the problem.
    pub link: Option<&'static str>,
}

impl Diagnostic {
    /// The message with its notes, without an excerpt of the source.
    #[must_use]
    pub fn one_line(&self) -> String {
        Note::joined(&self.message, &self.notes)
    }

    /// The suggested replacement for the highlighted word, if any.
    #[must_use]
    pub fn fix(&self) -> Option<&str> {
        let location = self.location.as_ref()?;
        let replacement = self.notes.iter().find_map(|note| match note {
            Note::DidYouMean(replacement) => Some(replacement.as_str()),
            Note::Text(_) => None,
        })?;

        // Replacing anything but one word with another could break the YAML around it.
        let is_word_char = |c: char| c.is_alphanumeric() || "-_".contains(c);
        let highlight = location.highlight();
        let mut highlighted = location.text.chars().skip(highlight.start).take(highlight.len());
        let is_safe = highlighted.all(is_word_char) && replacement.chars().all(is_word_char);
        is_safe.then_some(replacement)
    }
}

/// The errors that prevented compilation: at least one, sorted by position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostics {
    /// The errors that are shown.
    pub items: Vec<Diagnostic>,
    /// Number of further errors that were omitted.
    pub more: usize,
}

impl std::error::Error for Diagnostics {}
