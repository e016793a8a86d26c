//! The error type of the parser, the validator, and the compiler.

use std::ops::Range;

use hyperscale_expr::Note;
use hyperscale_plan::credentials::mask_source_line;

use super::diagnostic::{Diagnostic, Severity};
use super::location::{Location, SourceText, Span, saturating_u32};

/// A diagnostic whose span is not yet resolved to a line and column.
#[derive(Debug, Clone)]
pub(crate) struct Draft {
    pub(super) severity: Severity,
    /// `None` if the problem concerns no particular position.
    pub(super) span: Option<Span>,
    pub(super) message: String,
    notes: Vec<Note>,
    link: Option<&'static str>,
    /// Whether the highlighted text must be masked.
    is_masked: bool,
    /// A position in another file, which is shown instead of `span`. Drafts still sort by `span`.
    external_location: Option<Box<Location>>,
}

impl Draft {
    pub(crate) fn error(span: Span, message: impl Into<String>) -> Self {
        Self {
            severity: Severity::Error,
            span: Some(span),
            message: message.into(),
            notes: Vec::new(),
            link: None,
            is_masked: false,
            external_location: None,
        }
    }

    pub(crate) fn warning(span: Span, message: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, ..Self::error(span, message) }
    }

    /// Masks the highlighted text. Use this for credentials, because messages end up in logs.
    pub(crate) fn masked(mut self) -> Self {
        self.is_masked = true;
        self
    }

    /// Points into a file that is not a source of the test, such as the template of a body.
    pub(crate) fn shown_in(mut self, file: &SourceText<'_>, bytes: Range<usize>) -> Self {
        let start = saturating_u32(bytes.start);
        let end = saturating_u32(bytes.end);
        let mut location = file.locate(Span { start, end, ..Span::default() });
        location.text = mask_source_line(&location.text);

        self.external_location = Some(Box::new(location));
        self
    }

    pub(crate) fn without_position(mut self) -> Self {
        self.span = None;
        self
    }

    /// Adds a line of advice.
    pub(crate) fn note(mut self, note: impl Into<Note>) -> Self {
        self.notes.push(note.into());
        self
    }

    /// Refers to a topic of `hyperscale reference`. The first link stays, so a caller can add a
    /// general topic without replacing a more specific one.
    pub(crate) fn link(mut self, topic: &'static str) -> Self {
        self.link = self.link.or(Some(topic));
        self
    }

    pub(super) fn to_diagnostic(&self, sources: &[SourceText<'_>]) -> Diagnostic {
        Diagnostic {
            severity: self.severity,
            message: self.message.clone(),
            location: self.shown_location(sources),
            notes: self.notes.clone(),
            link: self.link,
        }
    }

    /// Returns the location of the span, with the unmasked text of its line.
    pub(super) fn source_location(&self, sources: &[SourceText<'_>]) -> Option<Location> {
        let span = self.span?;
        let source = sources.get(usize::from(span.source))?;
        Some(source.locate(span))
    }

    fn shown_location(&self, sources: &[SourceText<'_>]) -> Option<Location> {
        let in_source = self.source_location(sources)?;
        let mut location = self.external_location.as_deref().cloned().unwrap_or(in_source);

        if self.is_masked {
            location.mask_highlight();
        }
        location.mask_url_passwords();
        Some(location)
    }
}
