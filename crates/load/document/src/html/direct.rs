//! Builds the tree of a page whose tags need no repair, several times as fast as html5ever.
//!
//! It follows the HTML standard (section 13.2.6), including the tags that authors may leave out
//! and end tags that close nothing. It gives up where a browser moves or copies nodes: at
//! formatting elements that overlap others, and at content between the cells of a table.
//!
//! A method that processes markup returns `None` to give up. The caller then discards the tree, and
//! parses the page with html5ever. This file dispatches tokens and adds nodes. The submodules have
//! the rules for tags before the body, in the body, and in tables.

mod body;
mod head;
mod table;

use std::ops::Range;

use html5ever::{LocalName, QualName, local_name, ns};
use memchr::memchr;

use super::lexer::{Lexer, RawAttribute, TOKENS_PER_CHECK, TextContext, Token, decode};
use super::names::{Kind, NameCache, Role};
use super::page_start::{OpenElement, PageStart};
use super::tree::{
    AttributeRange, DEPTH_MAX, DOCUMENT, FormOwner, Link, Node, StoredAttribute, StoredData, Text,
    Tree, compact_index,
};

/// Maximum page size. It keeps offsets within 32 bits, even after decoded texts are appended.
const BYTES_MAX: usize = 1 << 30;
/// The start of a page is offered again when it has grown by this factor, so that all searches in
/// it together cost little more than one search in the whole page.
const START_GROWTH: usize = 4;

/// Builds the tree of a page, or of its beginning if `may_continue` returns false or `is_enough`
/// returns true. Returns `None` if the page needs html5ever. The text must have no NUL and no
/// carriage return.
pub(super) fn build(
    text: &str,
    may_continue: &mut dyn FnMut(&Tree) -> bool,
    is_enough: &mut dyn FnMut(PageStart<'_>) -> bool,
) -> Option<Tree> {
    if text.len() > BYTES_MAX {
        return None;
    }

    let mut builder = DirectBuilder::new(text);
    let mut next_offer_at = 0;
    loop {
        for _ in 0..TOKENS_PER_CHECK {
            if builder.offset == text.len() {
                // Even an empty page has a head and a body.
                builder.enter_body()?;
                // Nothing is left to stop, but the caller can check its limits on the whole tree.
                may_continue(&builder.tree);
                return Some(builder.tree);
            }
            builder.read_token()?;
        }
        if !may_continue(&builder.tree) {
            return Some(builder.tree);
        }

        if builder.tree.nodes.len() >= next_offer_at {
            next_offer_at = builder.tree.nodes.len() * START_GROWTH;
            let unread = &text[builder.offset..];
            if is_enough(PageStart { tree: &builder.tree, open: &builder.open, unread }) {
                return Some(builder.tree);
            }
        }
    }
}

/// The standard's insertion modes, in the order of a page. Tables need no modes here, because the
/// current element determines their rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mode {
    BeforeDoctype,
    BeforeHtml,
    BeforeHead,
    InHead,
    AfterHead,
    InBody,
    AfterBody,
    AfterHtml,
}

/// A start tag whose name and attributes are already in the tree's tables.
#[derive(Clone, Copy)]
struct StartTag {
    kind: Kind,
    is_form_control: bool,
    name: u32,
    attributes: AttributeRange,
}

/// A tree under construction, and the state of the parser.
struct DirectBuilder<'a> {
    lexer: Lexer<'a>,
    names: NameCache,
    tree: Tree,
    /// No `&` lies between the last text that was read and this offset, so texts that end before it
    /// need no decoding.
    next_ampersand: usize,
    /// The stack of open elements. An index into it is called a level, and the last entry is the
    /// current element.
    open: Vec<OpenElement>,
    /// The position of the next token.
    offset: usize,
    mode: Mode,
    /// Whether the page is in quirks mode; `None` if that depends on the details of its doctype.
    has_quirks: Option<bool>,
    /// The form that new controls belong to.
    form: Option<usize>,
    /// The number of open templates.
    open_templates: usize,
    /// Set directly after `<pre>` or `<listing>`, where HTML ignores one line feed.
    skips_line_feed: bool,
}

