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
mod tests {
    use super::*;

    const PIECES: &str = "<p>|</p>|<b>|</B >|<a href=/x?a=1&copy=2&b>|<a HREF='&amp;&lt;&quot' id = \"é\"x>|</a>|<br/>|<i a a>|\
        <input checked name= value>|<td>|<table>|</table>|<select>|<svg>|</svg>|<math>|<pre>|<template>|<frameset>|<title>|</title>|\
        <textarea>|</textarea/>|<script>|</script>|</scripts>|<style>|</STYLE>|<noscript>|</noscript>|<plaintext>|<!--|-->|--!>|<!-->|\
        <!DOCTYPE html>|<![CDATA[|<?x?>|<![endif]>|<!|<?|</>|<|>|/|=|\"|'| |\n|\r\n|\r|\0|text|é|\u{feff}|&|&amp;|&euro;|&notit;|&not|&a|&#43;|&#x2B;|\
        &#128;|&#0;|&#+5;|&#xD800;|&#1114112;|&nvlt;|<meta charset=koi8-r>|<html lang=a>|<body>";

    #[test]
    fn documents_are_those_that_html5ever_reads_alone() {
        let pieces: Vec<&str> = PIECES.split('|').collect();
        let cases =
            std::env::var("HYPERSCALE_FUZZ_CASES").map_or(4_000, |cases| cases.parse().unwrap());
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..cases {
            let text: String =
                (0..random.usize(1..12)).map(|_| pieces[random.usize(..pieces.len())]).collect();

            compare_with_html5ever(&text);
        }
    }

    const NAMES: &str = "html head body base link meta noframes noscript script style title template section fieldset \
        div address dialog search ol ul li dd dt dl p h1 h2 pre listing hr form button input select option optgroup iframe \
        textarea br img param a b i font table caption colgroup col tbody thead tfoot tr td th svg span my-own output \
        clipPath foreignObject desc g image object math nobr ruby rt xmp frameset menu center selectedcontent";
    const ATTRIBUTES: &[&str] = &[
        "",
        "",
        "",
        "",
        " type=HIDDEN",
        " form=f",
        " viewbox=1 xlink:href=a VIEWBOX=2",
        " color=red",
        "/",
        " shadowrootmode=open",
    ];
    const BETWEEN: &[&str] = &["a", " ", "\n", "\n b", "&#32;", "&NewLine;c", "<!--c-->", "< "];
    const STARTS: &[&str] = &[
        "",
        "<!doctype html>",
        " <!-- a --><!DOCTYPE HTML PUBLIC \"-//W3C//DTD HTML 4.01//EN\">",
        "<!doctype html><html><head></head><body>",
        "<body><form><p>",
        "<!doctype html><table>",
        "<table><tr><td>",
        "<template>",
        "<select>",
        "<svg>",
    ];

    /// Mostly well nested, from a few names, so that these meet each other.
    fn nested(random: &mut fastrand::Rng) -> String {
        let all: Vec<&str> = NAMES.split(' ').collect();
        let names = random.choose_multiple(all, 4);
        let (mut text, mut open) = ((*random.choice(STARTS).unwrap()).to_owned(), Vec::new());
        for _ in 0..random.usize(..14) {
            let name = match random.usize(..6) {
                0 => random
                    .choice(["p", "div", "li", "td", "tr", "b", "span", "table", "body"])
                    .unwrap(),
                _ => names[random.usize(..names.len())],
            };
            match random.usize(..8) {
                0..3 => {
                    text += &format!("<{name}{}>", random.choice(ATTRIBUTES).unwrap());
                    open.push(name);
                }
                3 | 4 => text.extend(open.pop().map(|name| format!("</{name}>"))),
                5 => text += &format!("</{name}>"),
                _ => text += random.choice(BETWEEN).unwrap(),
            }
        }
        text
    }

    fn is_built_directly(text: &str) -> bool {
        direct::build(text, &mut |_| true).is_some()
    }

    #[test]
    fn trees_that_are_built_directly_are_those_of_html5ever() {
        let default = if cfg!(feature = "slow-tests") { 10_000 } else { 2_000 };
        let cases =
            std::env::var("HYPERSCALE_FUZZ_CASES").map_or(default, |cases| cases.parse().unwrap());
        let (mut random, mut direct) = (fastrand::Rng::with_seed(1), 0);
        for _ in 0..cases {
            let text = nested(&mut random);

            compare_with_html5ever(&text);
            direct += usize::from(is_built_directly(&text));
        }
        assert!(direct > cases / 4, "{direct}");
    }

    #[test]
    fn a_repeated_body_adds_the_attributes_that_are_missing() {
        let tree = parse("<body a=1><p b=2><body a=3 c=4><body c=5 d=6>", &mut |_| true);

        let mut html = String::new();
        tree.render(0, &mut html);

        assert_eq!(
            html,
            r#"<html><head></head><body a="1" c="4" d="6"><p b="2"></p></body></html>"#
        );
    }

    #[test]
    fn an_ordinary_page_is_built_directly() {
        let page = "<!DOCTYPE html PUBLIC \"-//W3C//DTD XHTML 1.0 Strict//EN\">\n<html lang=en>\n<head><meta charset=utf-8>\
            <title>A</title><script>a < b</script></head>\n<body><nav><ul><li><a href=/><svg viewBox='0 0 1 1'><title>B</title>\
            <use xlink:href=#c /></svg></a><li>D</ul></nav><p>E<div></div></p></span><template><b>F</b></template><form>\
            <table>\n<col><tr><td><b>G<td><select><option>1<option>2</select></table><input></input><textarea>\nH</textarea>\
            </form></body></html>\n<!-- I -->";

        assert!(is_built_directly(page));
        compare_with_html5ever(page);
    }

    #[test]
    fn the_lexer_reads_all_of_an_ordinary_page() {
        let page = "<!doctype html><title>A &amp; B</title><script>if (a < b) c()</script><!-- x -->\
                    <a href=\"/?a=1&page=2\" class=b>1 < 2 &euro; &#43;</a><br/><svg><style/></svg><style></style>";

        assert_eq!(Feeder::new(page).feed(&mut |_| true), page.len());
    }
}
