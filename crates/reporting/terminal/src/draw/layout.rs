//! Fits text into the width of the terminal, which would otherwise clip it.

use std::borrow::Cow;

use ratatui_core::style::Style;
use ratatui_core::text::{Line, Span};
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

/// A terminal with at least this number of columns shows more, for example all percentiles.
pub(super) const WIDE_COLUMNS: usize = 120;

/// The additional indentation of all lines of a paragraph but the first.
const HANGING_INDENT: usize = 2;

pub(super) fn styled_line(text: &str, style: Style) -> Line<'static> {
    Line::from(Span::styled(text.to_owned(), style))
}

/// The last `count` values, or all of them if there are fewer.
pub(super) fn tail<T>(values: &[T], count: usize) -> &[T] {
    &values[values.len().saturating_sub(count)..]
}

/// The number of terminal columns that a text takes.
pub(super) fn text_width(text: &str) -> usize {
    Span::raw(text).width()
}

/// Breaks a text into at least one line. Only a word that is wider than a line is split.
pub(super) fn wrap(text: &str, width: usize) -> Vec<Cow<'_, str>> {
    let options = Options::new(width)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation)
        .wrap_algorithm(WrapAlgorithm::FirstFit);
    textwrap::wrap(text, options)
}

/// Wraps a text, and keeps its indentation.
pub(super) fn paragraph(text: &str, style: Style, width: usize) -> Vec<Line<'static>> {
    if text_width(text) <= width {
        return vec![styled_line(text, style)];
    }

    let content = text.trim_start_matches(' ');
    let first_indent = text.len() - content.len();
    let later_indent = first_indent + HANGING_INDENT;

    let mut lines = Vec::new();
    for line in wrap(content, width.saturating_sub(later_indent)) {
        let indent = " ".repeat(if lines.is_empty() { first_indent } else { later_indent });
        lines.push(Line::from(Span::styled(format!("{indent}{line}"), style)));
    }
    lines
}

/// Puts items side by side, `gap` columns apart. An item that does not fit starts a new line.
pub(super) fn side_by_side(
    items: Vec<Span<'static>>,
    gap: usize,
    width: usize,
) -> Vec<Line<'static>> {
    let mut lines: Vec<Line<'static>> = Vec::new();
    for item in items {
        if let Some(line) = lines.last_mut()
            && line.width() + gap + item.width() <= width
        {
            line.push_span(Span::raw(" ".repeat(gap)));
            line.push_span(item);
        } else {
            lines.extend(paragraph(&format!(" {}", item.content), item.style, width));
        }
    }
    lines
}
