//! Parses a page in the fastest of three ways that can read it:
//!
//! - Our lexer and our tree builder, [`direct`], read pages that need no repair.
//! - Otherwise parsing starts again, and a [`Feeder`] passes the tokens of our lexer to html5ever's
//!   tree builder.
//! - From the first token that our lexer cannot read, html5ever reads the rest alone.

use std::borrow::Cow;
use std::iter::successors;
use std::ops::Range;

use html5ever::tendril::{StrTendril, TendrilSink as _};
use html5ever::tokenizer::{self, Tag, TagKind, TokenSink as _, TokenSinkResult};
use html5ever::{Attribute, LocalName, ParseOpts, Parser, QualName, ns, parse_document};
use memchr::memchr;

use super::builder::Builder;
use super::direct;
use super::lexer::{Content, Lexer, RawAttribute, TOKENS_PER_CHECK, TextContext, Token, decode};
use super::names::NameCache;
use super::page_start::PageStart;
use super::tree::{DEPTH_MAX, NODES_MAX, Tree};

/// Bytes for html5ever between two calls of `may_continue`.
const BYTES_PER_CHECK: usize = 2 << 10;
/// html5ever wants a line number with each token. The tree does not record lines.
const LINE_NUMBER: u64 = 1;

/// Parses a page, or its start if `may_continue` returns false for the tree so far. Deep nesting
/// takes quadratic time, so every caller needs such a limit.
pub fn parse(text: &str, may_continue: &mut dyn FnMut(&Tree) -> bool) -> Tree {
    parse_until(text, may_continue, &mut |_| false)
}

/// As [`parse`], but now and then offers the start of the page to `is_enough`, and stops if that
/// returns true. There are no offers after markup that needs repair.
pub fn parse_until(
    text: &str,
    may_continue: &mut dyn FnMut(&Tree) -> bool,
    is_enough: &mut dyn FnMut(PageStart<'_>) -> bool,
) -> Tree {
    let text = with_line_feeds(text.strip_prefix('\u{feff}').unwrap_or(text));
    // A NUL is dropped or replaced depending on its context, which only html5ever implements.
    let has_nul = memchr(0, text.as_bytes()).is_some();
    if !has_nul && let Some(tree) = direct::build(&text, may_continue, is_enough) {
        return tree;
    }

    let mut feeder = Feeder::new(&text);
    let bytes_read = if has_nul { 0 } else { feeder.feed(may_continue) };
    let mut rest = &text[bytes_read..];
    while feeder.should_continue(may_continue) && !rest.is_empty() {
        let (piece, after) = rest.split_at(rest.floor_char_boundary(BYTES_PER_CHECK));
        rest = after;
        feeder.parser.process(piece.into());
    }
    feeder.parser.finish()
}

/// Replaces each CRLF and CR with a line feed, as HTML and XML parsers do.
#[must_use]
pub fn with_line_feeds(text: &str) -> Cow<'_, str> {
    if memchr(b'\r', text.as_bytes()).is_none() {
        return text.into();
    }

    let mut normalized = String::with_capacity(text.len());
    let mut start = 0;
    for at in memchr::memchr_iter(b'\r', text.as_bytes()) {
        normalized.push_str(&text[start..at]);
        start = at + 1;
        if !text[start..].starts_with('\n') {
            normalized.push('\n');
        }
    }
    (normalized + &text[start..]).into()
}

/// A limit for [`parse`]: whether the tree has at most [`NODES_MAX`] nodes, and its latest node
/// fewer than [`DEPTH_MAX`] levels above it.
#[must_use]
pub fn is_within_limits(tree: &Tree) -> bool {
    let mut path = successors(Some(tree.nodes.len() - 1), |node| tree.node(*node).parent.get());
    tree.nodes.len() <= NODES_MAX && path.nth(DEPTH_MAX + 1).is_none()
}

/// Passes the tokens of our lexer to html5ever's tree builder. A method that returns `None` has
/// passed nothing, so html5ever's own tokenizer can take over at the same token.
struct Feeder<'a> {
    lexer: Lexer<'a>,
    /// The text again, as a buffer that tokens share.
    shared: StrTendril,
    names: NameCache,
    parser: Parser<Builder>,
}

impl<'a> Feeder<'a> {
    fn new(text: &'a str) -> Self {
        let mut options = ParseOpts::default();
        // html5ever would otherwise remove a byte order mark from each piece of the page.
        options.tokenizer.discard_bom = false;
        Self {
            lexer: Lexer::new(text),
            shared: text.into(),
            names: NameCache::new(),
            parser: parse_document(Builder::new(text.len()), options),
        }
    }

    fn should_continue(&self, may_continue: &mut dyn FnMut(&Tree) -> bool) -> bool {
        may_continue(&self.parser.tokenizer.sink.sink.tree())
    }

    /// Passes as many tokens as possible, and returns the number of bytes read. The text must have
    /// no NUL and no carriage return.
    fn feed(&mut self, may_continue: &mut dyn FnMut(&Tree) -> bool) -> usize {
        let mut at = 0;
        for step in 1.. {
            if at == self.lexer.text.len()
                || (step % TOKENS_PER_CHECK == 0 && !self.should_continue(may_continue))
            {
                break;
            }
            let Some(end) = self.feed_token(at) else { break };
            at = end;
        }
        at
    }