impl<'a> DirectBuilder<'a> {
    #[inline(always)]
    fn new(text: &'a str) -> Self {
        // The tree keeps a copy of the markup, with spare room for decoded texts.
        let mut tree = Tree::new(text.len());
        tree.page.reserve(text.len() + text.len() / 4);
        tree.page.push_str(text);

        Self {
            lexer: Lexer::new(text),
            names: NameCache::new(),
            tree,
            next_ampersand: 0,
            open: Vec::new(),
            offset: 0,
            mode: Mode::BeforeDoctype,
            // A page without a doctype is in quirks mode.
            has_quirks: Some(true),
            form: None,
            open_templates: 0,
            skips_line_feed: false,
        }
    }

    /// Reads the next token, and applies it to the tree.
    #[inline(always)]
    fn read_token(&mut self) -> Option<()> {
        let (token, end) = self.lexer.token(self.offset)?;
        self.offset = end;
        let skips_line_feed = std::mem::take(&mut self.skips_line_feed);

        match token {
            Token::Start { name, is_self_closing } => self.read_start_tag(name, is_self_closing),
            Token::End(name) => self.read_end_tag(name),
            Token::Text(text) => {
                let mut text = self.decoded(text, TextContext::Element)?;
                if skips_line_feed {
                    self.skip_line_feed(&mut text);
                }
                self.add_text(text)
            }
            Token::Comment(text) => self.add_comment(text),
            Token::Doctype(text) => self.add_doctype(&self.lexer.text[text]),
        }
    }

    #[inline(always)]
    fn read_start_tag(&mut self, name: Range<usize>, is_self_closing: bool) -> Option<()> {
        let is_in_svg = self.current_kind() == Some(Kind::Svg);
        let name = self.names.lookup(self.lexer.text, name);
        if is_in_svg || name.kind == Kind::Svg {
            let name = name.index(Role::SvgElement, &mut self.tree)?;
            return self.start_svg(name, is_self_closing);
        }

        // On an HTML element, `/>` has no effect.
        let tag = StartTag {
            kind: name.kind,
            is_form_control: name.is_form_control,
            name: name.index(Role::Element, &mut self.tree)?,
            attributes: self.store_attributes(Role::Attribute)?,
        };
        self.start_tag(tag)
    }

    #[inline(always)]
    fn read_end_tag(&mut self, name: Range<usize>) -> Option<()> {
        let is_in_svg = self.current_kind() == Some(Kind::Svg);
        let role = if is_in_svg { Role::SvgElement } else { Role::Element };
        let name = self.names.lookup(self.lexer.text, name);
        let kind = name.kind;
        let name = name.index(role, &mut self.tree)?;
        self.end_tag(kind, name)
    }

    /// Adds a comment. Unlike other content, a comment after `</body>` stays outside the body.
    #[inline(always)]
    fn add_comment(&mut self, text: Range<usize>) -> Option<()> {
        let parent = match self.mode {
            Mode::AfterBody => self.open.first()?.node,
            Mode::AfterHtml => DOCUMENT,
            _ => self.current_node(),
        };
        self.append(parent, StoredData::Comment(Text::in_page(text)));
        Some(())
    }

    /// Decodes the character references in a range of the markup, and returns the range of the
    /// result in [`Tree::page`]. That is the same range if the text has no `&`.
    #[inline(always)]
    fn decoded(&mut self, range: Range<usize>, context: TextContext) -> Option<Range<usize>> {
        if range.end <= self.next_ampersand { Some(range) } else { self.decode(range, context) }
    }

    /// The slow path of [`Self::decoded`], for a text that may contain an `&`.
    fn decode(&mut self, range: Range<usize>, context: TextContext) -> Option<Range<usize>> {
        let text = self.lexer.text;
        let find_ampersand =
            |from| memchr(b'&', &text.as_bytes()[from..]).map_or(text.len(), |at| from + at);
        if self.next_ampersand < range.start {
            self.next_ampersand = find_ampersand(range.start);
        }
        if range.end <= self.next_ampersand {
            return Some(range);
        }

        let page = &mut self.tree.page;
        let start = page.len();
        self.next_ampersand = find_ampersand(range.end);
        decode(&text[range], context, |piece| page.push_str(piece))?;
        Some(start..page.len())
    }

