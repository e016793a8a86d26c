//! Relates the parser's positions, which count characters, to spans, which count bytes.

use saphyr_parser::{Marker, ScalarStyle};

use super::node::{Kind, Node, Scalar};
use crate::diagnostics::{Span, saturating_u32};

pub(super) struct SourceMap<'a> {
    /// The [`Span::source`] of all spans.
    pub(super) source: u16,
    pub(super) text: &'a str,
    /// The byte offset of each character. It is empty for ASCII, where a character is one byte.
    char_offsets: Vec<u32>,
}

impl<'a> SourceMap<'a> {
    pub(super) fn new(source: u16, text: &'a str) -> Self {
        let char_offsets = if text.is_ascii() {
            Vec::new()
        } else {
            text.char_indices().map(|(offset, _)| saturating_u32(offset)).collect()
        };
        Self { source, text, char_offsets }
    }

    pub(super) fn span(&self, start: &Marker, end: &Marker) -> Span {
        Span { source: self.source, start: self.byte_offset(start), end: self.byte_offset(end) }
    }

    pub(super) fn byte_offset(&self, position: &Marker) -> u32 {
        let end = saturating_u32(self.text.len());
        if self.char_offsets.is_empty() {
            saturating_u32(position.index()).min(end)
        } else {
            self.char_offsets.get(position.index()).copied().unwrap_or(end)
        }
    }

    /// Creates the node of a scalar. `text` is its value, without quotes or escape sequences.
    pub(super) fn scalar_node(&self, mut span: Span, text: &str, style: ScalarStyle) -> Node {
        // The parser's spans include the white space after a scalar.
        if let Some(written) = self.text.get(span.start as usize..span.end as usize) {
            span.end = span.start + saturating_u32(written.trim_end().len());
        }

        let is_plain = style == ScalarStyle::Plain;
        let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);

        // The text of a quoted scalar starts after the quote.
        let text_start = if is_plain { span.start } else { span.start + 1 };
        let is_verbatim = !is_block
            && self.text.get(text_start as usize..).is_some_and(|rest| rest.starts_with(text));
        let verbatim = is_verbatim.then_some(text_start);

        let scalar = Scalar { text: text.into(), is_plain, is_block, verbatim };
        Node { span, kind: Kind::Scalar(scalar) }
    }
}
