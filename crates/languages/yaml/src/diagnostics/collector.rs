//! Collects the errors and warnings of one compilation, and selects those to show.

use std::collections::BTreeSet;

use super::diagnostic::{Diagnostic, Diagnostics, Severity};
use super::draft::Draft;
use super::location::{SourceText, Span};

/// Maximum number of errors or warnings shown for one file.
pub const DIAGNOSTICS_MAX: usize = 20;

/// Maximum number of errors, and of warnings, that are kept. It is far above [`DIAGNOSTICS_MAX`],
/// because problems are not found in the order of their positions.
const COLLECTED_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Collector {
    errors: Vec<Draft>,
    warnings: Vec<Draft>,
    spans_with_errors: BTreeSet<Span>,
    /// Number of errors beyond [`COLLECTED_MAX`].
    omitted_errors: usize,
}

impl Collector {
    pub(crate) fn push(&mut self, draft: Draft) {
        let list = match draft.severity {
            Severity::Error => {
                self.spans_with_errors.extend(draft.span);
                &mut self.errors
            }
            Severity::Warning => &mut self.warnings,
        };

        if list.len() < COLLECTED_MAX {
            list.push(draft);
        } else if draft.severity == Severity::Error {
            self.omitted_errors += 1;
        }
    }

    /// Adds an error unless its span already has one, as happens when a value is read twice.
    pub(crate) fn push_once(&mut self, draft: Draft) {
        if draft.span.is_none_or(|span| !self.spans_with_errors.contains(&span)) {
            self.push(draft);
        }
    }

    pub(crate) fn has_errors(&self) -> bool {
        !self.errors.is_empty()
    }

    /// Whether further errors would only be counted.
    pub(crate) fn is_full(&self) -> bool {
        self.errors.len() >= COLLECTED_MAX
    }

    /// Drops the warnings about one position, to make room for a more specific one.
    pub(crate) fn forget_warnings_at(&mut self, span: Span) {
        self.warnings.retain(|draft| draft.span != Some(span));
    }

    /// Drops the errors on the source lines for which `should_forget` is true.
    pub(crate) fn forget_lines(
        &mut self,
        sources: &[SourceText<'_>],
        should_forget: impl Fn(&str) -> bool,
    ) {
        self.errors.retain(|draft| {
            draft.source_location(sources).is_none_or(|location| !should_forget(&location.text))
        });
    }

    /// Returns the errors if there are any, and otherwise the warnings.
    pub(crate) fn finish(self, sources: &[SourceText<'_>]) -> Result<Vec<Diagnostic>, Diagnostics> {
        if self.errors.is_empty() {
            let warnings = sort_and_deduplicate(self.warnings);
            return Ok(first_diagnostics(&warnings, sources));
        }

        let errors = sort_and_deduplicate(self.errors);
        let items = first_diagnostics(&errors, sources);
        let more = errors.len() - items.len() + self.omitted_errors;
        Err(Diagnostics { items, more })
    }
}

/// Sorts drafts by position, with those that have none first.
fn sort_and_deduplicate(mut drafts: Vec<Draft>) -> Vec<Draft> {
    drafts.sort_by_key(|draft| draft.span.unwrap_or_default());

    // A block of steps that is used twice repeats its diagnostics, not always consecutively.
    let mut seen = BTreeSet::new();
    drafts.retain(|draft| seen.insert((draft.span, draft.message.clone())));
    drafts
}

fn first_diagnostics(drafts: &[Draft], sources: &[SourceText<'_>]) -> Vec<Diagnostic> {
    drafts.iter().take(DIAGNOSTICS_MAX).map(|draft| draft.to_diagnostic(sources)).collect()
}
