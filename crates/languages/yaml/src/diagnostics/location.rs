//! Positions in the sources of a test: byte ranges for the compiler, and lines and columns for users.

use std::ops::Range;

use hyperscale_plan::credentials::mask_source_line;

/// One line may be a whole file, so a location keeps at most this number of characters of its
/// highlight, and the same number after it. That is more than a rendered diagnostic shows.
const KEPT_CHARS_MAX: usize = 200;

/// A byte range in one of the sources of a test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(crate) struct Span {
    /// The index of the source. The test file is 0, followed by each `--set`, each included file,
    /// and each `--threshold`.
    pub(crate) source: u16,
    /// Byte offset of the first byte.
    pub(crate) start: u32,
    /// Byte offset after the last byte.
    pub(crate) end: u32,
}

impl Span {
    /// The span of the single byte at `start`.
    pub(crate) fn byte_at(source: u16, start: u32) -> Self {
        Self { source, start, end: start.saturating_add(1) }
    }

    /// Shortens the span to its first byte, so that an error does not underline a whole collection.
    pub(crate) fn first_byte(self) -> Self {
        Self::byte_at(self.source, self.start)
    }
}

/// A position in a source, with the text of its line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    /// The file's name, or the option that the text was given with.
    pub file: String,
    /// The line, from 1.
    pub line: u32,
    /// The column in characters, from 1.
    pub column: u32,
    /// Number of highlighted characters.
    pub width: u32,
    /// Text of the source line, truncated if it is very long.
    pub text: String,
}

impl Location {
    /// The indexes of the highlighted characters in the line, from 0.
    pub(super) fn highlight(&self) -> Range<usize> {
        let start = self.column.saturating_sub(1) as usize;
        start..start + self.width as usize
    }

    /// Replaces the highlighted characters with asterisks, and masks other credentials in the line.
    pub(super) fn mask_highlight(&mut self) {
        let highlight = self.highlight();
        self.text = mask_source_line(&self.text)
            .chars()
            .enumerate()
            .map(|(index, c)| if highlight.contains(&index) { '*' } else { c })
            .collect();
    }

    /// Replaces the password of each URL in the line with asterisks.
    pub(super) fn mask_url_passwords(&mut self) {
        let mut parts = self.text.split("://");
        let mut masked = parts.next().unwrap_or_default().to_owned();
        for after_scheme in parts {
            masked.push_str("://");
            masked.push_str(mask_password(after_scheme).as_deref().unwrap_or(after_scheme));
        }
        self.text = masked;
    }
}

/// Masks the password in text that starts with `user:password@`. Returns `None` if
/// there is no password, or if it has a placeholder such as `${secrets.NAME}`.
fn mask_password(after_scheme: &str) -> Option<String> {
    let authority = after_scheme.split([' ', '/', '"', '\'']).next()?;
    let (credentials, _host) = authority.rsplit_once('@')?;
    let (user, password) = credentials.split_once(':')?;
    if password.contains("${") {
        return None;
    }

    // One asterisk for each character keeps the columns of the line in place.
    let asterisks = "*".repeat(password.chars().count());
    let rest = &after_scheme[credentials.len()..];
    Some(format!("{user}:{asterisks}{rest}"))
}

/// A named source with an index of line starts.
#[derive(Debug)]
pub(crate) struct SourceText<'a> {
    name: String,
    pub(crate) text: &'a str,
    line_starts: Vec<usize>,
}

impl<'a> SourceText<'a> {
    pub(crate) fn new(name: &str, text: &'a str) -> Self {
        let starts = text.match_indices('\n').map(|(at, _)| at + 1);
        Self {
            name: name.to_owned(),
            text,
            line_starts: std::iter::once(0).chain(starts).collect(),
        }
    }

    /// Finds the line on which a span starts. The highlight ends with that line at the latest.
    pub(super) fn locate(&self, span: Span) -> Location {
        let start = floor_char_boundary(self.text, span.start as usize);
        let end = floor_char_boundary(self.text, span.end as usize).max(start);

        let line_index =
            self.line_starts.partition_point(|&offset| offset <= start).saturating_sub(1);
        let line_start = self.line_starts[line_index];
        let line = self.text[line_start..].lines().next().unwrap_or_default();

        let start_in_line = (start - line_start).min(line.len());
        let end_in_line = (end - line_start).min(line.len());
        let chars_before = line[..start_in_line].chars().count();
        let width = line[start_in_line..end_in_line].trim_end().chars().count().max(1);

        let kept_chars = chars_before + width.min(KEPT_CHARS_MAX) + KEPT_CHARS_MAX;
        Location {
            file: self.name.clone(),
            line: saturating_u32(line_index + 1),
            column: saturating_u32(chars_before + 1),
            width: saturating_u32(width),
            text: line.chars().take(kept_chars).collect(),
        }
    }
}

/// Converts an offset or a length for use in a [`Span`] or a [`Location`].
pub(crate) fn saturating_u32(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn floor_char_boundary(text: &str, offset: usize) -> usize {
    let mut offset = offset.min(text.len());
    while !text.is_char_boundary(offset) {
        offset -= 1;
    }
    offset
}
