//! Builds the tree of a page whose tags need no repair, several times as fast as html5ever.
//!
//! It follows the HTML standard (section 13.2.6), including the tags that authors may leave out
//! and end tags that close nothing. It gives up where a browser moves or copies nodes: at
//! formatting elements that overlap others, and at content between the cells of a table.

mod body;
mod table;

use std::ops::Range;

use html5ever::{LocalName, QualName, local_name, ns};
use memchr::memchr;

use super::lexer::{Lexer, STEP_TOKENS, Token, decode};
use super::names::{Kind, Names, Role};
use super::tree::{DEPTH_MAX, Link, Node, Stored, Text, Tree, index};

/// With its decoded texts, a page of this size still has offsets of 32 bits.
const BYTES_MAX: usize = 1 << 30;

/// The tree of a page, or of its start if `may_continue` returns false; `None` if the page needs
/// html5ever. The text has no NUL and no carriage return.
pub(super) fn build(text: &str, may_continue: &mut dyn FnMut(&Tree) -> bool) -> Option<Tree> {
    let length = Some(text.len()).filter(|length| *length <= BYTES_MAX)?;
    let mut tree = Tree::new(length);
    tree.page.reserve(length + length / 4);
    tree.page.push_str(text);
    let mut direct = Direct {
        lexer: Lexer::new(text),
        names: Names::new(),
        tree,
        ampersand: 0,
        open: Vec::new(),
        at: 0,
        phase: Phase::BeforeDoctype,
        has_quirks: Some(true),
        form: None,
        templates: 0,
        skips_line_feed: false,
    };
    loop {
        for _ in 0..STEP_TOKENS {
            if direct.at == length {
                direct.enter_body()?;
                may_continue(&direct.tree);
                return Some(direct.tree);
            }
            direct.token()?;
        }
        if !may_continue(&direct.tree) {
            return Some(direct.tree);
        }
    }
}

/// The standard's insertion modes. Those within tables follow from the current element.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    BeforeDoctype,
    BeforeHtml,
    BeforeHead,
    InHead,
    AfterHead,
    InBody,
    AfterBody,
    AfterHtml,
}

/// An element that has not ended.
#[derive(Clone, Copy)]
struct Open {
    node: usize,
    kind: Kind,
    /// Its index in the names of the tree.
    name: u32,
}

/// A start tag.
#[derive(Clone, Copy)]
struct Tag {
    kind: Kind,
    is_control: bool,
    name: u32,
    attributes: [u32; 2],
}

/// Its methods return `None` to give up.
struct Direct<'a> {
    lexer: Lexer<'a>,
    names: Names,
    tree: Tree,
    /// From the last text that was read, there is no `&` before this position.
    ampersand: usize,
    open: Vec<Open>,
    /// The position of the next token.
    at: usize,
    phase: Phase,
    /// Whether the page is in quirks mode; `None` if that depends on the details of its doctype.
    has_quirks: Option<bool>,
    /// The form that new controls belong to.
    form: Option<usize>,
    /// The number of open templates.
    templates: usize,
    /// Set after the start tag of `pre`.
    skips_line_feed: bool,
}

