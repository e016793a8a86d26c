//! Renders diagnostics for a terminal.
//!
//! ```text
//! error: unknown key `vsu`
//!  --> shop.yaml:3:13
//!   |
//! 3 |     load: { vsu: 50, duration: 30s }
//!   |             ^^^
//!   = did you mean `vus`?
//! ```
//!
//! The *gutter* is the margin to the left of `|` and `=`, which holds the line number.

use std::fmt;

use super::diagnostic::{Diagnostic, Diagnostics, Severity};
use super::location::Location;

/// Longest part of a source line that is shown.
const LINE_CHARS_MAX: usize = 96;
/// A line is shown from its start if this much of the highlight, or all of it, is then visible.
const HIGHLIGHT_CHARS_MIN: usize = 20;
/// Number of characters shown before the highlight if the start of the line is cropped.
const CONTEXT_CHARS: usize = 20;

// The parameters of ANSI escape sequences.
const BOLD: &str = "1";
const BOLD_RED: &str = "1;31";
const BOLD_YELLOW: &str = "1;33";
const BOLD_BLUE: &str = "1;34";

/// Whether text carries terminal colors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Paint {
    /// Without escape sequences.
    Plain,
    /// With ANSI colors.
    Color,
}

impl Paint {
    fn wrap(self, style: &str, text: &str) -> String {
        match self {
            Self::Plain => text.to_owned(),
            Self::Color => format!("\x1b[{style}m{text}\x1b[0m"),
        }
    }
}

impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(Paint::Plain))
    }
}

impl Diagnostics {
    /// Renders all errors for a terminal, with a trailing newline.
    #[must_use]
    pub fn render(&self, paint: Paint) -> String {
        let mut parts: Vec<String> = self.items.iter().map(|item| item.render(paint)).collect();
        if self.more > 0 {
            parts.push(format!("… and {} more\n", self.more));
        }
        parts.join("\n")
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(Paint::Plain))
    }
}

impl Diagnostic {
    /// Renders the diagnostic for a terminal, with a trailing newline.
    #[must_use]
    pub fn render(&self, paint: Paint) -> String {
        let (label, style) = match self.severity {
            Severity::Error => ("error", BOLD_RED),
            Severity::Warning => ("warning", BOLD_YELLOW),
        };
        let mut output = paint.wrap(style, label);
        output.push_str(&paint.wrap(BOLD, &format!(": {}", printable(&self.message))));
        output.push('\n');

        let line_digits =
            self.location.as_ref().map_or(1, |location| location.line.to_string().len());
        let gutter = line_digits + 1;
        if let Some(location) = &self.location {
            output.push_str(&render_location(location, gutter, style, paint));
        }

        for note in &self.notes {
            output.push_str(&render_note(&note.to_string(), gutter, paint));
        }
        if let Some(topic) = self.link {
            // This names a command, because an installed binary comes without the manual's files.
            let note = format!("see `hyperscale reference {topic}`");
            output.push_str(&render_note(&note, gutter, paint));
        }
        output
    }
}

/// Renders the position, the source line, and the carets below its highlight.
fn render_location(location: &Location, gutter: usize, caret_style: &str, paint: Paint) -> String {
    let Location { file, line, column, .. } = location;
    let CroppedLine { text, highlight_start, highlight_width } = CroppedLine::of(location);

    let arrow = paint.wrap(BOLD_BLUE, &format!("{}-->", " ".repeat(gutter - 1)));
    let bar = paint.wrap(BOLD_BLUE, &format!("{}|", " ".repeat(gutter)));
    let numbered_bar = paint.wrap(BOLD_BLUE, &format!("{line:<gutter$}|"));
    let padding = " ".repeat(highlight_start);
    let carets = paint.wrap(caret_style, &"^".repeat(highlight_width));

    format!(
        "{arrow} {file}:{line}:{column}\n\
         {bar}\n\
         {numbered_bar} {text}\n\
         {bar} {padding}{carets}\n"
    )
}

fn render_note(text: &str, gutter: usize, paint: Paint) -> String {
    let sign = paint.wrap(BOLD_BLUE, &format!("{}=", " ".repeat(gutter)));
    format!("{sign} {}\n", printable(text))
}

/// The part of a source line that is shown, with `…` where text is left out.
struct CroppedLine {
    text: String,
    /// Number of characters in `text` before the highlight.
    highlight_start: usize,
    /// At least 1, so that a position at the end of the line also gets a caret.
    highlight_width: usize,
}

impl CroppedLine {
    fn of(location: &Location) -> Self {
        let chars: Vec<char> = printable(&location.text).chars().collect();
        let highlight = location.highlight();
        let column = highlight.start.min(chars.len());

        let is_near_start = column + highlight.len().min(HIGHLIGHT_CHARS_MIN) <= LINE_CHARS_MAX;
        let start = if is_near_start { 0 } else { column.saturating_sub(CONTEXT_CHARS) };
        let end = (start + LINE_CHARS_MAX).min(chars.len());

        let mut text: String = chars[start..end].iter().collect();
        let mut highlight_start = column - start;
        if start > 0 {
            text.insert(0, '…');
            highlight_start += 1;
        }
        if end < chars.len() {
            text.push('…');
        }

        let highlight_width = highlight.len().min(end.saturating_sub(column)).max(1);
        Self { text, highlight_start, highlight_width }
    }
}

/// Replaces control and bidirectional characters one for one, so text cannot control a terminal.
fn printable(text: &str) -> String {
    text.chars()
        .map(|c| match c {
            '\t' => ' ',
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => char::REPLACEMENT_CHARACTER,
            c if c.is_control() => char::REPLACEMENT_CHARACTER,
            c => c,
        })
        .collect()
}
