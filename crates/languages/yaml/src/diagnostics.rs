//! Errors and warnings about a test file, with positions and advice.
//!
//! Code that finds a problem writes a [`Draft`], which points at a [`Span`] of bytes, and gives it to
//! the [`Collector`]. At the end, the collector sorts the drafts by position, and turns the first
//! [`DIAGNOSTICS_MAX`] into [`Diagnostic`]s. A diagnostic holds the line that it points at, so
//! printing it needs no file.

mod collector;
mod diagnostic;
mod draft;
mod location;
mod render;

pub(crate) use collector::Collector;
pub use collector::DIAGNOSTICS_MAX;
pub use diagnostic::{Diagnostic, Diagnostics, Severity};
pub(crate) use draft::Draft;
pub use location::Location;
pub(crate) use location::{SourceText, Span, saturating_u32};
pub use render::Paint;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_a_file_cannot_control_the_terminal() {
        let source = SourceText::new("t.yaml", "a\x1b[2J: b\n");
        let mut collector = Collector::default();
        collector.push(Draft::error(Span { source: 0, start: 0, end: 5 }, "odd \x07 key"));

        let text = collector.finish(&[source]).unwrap_err().to_string();

        assert!(!text.contains('\x1b') && !text.contains('\x07'), "{text:?}");
    }

    #[test]
    fn a_long_line_is_cropped_around_the_span() {
        let line = "x".repeat(100_000);
        let source = SourceText::new("t.yaml", &line);
        let mut collector = Collector::default();
        collector.push(Draft::error(Span { source: 0, start: 50_000, end: 50_003 }, "here"));

        let text = collector.finish(&[source]).unwrap_err().to_string();

        assert!(text.contains("t.yaml:1:50001") && text.len() < 1_000, "{text}");
    }
}