impl Direct<'_> {
    #[inline(always)]
    fn token(&mut self) -> Option<()> {
        let token;
        (token, self.at) = self.lexer.token(self.at)?;
        let skips_line_feed = std::mem::take(&mut self.skips_line_feed);
        match token {
            Token::Start { name, is_self_closing } => {
                let is_in_svg = self.current() == Some(Kind::Svg);
                let name = self.names.of(self.lexer.text, name);
                if is_in_svg || name.kind == Kind::Svg {
                    let name = name.index(Role::SvgElement, &mut self.tree)?;
                    return self.start_svg(name, is_self_closing);
                }
                let (kind, is_control) = (name.kind, name.is_control);
                let name = name.index(Role::Element, &mut self.tree)?;
                let attributes = self.attributes(Role::Attribute)?;
                self.start(Tag { kind, is_control, name, attributes })
            }
            Token::End(name) => {
                let role = if self.current() == Some(Kind::Svg) {
                    Role::SvgElement
                } else {
                    Role::Element
                };
                let name = self.names.of(self.lexer.text, name);
                let (kind, name) = (name.kind, name.index(role, &mut self.tree)?);
                self.end(kind, name)
            }
            Token::Text(text) => {
                let mut text = self.decoded(text, false)?;
                if skips_line_feed {
                    self.skip_line_feed(&mut text);
                }
                self.text(text)
            }
            Token::Comment(text) => {
                let parent = match self.phase {
                    Phase::AfterBody => self.open.first()?.node,
                    Phase::AfterHtml => 0,
                    _ => self.parent(),
                };
                self.append(parent, Stored::Comment(Text::part(text)));
                Some(())
            }
            Token::Doctype(text) => self.doctype(&self.lexer.text[text]),
        }
    }

    /// Where the tree has a range of the markup with its character references decoded.
    #[inline(always)]
    fn decoded(&mut self, range: Range<usize>, is_attribute: bool) -> Option<Range<usize>> {
        if range.end <= self.ampersand { Some(range) } else { self.decode(range, is_attribute) }
    }

    fn decode(&mut self, range: Range<usize>, is_attribute: bool) -> Option<Range<usize>> {
        let (text, page) = (self.lexer.text, &mut self.tree.page);
        let next = |from| memchr(b'&', &text.as_bytes()[from..]).map_or(text.len(), |at| from + at);
        if self.ampersand < range.start {
            self.ampersand = next(range.start);
        }
        if range.end <= self.ampersand {
            return Some(range);
        }
        let start = page.len();
        self.ampersand = next(range.end);
        decode(&text[range], is_attribute, |piece| page.push_str(piece))?;
        Some(start..page.len())
    }

    /// Stores those of the last start tag. Of two with the same name, the first counts.
    #[inline(always)]
    fn attributes(&mut self, role: Role) -> Option<[u32; 2]> {
        let start = self.tree.attributes.len();
        for at in 0..self.lexer.attributes.len() {
            let (name, value) = self.lexer.attributes[at].clone();
            let name = self.names.of(self.lexer.text, name).index(role, &mut self.tree)?;
            if self.tree.attributes[start..].iter().all(|known| !self.is_same(known.0, name)) {
                let value = Text::part(self.decoded(value, true)?);
                self.tree.attributes.push((name, value));
            }
        }
        Some([index(start), index(self.tree.attributes.len())])
    }

    /// A name has several indexes if it is written in several ways, or has left the cache.
    #[inline]
    fn is_same(&self, name: u32, other: u32) -> bool {
        name == other || self.tree.names[name as usize] == self.tree.names[other as usize]
    }

    fn local(&self, name: u32) -> &LocalName {
        &self.tree.names[name as usize].local
    }

    fn attribute(&self, tag: Tag, name: &LocalName) -> Option<&str> {
        let all = &self.tree.attributes[tag.attributes[0] as usize..tag.attributes[1] as usize];
        all.iter().find(|it| self.local(it.0) == name).map(|it| self.tree.str(it.1))
    }

    fn skip_line_feed(&self, text: &mut Range<usize>) {
        text.start += usize::from(self.tree.page[text.clone()].starts_with('\n'));
    }

    fn doctype(&mut self, text: &str) -> Option<()> {
        let mut words = text.get("<!doctype".len()..text.len() - 1)?.split_ascii_whitespace();
        let name =
            words.next().filter(|_| self.phase == Phase::BeforeDoctype)?.to_ascii_lowercase();
        self.has_quirks = (name == "html" && words.next().is_none()).then_some(false);
        let name = self.tree.add_text(name.into());
        self.append(0, Stored::Doctype(name));
        self.phase = Phase::BeforeHtml;
        Some(())
    }

    fn current(&self) -> Option<Kind> {
        self.open.last().map(|open| open.kind)
    }

    fn parent(&self) -> usize {
        self.open.last().map_or(0, |open| open.node)
    }

    fn is_before_body(&self) -> bool {
        self.phase < Phase::InBody && self.templates == 0
    }

    /// Whether the current element may contain only parts of a table.
    fn is_between_cells(&self) -> bool {
        matches!(self.current(), Some(Kind::Table | Kind::ColumnGroup | Kind::RowGroup | Kind::Row))
    }

    /// Content after `</body>` belongs to the body.
    fn resume_body(&mut self) {
        self.phase = self.phase.min(Phase::InBody);
    }

    #[inline]
    fn start(&mut self, tag: Tag) -> Option<()> {
        if self.is_before_body() {
            return self.start_before_body(tag);
        }
        self.resume_body();
        if self.is_between_cells() { self.start_in_table(tag) } else { self.start_in_body(tag) }
    }

    fn start_before_body(&mut self, tag: Tag) -> Option<()> {
        let phase = match (self.phase, tag.kind) {
            (Phase::BeforeDoctype | Phase::BeforeHtml, Kind::Html) => Phase::BeforeHead,
            (Phase::BeforeHead, Kind::Head) => Phase::InHead,
            (Phase::AfterHead, Kind::Body) => Phase::InBody,
            (Phase::InHead, Kind::Meta | Kind::HeadText | Kind::Template) => {
                return self.start_in_body(tag);
            }
            (Phase::AfterHead, Kind::Meta | Kind::HeadText | Kind::Template) => return None,
            _ => return self.imply_next_phase().and_then(|()| self.start(tag)),
        };
        self.phase = phase;
        self.push(tag)
    }

    /// Supplies the next of `<html>`, `<head>`, `</head>`, and `<body>`.
    fn imply_next_phase(&mut self) -> Option<()> {
        let (phase, kind, name) = match self.phase {
            Phase::BeforeDoctype | Phase::BeforeHtml => {
                (Phase::BeforeHead, Kind::Html, local_name!("html"))
            }
            Phase::BeforeHead => (Phase::InHead, Kind::Head, local_name!("head")),
            Phase::InHead => {
                self.phase = Phase::AfterHead;
                return self.open.pop().filter(|open| open.kind == Kind::Head).map(drop);
            }
            Phase::AfterHead => (Phase::InBody, Kind::Body, local_name!("body")),
            Phase::InBody | Phase::AfterBody | Phase::AfterHtml => return None,
        };
        self.phase = phase;
        self.imply(kind, name)
    }

    fn enter_body(&mut self) -> Option<()> {
        while self.phase < Phase::InBody {
            self.imply_next_phase()?;
        }
        Some(())
    }

    #[inline(always)]
    fn end(&mut self, kind: Kind, name: u32) -> Option<()> {
        if self.is_before_body() {
            let ends_head = (self.phase, kind) == (Phase::InHead, Kind::Head);
            return ends_head.then(|| self.imply_next_phase())?;
        }
        self.resume_body();
        let current = *self.open.last()?;
        let has_rules = matches!(current.kind, Kind::Body | Kind::Form | Kind::Template);
        if self.is_same(current.name, name) && !has_rules {
            return self.open.pop().map(drop);
        }
        match current.kind {
            Kind::Svg => None,
            _ if self.is_between_cells() => self.end_in_table(kind, name),
            _ => self.end_in_body(kind, name),
        }
    }

    #[inline(always)]
    fn text(&mut self, mut text: Range<usize>) -> Option<()> {
        if self.phase != Phase::InBody || self.is_between_cells() {
            let rest = text.end - self.tree.page[text.clone()].trim_ascii_start().len()..text.end;
            if self.phase >= Phase::InHead {
                self.append_text(self.parent(), text.start..rest.start);
            }
            text = rest;
            if text.is_empty() {
                return Some(());
            } else if self.is_between_cells() {
                return None;
            } else if self.is_before_body() {
                self.enter_body()?;
            }
            self.resume_body();
        }
        self.append_text(self.parent(), text);
        Some(())
    }

    fn start_svg(&mut self, name: u32, is_self_closing: bool) -> Option<()> {
        if self.is_before_body() {
            self.enter_body()?;
        }
        self.resume_body();
        let current = self.local(self.open.last()?.name);
        if matches!(&**current, "foreignObject" | "desc" | "title") || self.is_between_cells() {
            return None;
        }
        let tag = Tag {
            kind: Kind::Svg,
            is_control: false,
            name,
            attributes: self.attributes(Role::SvgAttribute)?,
        };
        self.push(tag)?;
        self.open.pop_if(|_| is_self_closing);
        Some(())
    }

    /// Adds a node as the last child of another one.
    #[inline(always)]
    fn append(&mut self, parent: usize, stored: Stored) -> usize {
        let (nodes, none) = (&mut self.tree.nodes, Link::default());
        let (node, own) = (nodes.len(), Link::to(Some(nodes.len())));
        let previous = std::mem::replace(&mut nodes[parent].last, own);
        match previous.get() {
            Some(previous) => nodes[previous].next = own,
            None => nodes[parent].first = own,
        }
        let parent = Link::to(Some(parent));
        nodes.push(Node { stored, parent, first: none, last: none, next: none, previous });
        node
    }

    #[inline(always)]
    fn append_text(&mut self, parent: usize, text: Range<usize>) {
        match self.tree.nodes[parent].last.get() {
            _ if text.is_empty() => {}
            Some(last) if matches!(self.tree.nodes[last].stored, Stored::Text(_)) => {
                let more = self.tree.page[text].to_owned();
                self.tree.extend_text(last, &more);
            }
            _ => {
                self.append(parent, Stored::Text(Text::part(text)));
            }
        }
    }

    /// Adds an element, without opening it.
    #[inline(always)]
    fn insert(&mut self, tag: Tag) -> usize {
        let node = self.append(self.parent(), Stored::Element(tag.name, tag.attributes));
        if tag.is_control
            && let Some(form) = self.form.filter(|_| self.templates == 0)
            && (self.attribute(tag, &local_name!("form")).is_none()
                || *self.local(tag.name) == local_name!("img"))
        {
            self.tree.form_owners.push((node, form));
        }
        node
    }

    /// Adds an element, and opens it.
    #[inline(always)]
    fn push(&mut self, tag: Tag) -> Option<()> {
        let node = self.insert(tag);
        // Searches of the open elements must stay short.
        (self.open.len() < DEPTH_MAX)
            .then(|| self.open.push(Open { node, kind: tag.kind, name: tag.name }))
    }

    /// Opens an element whose start tag was left out.
    fn imply(&mut self, kind: Kind, name: LocalName) -> Option<()> {
        let name = self.tree.add_name(QualName::new(None, ns!(html), name));
        self.push(Tag { kind, is_control: false, name, attributes: [0; 2] })
    }

    /// The level of the innermost open element that is wanted, unless a boundary is within it.
    #[inline]
    fn find(
        &self,
        is_wanted: impl Fn(&Open) -> bool,
        is_boundary: impl Fn(Kind) -> bool,
    ) -> Option<usize> {
        let level = self.open.iter().rposition(|open| is_wanted(open) || is_boundary(open.kind));
        level.filter(|level| is_wanted(&self.open[*level]))
    }
}
