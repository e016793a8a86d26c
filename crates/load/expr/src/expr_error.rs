//! The diagnostic that the lexer, the parser, and the type checker report.

use std::ops::Range;

use crate::suggest::Note;

/// A compile error in an expression, with its position in the text.
#[derive(Debug, Clone, PartialEq)]
pub struct ExprError {
    /// Byte range in the source text.
    pub at: Range<usize>,
    /// Description of the error.
    pub message: String,
    /// Hints for fixing it.
    pub notes: Vec<Note>,
}

impl ExprError {
    /// Creates an error without hints.
    pub fn new(at: Range<usize>, message: impl Into<String>) -> Self {
        Self { at, message: message.into(), notes: Vec::new() }
    }

    /// Adds a hint for fixing it.
    #[must_use]
    pub fn note(mut self, note: impl Into<Note>) -> Self {
        self.notes.push(note.into());
        self
    }
}