    /// Passes the token at an offset, and returns the offset at which to continue.
    fn feed_token(&mut self, at: usize) -> Option<usize> {
        let (token, end) = self.lexer.token(at)?;
        match token {
            Token::Start { name, is_self_closing } => {
                let tag = self.start_tag(name, is_self_closing)?;
                return self.pass_element(tag, end);
            }
            Token::End(name) => {
                let name = self.name(name);
                self.pass_end_tag(name);
            }
            Token::Text(text) => self.pass_text(self.decoded(text, TextContext::Element)?),
            Token::Comment(text) => self.pass(tokenizer::CommentToken(self.shared_slice(text)?)),
            // html5ever must tokenize the doctype, because its details determine quirks mode.
            Token::Doctype(text) => self.parser.process(self.shared_slice(text)?),
        }
        Some(end)
    }

    /// The tree builder's reply only matters for the start of text content: scripts do not run, and
    /// the text is decoded already, whatever `meta` says.
    fn pass(&self, token: tokenizer::Token) {
        drop(self.parser.tokenizer.sink.process_token(token, LINE_NUMBER));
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
    fn pass_element(&self, tag: Tag, start: usize) -> Option<usize> {
        let content = Content::of(&tag.name)?;
        if content == Content::Markup {
            self.pass(tokenizer::TagToken(tag));
            return Some(start);
        }

        // Reading the content can fail, so it must happen before the tag is passed.
        let (text, end) = self.lexer.text_content(&tag.name, start)?;
        let text = if content == Content::Raw {
            self.shared_slice(text)
        } else {
            self.decoded(text, TextContext::Element)
        }?;
        let name = tag.name.clone();
        let reply = self.parser.tokenizer.sink.process_token(tokenizer::TagToken(tag), LINE_NUMBER);

        // In SVG, or where the element is not allowed, its content is markup after all.
        if !matches!(reply, TokenSinkResult::RawData(_)) {
            return Some(start);
        }
        self.pass_text(text);
        self.pass_end_tag(name);
        Some(end)
    }

    /// Converts the last start tag. Returns `None` for duplicate attributes or unusual references.
    fn start_tag(&mut self, name: Range<usize>, self_closing: bool) -> Option<Tag> {
        let mut attrs = Vec::<Attribute>::with_capacity(self.lexer.attributes.len());
        for at in 0..self.lexer.attributes.len() {
            let RawAttribute { name, value } = self.lexer.attributes[at].clone();
            let name = QualName::new(None, ns!(), self.name(name));
            if attrs.iter().any(|known| known.name.local == name.local) {
                return None;
            }
            attrs.push(Attribute { name, value: self.decoded(value, TextContext::Attribute)? });
        }
        Some(Tag { self_closing, attrs, ..tag(TagKind::StartTag, self.name(name)) })
    }

    fn name(&mut self, range: Range<usize>) -> LocalName {
        self.names.lookup(self.lexer.text, range).local.clone()
    }

    fn shared_slice(&self, range: Range<usize>) -> Option<StrTendril> {
        let start = u32::try_from(range.start).ok()?;
        let length = u32::try_from(range.len()).ok()?;
        self.shared.try_subtendril(start, length).ok()
    }

    fn decoded(&self, range: Range<usize>, context: TextContext) -> Option<StrTendril> {
        let text = &self.lexer.text[range.clone()];
        if memchr(b'&', text.as_bytes()).is_none() {
            return self.shared_slice(range);
        }
        let mut decoded = StrTendril::with_capacity(u32::try_from(text.len()).ok()?);
        decode(text, context, |piece| decoded.push_slice(piece))?;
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
    let mut options = ParseOpts::default();
    options.tokenizer.discard_bom = false;
    let without_bom = text.strip_prefix('\u{feff}').unwrap_or(text);
    let expected = parse_document(Builder::new(0), options).one(without_bom);

    let actual = parse(text, &mut |_| true);
    assert_eq!(describe_nodes(&actual), describe_nodes(&expected), "{text:?}");
}

/// One line per node, with its content and links. Links are shown as positions in document order,
/// because two parsers can create the same nodes in a different order.
#[cfg(any(test, fuzzing))]
fn describe_nodes(tree: &Tree) -> Vec<String> {
    use super::tree::DOCUMENT;

    let nodes: Vec<usize> = std::iter::once(DOCUMENT).chain(tree.descendants(DOCUMENT)).collect();
    let position = |link: Option<usize>| nodes.iter().position(|node| Some(*node) == link);

    let mut lines = Vec::new();
    for &node in &nodes {
        let attributes: Vec<_> = tree.attributes(node).collect();
        let owner = tree.form_owners.iter().find(|owner| owner.control == node);
        let form = owner.map(|owner| owner.form);
        let links = [tree.node(node).parent.get(), tree.node(node).previous.get(), form];
        lines.push(format!("{:?} {attributes:?} {:?}", tree.data(node), links.map(position)));
    }
    lines
}

#[cfg(test)]
mod tests;