    /// Adds the attributes of the last start tag to the tree. Of duplicates, the first one counts.
    #[inline(always)]
    fn store_attributes(&mut self, role: Role) -> Option<AttributeRange> {
        let start = self.tree.attributes.len();
        for at in 0..self.lexer.attributes.len() {
            let RawAttribute { name, value } = self.lexer.attributes[at].clone();
            let name = self.names.lookup(self.lexer.text, name).index(role, &mut self.tree)?;
            if self.tree.attributes[start..]
                .iter()
                .all(|known| !self.is_same_name(known.name, name))
            {
                let value = Text::in_page(self.decoded(value, TextContext::Attribute)?);
                self.tree.attributes.push(StoredAttribute { name, value });
            }
        }
        Some(AttributeRange {
            start: compact_index(start),
            end: compact_index(self.tree.attributes.len()),
        })
    }

    /// Compares two names by index. One name has several indexes if the page spells it in several
    /// ways, or if it was evicted from the cache.
    #[inline]
    fn is_same_name(&self, name: u32, other: u32) -> bool {
        name == other || self.tree.names[name as usize] == self.tree.names[other as usize]
    }

    fn local_name(&self, name: u32) -> &LocalName {
        &self.tree.names[name as usize].local
    }

    fn attribute(&self, tag: StartTag, name: &LocalName) -> Option<&str> {
        let attributes = &self.tree.attributes[tag.attributes.indexes()];
        let found = attributes.iter().find(|attribute| self.local_name(attribute.name) == name)?;
        Some(self.tree.resolve_text(found.value))
    }

    fn skip_line_feed(&self, text: &mut Range<usize>) {
        text.start += usize::from(self.tree.page[text.clone()].starts_with('\n'));
    }

    fn current_kind(&self) -> Option<Kind> {
        self.open.last().map(|open| open.kind)
    }

    fn current_node(&self) -> usize {
        self.open.last().map_or(DOCUMENT, |open| open.node)
    }

    /// Whether the rules for the head apply. The content of a template follows those for the body.
    fn is_before_body(&self) -> bool {
        self.mode < Mode::InBody && self.open_templates == 0
    }

    /// Whether the current element may contain only parts of a table.
    fn is_between_cells(&self) -> bool {
        matches!(
            self.current_kind(),
            Some(Kind::Table | Kind::ColumnGroup | Kind::RowGroup | Kind::Row)
        )
    }

    /// Content after `</body>` belongs to the body.
    fn resume_body(&mut self) {
        self.mode = self.mode.min(Mode::InBody);
    }

    #[inline]
    fn start_tag(&mut self, tag: StartTag) -> Option<()> {
        if self.is_before_body() {
            return self.start_before_body(tag);
        }
        self.resume_body();
        if self.is_between_cells() { self.start_in_table(tag) } else { self.start_in_body(tag) }
    }

    #[inline(always)]
    fn end_tag(&mut self, kind: Kind, name: u32) -> Option<()> {
        if self.is_before_body() {
            let ends_head = self.mode == Mode::InHead && kind == Kind::Head;
            return if ends_head { self.imply_next_tag() } else { None };
        }
        self.resume_body();

        // Nearly every end tag closes the current element, and changes no other state.
        let current = *self.open.last()?;
        let changes_state = matches!(current.kind, Kind::Body | Kind::Form | Kind::Template);
        if self.is_same_name(current.name, name) && !changes_state {
            self.open.pop()?;
            return Some(());
        }

        match current.kind {
            Kind::Svg => None,
            _ if self.is_between_cells() => self.end_in_table(kind, name),
            _ => self.end_in_body(kind, name),
        }
    }

    /// Adds a range of [`Tree::page`] as text. Outside the body and between the cells of a table,
    /// only whitespace can stay where it is.
    #[inline(always)]
    fn add_text(&mut self, mut text: Range<usize>) -> Option<()> {
        if self.mode != Mode::InBody || self.is_between_cells() {
            // Leading whitespace is dropped before the head, and kept elsewhere.
            let whitespace_end = text.end - self.tree.page[text.clone()].trim_ascii_start().len();
            if self.mode >= Mode::InHead {
                self.append_text(self.current_node(), text.start..whitespace_end);
            }
            text.start = whitespace_end;
            if text.is_empty() {
                return Some(());
            }

            // A browser moves the remaining text in front of its table, or else into the body.
            if self.is_between_cells() {
                return None;
            }
            if self.is_before_body() {
                self.enter_body()?;
            }
            self.resume_body();
        }

        self.append_text(self.current_node(), text);
        Some(())
    }

