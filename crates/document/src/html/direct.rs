//! Builds the tree of a page whose tags need no repair, several times as fast as html5ever.
//!
//! It follows the HTML standard (section 13.2.6), including the tags that authors may leave out
//! and end tags that close nothing. It gives up where a browser moves or copies nodes: at
//! formatting elements that overlap others, and at content between the cells of a table.

mod body;
mod table;

use html5ever::tendril::StrTendril;
use html5ever::{Attribute, LocalName, Namespace, QualName, local_name, ns};

use super::lexer::Token;
use super::names::Kind;
use super::parse::STEP_TOKENS;
use super::source::Source;
use super::tree::{DEPTH_MAX, Data, Tree};

/// The tree of a page, or of its start if `may_continue` returns false; `None` if the page needs
/// html5ever.
pub(super) fn build(
    source: &mut Source<'_>,
    may_continue: &mut dyn FnMut(&Tree) -> bool,
) -> Option<Tree> {
    let length = source.lexer.text.len();
    let mut direct = Direct {
        source,
        tree: Tree::new(length),
        open: Vec::new(),
        at: 0,
        phase: Phase::BeforeDoctype,
        has_quirks: Some(true),
        form: None,
        templates: 0,
        skips_line_feed: false,
    };
    for step in 1.. {
        if direct.at == length {
            direct.enter_body()?;
        }
        let asks = direct.at == length || step % STEP_TOKENS == 0;
        if (asks && !may_continue(&direct.tree)) || direct.at == length {
            break;
        }
        direct.token()?;
    }
    Some(direct.tree)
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
struct Open {
    node: usize,
    kind: Kind,
    /// In lower case, also for SVG.
    name: LocalName,
}

/// A start tag.
struct Tag {
    kind: Kind,
    name: LocalName,
    attributes: Vec<Attribute>,
}

/// Its methods return `None` to give up.
struct Direct<'s, 'a> {
    source: &'s mut Source<'a>,
    tree: Tree,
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

impl Direct<'_, '_> {
    #[inline]
    fn token(&mut self) -> Option<()> {
        let token;
        (token, self.at) = self.source.lexer.token(self.at)?;
        let skips_line_feed = std::mem::take(&mut self.skips_line_feed);
        match token {
            Token::Start { name, is_self_closing } => {
                let is_in_svg = self.current() == Some(Kind::Svg);
                let name = self.source.name(name);
                if is_in_svg || name.kind == Kind::Svg {
                    let names = (name.local.clone(), name.svg_element()?.clone());
                    return self.start_svg(names, is_self_closing);
                }
                let (kind, name) = (name.kind, name.local.clone());
                let attributes = self.source.attributes(false)?;
                self.start(Tag { kind, name, attributes })
            }
            Token::End(name) => {
                let name = self.source.name(name);
                let (kind, name) = (name.kind, name.local.clone());
                self.end(kind, &name)
            }
            Token::Text(text) => {
                let mut text = self.source.decoded(text, false)?;
                if skips_line_feed && text.starts_with('\n') {
                    text.pop_front(1);
                }
                self.text(text)
            }
            Token::Comment(text) => {
                let parent = match self.phase {
                    Phase::AfterBody => self.open.first()?.node,
                    Phase::AfterHtml => 0,
                    _ => self.parent(),
                };
                self.tree.append(parent, Data::Comment(self.source.part(text)?));
                Some(())
            }
            Token::Doctype(text) => self.doctype(&self.source.lexer.text[text]),
        }
    }

    fn doctype(&mut self, text: &str) -> Option<()> {
        let mut words = text.get("<!doctype".len()..text.len() - 1)?.split_ascii_whitespace();
        let name =
            words.next().filter(|_| self.phase == Phase::BeforeDoctype)?.to_ascii_lowercase();
        self.has_quirks = (name == "html" && words.next().is_none()).then_some(false);
        self.tree.append(0, Data::Doctype(name.into()));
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

    #[inline]
    fn end(&mut self, kind: Kind, name: &LocalName) -> Option<()> {
        if self.is_before_body() {
            let ends_head = (self.phase, kind) == (Phase::InHead, Kind::Head);
            return ends_head.then(|| self.imply_next_phase())?;
        }
        self.resume_body();
        let current = self.open.last()?;
        let has_rules = matches!(current.kind, Kind::Body | Kind::Form | Kind::Template);
        if current.name == *name && !has_rules {
            return self.open.pop().map(drop);
        }
        match current.kind {
            Kind::Svg => None,
            _ if self.is_between_cells() => self.end_in_table(kind, name),
            _ => self.end_in_body(kind, name),
        }
    }

    #[inline]
    fn text(&mut self, mut text: StrTendril) -> Option<()> {
        if self.phase != Phase::InBody || self.is_between_cells() {
            let blanks = u32::try_from(text.len() - text.trim_ascii_start().len()).ok()?;
            if self.phase >= Phase::InHead {
                self.tree.append_text(self.parent(), text.subtendril(0, blanks));
            }
            text.pop_front(blanks);
            if text.is_empty() {
                return Some(());
            } else if self.is_between_cells() {
                return None;
            } else if self.is_before_body() {
                self.enter_body()?;
            }
            self.resume_body();
        }
        self.tree.append_text(self.parent(), text);
        Some(())
    }

    /// `name` is in lower case, and `adjusted` as SVG writes it.
    fn start_svg(
        &mut self,
        (name, adjusted): (LocalName, LocalName),
        is_self_closing: bool,
    ) -> Option<()> {
        if self.is_before_body() {
            self.enter_body()?;
        }
        self.resume_body();
        let current = self.open.last()?;
        let contains_html = matches!(&*current.name, "foreignobject" | "desc" | "title");
        if contains_html || self.is_between_cells() {
            return None;
        }
        let attributes = self.source.attributes(true)?;
        let node = self.add(ns!(svg), adjusted, attributes);
        if is_self_closing { Some(()) } else { self.enter(Open { node, kind: Kind::Svg, name }) }
    }

    #[inline]
    fn add(&mut self, namespace: Namespace, name: LocalName, attributes: Vec<Attribute>) -> usize {
        let element = Data::Element(QualName::new(None, namespace, name), attributes);
        self.tree.append(self.parent(), element)
    }

    #[inline]
    fn enter(&mut self, open: Open) -> Option<()> {
        // Searches of the open elements must stay short.
        (self.open.len() < DEPTH_MAX).then(|| self.open.push(open))
    }

    /// Adds an HTML element, without opening it.
    #[inline]
    fn insert(&mut self, Tag { name, attributes, .. }: Tag) -> usize {
        let owner = self.form.filter(|_| self.templates == 0 && is_control(&name, &attributes));
        let node = self.add(ns!(html), name, attributes);
        self.tree.form_owners.extend(owner.map(|form| (node, form)));
        node
    }

    /// Adds an HTML element, and opens it.
    #[inline]
    fn push(&mut self, tag: Tag) -> Option<()> {
        let (kind, name) = (tag.kind, tag.name.clone());
        let node = self.insert(tag);
        self.enter(Open { node, kind, name })
    }

    /// Opens an element whose start tag was left out.
    fn imply(&mut self, kind: Kind, name: LocalName) -> Option<()> {
        self.push(Tag { kind, name, attributes: Vec::new() })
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

/// Whether an element belongs to the open form.
fn is_control(name: &str, attributes: &[Attribute]) -> bool {
    name == "img"
        || (matches!(name, "button" | "fieldset" | "input" | "output" | "select" | "textarea")
            && attributes.iter().all(|it| it.name.local != local_name!("form")))
}
