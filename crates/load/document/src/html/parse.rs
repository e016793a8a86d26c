//! Parses a page in the fastest of three ways that can read it: directly, with our lexer and
//! html5ever's tree builder, or with html5ever alone from the first unusual token on.

use std::borrow::Cow;
use std::iter::successors;
use std::ops::Range;

use html5ever::tendril::{StrTendril, TendrilSink as _};
use html5ever::tokenizer::{self, Tag, TagKind, TokenSink as _, TokenSinkResult};
use html5ever::{Attribute, LocalName, ParseOpts, Parser, QualName, ns, parse_document};
use memchr::memchr;

use super::builder::Builder;
use super::direct;
use super::lexer::{Content, Lexer, STEP_TOKENS, Token, decode};
use super::names::Names;
use super::tree::{DEPTH_MAX, NODES_MAX, Tree};

/// Bytes for html5ever between two calls of `may_continue`.
const STEP_BYTES: usize = 2 << 10;

/// Parses a page, or its start if `may_continue` returns false for the tree so far. Deep nesting
/// takes quadratic time, so every caller needs such a limit.
pub fn parse(text: &str, may_continue: &mut dyn FnMut(&Tree) -> bool) -> Tree {
    let text = with_line_feeds(text.strip_prefix('\u{feff}').unwrap_or(text));
    let has_nul = memchr(0, text.as_bytes()).is_some();
    if !has_nul && let Some(tree) = direct::build(&text, may_continue) {
        return tree;
    }
    let mut feeder = Feeder::new(&text);
    let read = if has_nul { 0 } else { feeder.feed(may_continue) };
    let mut rest = &text[read..];
    while feeder.asks(may_continue) && !rest.is_empty() {
        let piece;
        (piece, rest) = rest.split_at(rest.floor_char_boundary(STEP_BYTES));
        feeder.parser.process(piece.into());
    }
    feeder.parser.finish()
}

/// A text whose lines end with a line feed alone, as parsers of HTML and XML leave them.
#[must_use]
pub fn with_line_feeds(text: &str) -> Cow<'_, str> {
    if memchr(b'\r', text.as_bytes()).is_none() {
        return text.into();
    }
    let (mut changed, mut start) = (String::with_capacity(text.len()), 0);
    for at in memchr::memchr_iter(b'\r', text.as_bytes()) {
        changed.push_str(&text[start..at]);
        start = at + 1;
        if !text[start..].starts_with('\n') {
            changed.push('\n');
        }
    }
    (changed + &text[start..]).into()
}

/// A limit for [`parse`]: whether the tree has at most [`NODES_MAX`] nodes, and its latest node
/// fewer than [`DEPTH_MAX`] levels above it.
#[must_use]
pub fn is_within_limits(tree: &Tree) -> bool {
    let mut path = successors(Some(tree.nodes.len() - 1), |node| tree.node(*node).parent.get());
    tree.nodes.len() <= NODES_MAX && path.nth(DEPTH_MAX + 1).is_none()
}

/// Its methods return `None` only if they have passed nothing to the tree builder.
struct Feeder<'a> {
    lexer: Lexer<'a>,
    /// The text again, as a buffer that tokens share.
    shared: StrTendril,
    names: Names,
    parser: Parser<Builder>,
}

impl<'a> Feeder<'a> {
    fn new(text: &'a str) -> Self {
        let mut options = ParseOpts::default();
        options.tokenizer.discard_bom = false; // It would look for one in each piece.
        Self {
            lexer: Lexer::new(text),
            shared: text.into(),
            names: Names::new(),
            parser: parse_document(Builder::new(text.len()), options),
        }
    }

    fn asks(&self, may_continue: &mut dyn FnMut(&Tree) -> bool) -> bool {
        may_continue(&self.parser.tokenizer.sink.sink.tree())
    }

    /// Returns the number of bytes that it has read. The text has no NUL and no carriage return.
    fn feed(&mut self, may_continue: &mut dyn FnMut(&Tree) -> bool) -> usize {
        let mut at = 0;
        for step in 1.. {
            if at == self.lexer.text.len() || (step % STEP_TOKENS == 0 && !self.asks(may_continue))
            {
                break;
            }
            let Some(end) = self.token(at) else { break };
            at = end;
        }
        at
    }

    fn token(&mut self, at: usize) -> Option<usize> {
        let (token, end) = self.lexer.token(at)?;
        match token {
            Token::Start { name, is_self_closing } => {
                let tag = self.start_tag(name, is_self_closing)?;
                return self.element(tag, end);
            }
            Token::End(name) => {
                let name = self.name(name);
                self.pass_end_tag(name);
            }
            Token::Text(text) => self.pass_text(self.decoded(text, false)?),
            Token::Comment(text) => self.pass(tokenizer::CommentToken(self.part(text)?)),
            Token::Doctype(text) => self.parser.process(self.part(text)?),
        }
        Some(end)
    }