    /// Handles the start tag of `svg`, or of an element within it.
    fn start_svg(&mut self, name: u32, is_self_closing: bool) -> Option<()> {
        if self.is_before_body() {
            self.enter_body()?;
        }
        self.resume_body();

        // The children of these SVG elements are HTML again, which is left to html5ever.
        let current = self.local_name(self.open.last()?.name);
        if matches!(&**current, "foreignObject" | "desc" | "title") || self.is_between_cells() {
            return None;
        }

        let tag = StartTag {
            kind: Kind::Svg,
            is_form_control: false,
            name,
            attributes: self.store_attributes(Role::SvgAttribute)?,
        };
        self.open_element(tag)?;
        if is_self_closing {
            self.open.pop();
        }
        Some(())
    }

    /// Adds a node as the last child of another one.
    #[inline(always)]
    fn append(&mut self, parent: usize, stored: StoredData) -> usize {
        let nodes = &mut self.tree.nodes;
        let node = nodes.len();
        let link = Link::to(Some(node));
        let previous = std::mem::replace(&mut nodes[parent].last, link);
        match previous.get() {
            Some(previous) => nodes[previous].next = link,
            None => nodes[parent].first = link,
        }

        let none = Link::default();
        let parent = Link::to(Some(parent));
        nodes.push(Node { stored, parent, first: none, last: none, next: none, previous });
        node
    }

    /// Adds text at the end of a node, and merges it with any text that precedes it.
    #[inline(always)]
    fn append_text(&mut self, parent: usize, text: Range<usize>) {
        match self.tree.nodes[parent].last.get() {
            _ if text.is_empty() => {}
            Some(last) if matches!(self.tree.nodes[last].stored, StoredData::Text(_)) => {
                let more = self.tree.page[text].to_owned();
                self.tree.extend_text(last, &more);
            }
            _ => {
                self.append(parent, StoredData::Text(Text::in_page(text)));
            }
        }
    }

    /// Adds an element, without opening it.
    #[inline(always)]
    fn insert_element(&mut self, tag: StartTag) -> usize {
        let node = self.append(self.current_node(), StoredData::Element(tag.name, tag.attributes));

        // A control belongs to the open form, unless it names another one in its `form` attribute.
        // That attribute has no meaning on `img`.
        if tag.is_form_control
            && let Some(form) = self.form
            && self.open_templates == 0
            && (self.attribute(tag, &local_name!("form")).is_none()
                || *self.local_name(tag.name) == local_name!("img"))
        {
            self.tree.form_owners.push(FormOwner { control: node, form });
        }
        node
    }

    /// Adds an element, and opens it.
    #[inline(always)]
    fn open_element(&mut self, tag: StartTag) -> Option<()> {
        let node = self.insert_element(tag);
        // Searches of the open elements must stay short.
        if self.open.len() >= DEPTH_MAX {
            return None;
        }
        self.open.push(OpenElement { node, kind: tag.kind, name: tag.name });
        Some(())
    }

    /// Opens an element whose start tag was left out.
    fn open_implied(&mut self, kind: Kind, name: LocalName) -> Option<()> {
        let name = self.tree.add_name(QualName::new(None, ns!(html), name));
        self.open_element(StartTag {
            kind,
            is_form_control: false,
            name,
            attributes: AttributeRange::EMPTY,
        })
    }

    /// Searches the open elements from the innermost outward, and returns the level of the first
    /// wanted one. The search ends without a result at a boundary that is not itself wanted.
    #[inline]
    fn find_open(
        &self,
        is_wanted: impl Fn(&OpenElement) -> bool,
        is_boundary: impl Fn(Kind) -> bool,
    ) -> Option<usize> {
        let level = self.open.iter().rposition(|open| is_wanted(open) || is_boundary(open.kind));
        level.filter(|level| is_wanted(&self.open[*level]))
    }
}
