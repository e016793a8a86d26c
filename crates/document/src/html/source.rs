//! The text of a page, and the names, attributes, and texts of its tokens as a tree holds them.

use std::ops::Range;

use html5ever::tendril::StrTendril;
use html5ever::{Attribute, QualName, ns};
use memchr::memchr;

use super::lexer::{Content, Lexer, decode};
use super::names::{Name, Names};

/// Like those of the lexer, its methods return `None` for anything unusual.
pub(super) struct Source<'a> {
    pub(super) lexer: Lexer<'a>,
    /// The text again, as a buffer that nodes share.
    shared: StrTendril,
    names: Names,
    /// A range without `&`, which ends before one or with the text.
    plain: Range<usize>,
}

impl<'a> Source<'a> {
    /// The text has no carriage return.
    pub(super) fn new(text: &'a str) -> Self {
        Self { lexer: Lexer::new(text), shared: text.into(), names: Names::new(), plain: 0..0 }
    }

    #[inline]
    pub(super) fn name(&mut self, range: Range<usize>) -> &Name {
        self.names.of(&self.lexer.text[range])
    }

    #[inline]
    pub(super) fn part(&self, range: Range<usize>) -> Option<StrTendril> {
        let (start, length) = (u32::try_from(range.start).ok()?, u32::try_from(range.len()).ok()?);
        self.shared.try_subtendril(start, length).ok()
    }

    #[inline]
    pub(super) fn decoded(
        &mut self,
        range: Range<usize>,
        is_attribute: bool,
    ) -> Option<StrTendril> {
        let text = self.lexer.text;
        if !(self.plain.start..=self.plain.end).contains(&range.start) {
            let length = memchr(b'&', &text.as_bytes()[range.start..]);
            self.plain = range.start..length.map_or(text.len(), |length| range.start + length);
        }
        if range.end <= self.plain.end {
            return self.part(range);
        }
        let mut decoded = StrTendril::with_capacity(u32::try_from(range.len()).ok()?);
        decode(&text[range], is_attribute, |piece| decoded.push_slice(piece))?;
        Some(decoded)
    }

    /// The attributes of the last start tag. Of two with the same name, the first counts.
    #[inline]
    pub(super) fn attributes(&mut self, is_svg: bool) -> Option<Vec<Attribute>> {
        let mut all = Vec::<Attribute>::with_capacity(self.lexer.attributes.len());
        for at in 0..self.lexer.attributes.len() {
            let (name, value) = self.lexer.attributes[at].clone();
            let name = match self.name(name) {
                name if is_svg => name.svg_attribute()?.clone(),
                name => QualName::new(None, ns!(), name.local.clone()),
            };
            if all.iter().all(|known| known.name != name) {
                all.push(Attribute { name, value: self.decoded(value, true)? });
            }
        }
        Some(all)
    }

    /// The content of an element that has no markup, and the end of its end tag.
    pub(super) fn text_content(&mut self, name: &str, start: usize) -> Option<(StrTendril, usize)> {
        let (text, end) = self.lexer.text_content(name, start)?;
        let is_raw = Content::of(name)? == Content::Raw;
        Some((if is_raw { self.part(text) } else { self.decoded(text, false) }?, end))
    }
}