    /// The tree builder's reply only matters for the start of text content: scripts do not run, and
    /// the text is decoded already, whatever `meta` says.
    fn pass(&self, token: tokenizer::Token) {
        drop(self.parser.tokenizer.sink.process_token(token, 1));
    }

    fn pass_text(&self, text: StrTendril) {
        if !text.is_empty() {
            self.pass(tokenizer::CharacterTokens(text));
        }
    }

    fn pass_end_tag(&self, name: LocalName) {
        self.pass(tokenizer::TagToken(tag(TagKind::EndTag, name)));
    }

    /// Passes a start tag, with the content and the end tag if the content is text.
    fn element(&self, tag: Tag, start: usize) -> Option<usize> {
        let content = Content::of(&tag.name)?;
        if content == Content::Markup {
            self.pass(tokenizer::TagToken(tag));
            return Some(start);
        }
        let (text, end) = self.lexer.text_content(&tag.name, start)?;
        let text =
            if content == Content::Raw { self.part(text) } else { self.decoded(text, false) }?;
        let name = tag.name.clone();
        let reply = self.parser.tokenizer.sink.process_token(tokenizer::TagToken(tag), 1);
        // In SVG, or where the element is not allowed, its content is markup after all.
        if !matches!(reply, TokenSinkResult::RawData(_)) {
            return Some(start);
        }
        self.pass_text(text);
        self.pass_end_tag(name);
        Some(end)
    }

    fn start_tag(&mut self, name: Range<usize>, self_closing: bool) -> Option<Tag> {
        let mut attrs = Vec::<Attribute>::with_capacity(self.lexer.attributes.len());
        for at in 0..self.lexer.attributes.len() {
            let (name, value) = self.lexer.attributes[at].clone();
            let name = QualName::new(None, ns!(), self.name(name));
            if attrs.iter().any(|known| known.name.local == name.local) {
                return None;
            }
            attrs.push(Attribute { name, value: self.decoded(value, true)? });
        }
        Some(Tag { self_closing, attrs, ..tag(TagKind::StartTag, self.name(name)) })
    }

    fn name(&mut self, range: Range<usize>) -> LocalName {
        self.names.of(self.lexer.text, range).local.clone()
    }

    fn part(&self, range: Range<usize>) -> Option<StrTendril> {
        let (start, length) = (u32::try_from(range.start).ok()?, u32::try_from(range.len()).ok()?);
        self.shared.try_subtendril(start, length).ok()
    }

    fn decoded(&self, range: Range<usize>, is_attribute: bool) -> Option<StrTendril> {
        let text = &self.lexer.text[range.clone()];
        if memchr(b'&', text.as_bytes()).is_none() {
            return self.part(range);
        }
        let mut decoded = StrTendril::with_capacity(u32::try_from(text.len()).ok()?);
        decode(text, is_attribute, |piece| decoded.push_slice(piece))?;
        Some(decoded)
    }
}

const fn tag(kind: TagKind, name: LocalName) -> Tag {
    Tag { kind, name, self_closing: false, attrs: Vec::new(), had_duplicate_attributes: false }
}

/// Compares the tree of a text with the one that html5ever builds alone.
///
/// # Panics
///
/// If they differ.
#[cfg(any(test, fuzzing))]
pub fn compare_with_html5ever(text: &str) {
    let shown = |tree: &Tree| -> Vec<String> {
        let all: Vec<usize> = std::iter::once(0).chain(tree.descendants(0)).collect();
        let node = |&node: &usize| {
            let data = (tree.data(node), tree.attributes(node).collect::<Vec<_>>());
            let place = |other: Option<usize>| all.iter().position(|it| Some(*it) == other);
            let form = tree.form_owners.iter().find(|it| it.0 == node).map(|it| it.1);
            let links = [tree.node(node).parent.get(), tree.node(node).previous.get(), form];
            format!("{data:?} {:?}", links.map(place))
        };
        all.iter().map(node).collect()
    };
    let mut options = ParseOpts::default();
    options.tokenizer.discard_bom = false;
    let whole = text.strip_prefix('\u{feff}').unwrap_or(text);
    let alone = parse_document(Builder::new(0), options).one(whole);
    assert_eq!(shown(&parse(text, &mut |_| true)), shown(&alone), "{text:?}");
}

#[cfg(test)]
mod tests;
