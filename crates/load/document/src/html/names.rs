//! The names of tags and attributes, each interned once per thread, with what it means for the tree.

use std::cell::{Cell, OnceCell};
use std::ops::Range;

use html5ever::tendril::TendrilSink as _;
use html5ever::{LocalName, ParseOpts, QualName, ns, parse_document};

use super::builder::Builder;
use super::tree::Tree;

/// Size of the cache, whose index is one byte. Interning a name takes longer than reading its tag, and may take a lock.
const SLOTS: usize = 256;
/// A longer name does not stay in the cache.
const NAME_BYTES_MAX: usize = 64;
const START_BYTES: usize = size_of::<u64>();

/// The elements that the HTML standard treats alike when it builds a tree (section 13.2.6.4).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Html,
    Head,
    Body,
    /// Void, and at home in the head.
    Meta,
    /// Contains text, and is at home in the head.
    HeadText,
    Template,
    /// Ends a paragraph, as do the following kinds up to `Form`.
    Block,
    /// A block that does not keep the next item from ending the one around it.
    Division,
    /// A block that the standard does not call special.
    Dialog,
    List,
    Item,
    Definition,
    Paragraph,
    Heading,
    Preformatted,
    Rule,
    Form,
    Button,
    Input,
    Select,
    Option,
    OptionGroup,
    /// Contains text.
    BodyText,
    Void,
    Anchor,
    /// The parser opens it again if it was closed by another tag than its own.
    Formatting,
    Table,
    Caption,
    ColumnGroup,
    Column,
    RowGroup,
    Row,
    Cell,
    /// `svg`, and all elements within it.
    Svg,
    /// Only html5ever knows its rules.
    Unusual,
    /// Has no rules of its own.
    Inline,
}

impl Kind {
    fn of(name: &str) -> Self {
        match name {
            "html" => Self::Html,
            "head" => Self::Head,
            "body" => Self::Body,
            "base" | "link" | "meta" => Self::Meta,
            "noframes" | "noscript" | "script" | "style" | "title" => Self::HeadText,
            "template" => Self::Template,
            "article" | "aside" | "blockquote" | "center" | "details" | "dir" | "dl"
            | "fieldset" | "figcaption" | "figure" | "footer" | "header" | "hgroup" | "main"
            | "menu" | "nav" | "section" | "summary" => Self::Block,
            "address" | "div" => Self::Division,
            "dialog" | "search" => Self::Dialog,
            "ol" | "ul" => Self::List,
            "li" => Self::Item,
            "dd" | "dt" => Self::Definition,
            "p" => Self::Paragraph,
            "h1" | "h2" | "h3" | "h4" | "h5" | "h6" => Self::Heading,
            "listing" | "pre" => Self::Preformatted,
            "hr" => Self::Rule,
            "form" => Self::Form,
            "button" => Self::Button,
            "input" => Self::Input,
            "select" => Self::Select,
            "option" => Self::Option,
            "optgroup" => Self::OptionGroup,
            "iframe" | "noembed" | "textarea" => Self::BodyText,
            "area" | "br" | "embed" | "img" | "keygen" | "param" | "source" | "track" | "wbr" => {
                Self::Void
            }
            "a" => Self::Anchor,
            "b" | "big" | "code" | "em" | "font" | "i" | "s" | "small" | "strike" | "strong"
            | "tt" | "u" => Self::Formatting,
            "table" => Self::Table,
            "caption" => Self::Caption,
            "colgroup" => Self::ColumnGroup,
            "col" => Self::Column,
            "tbody" | "tfoot" | "thead" => Self::RowGroup,
            "tr" => Self::Row,
            "td" | "th" => Self::Cell,
            "svg" => Self::Svg,
            "applet" | "basefont" | "bgsound" | "frame" | "frameset" | "image" | "isindex"
            | "marquee" | "math" | "nobr" | "object" | "plaintext" | "rb" | "rp" | "rt" | "rtc"
            | "xmp" => Self::Unusual,
            _ => Self::Inline,
        }
    }

    /// Whether the end tag of an inline element around it is ignored.
    pub(super) const fn is_special(self) -> bool {
        !matches!(
            self,
            Self::Dialog
                | Self::Option
                | Self::OptionGroup
                | Self::Anchor
                | Self::Formatting
                | Self::Svg
                | Self::Inline
        )
    }

    /// Whether the elements around it are out of scope for the tags within it.
    pub(super) const fn ends_scope(self) -> bool {
        matches!(self, Self::Html | Self::Select) || self.ends_table_part()
    }

    /// Whether the tags of a table's parts look no further than it.
    pub(super) const fn ends_table_part(self) -> bool {
        matches!(self, Self::Table | Self::Caption | Self::Cell | Self::Template)
    }

    /// Whether its end tag can be left out before another one.
    pub(super) const fn has_implied_end(self) -> bool {
        matches!(
            self,
            Self::Item | Self::Definition | Self::Paragraph | Self::Option | Self::OptionGroup
        )
    }
}

/// What a name stands for.
#[derive(Clone, Copy)]
pub(super) enum Role {
    Element,
    Attribute,
    SvgElement,
    SvgAttribute,
}

/// A name as a page has it.
#[derive(Clone)]
pub(super) struct Name {
    written: Box<str>,
    /// The start of `written`, which is compared faster.
    start: u64,
    /// In lower case.
    pub(super) local: LocalName,
    pub(super) kind: Kind,
    /// Whether such an element belongs to a form.
    pub(super) is_control: bool,
    svg_element: OnceCell<Option<QualName>>,
    svg_attribute: OnceCell<Option<QualName>>,
    /// For each [`Role`], its index in the names of the tree that is being built.
    indexes: [Option<u32>; 4],
}

impl Name {
    #[cold]
    fn new(written: &str, start: u64) -> Self {
        let lower = written.to_ascii_lowercase();
        Self {
            written: written.into(),
            start,
            kind: Kind::of(&lower),
            is_control: matches!(
                &*lower,
                "button" | "fieldset" | "img" | "input" | "output" | "select" | "textarea"
            ),
            local: lower.into(),
            svg_element: OnceCell::new(),
            svg_attribute: OnceCell::new(),
            indexes: [None; 4],
        }
    }

    /// Its index in the names of a tree; `None` for a tag that may end the SVG around it.
    #[inline(always)]
    pub(super) fn index(&mut self, role: Role, tree: &mut Tree) -> Option<u32> {
        self.indexes[role as usize].or_else(|| self.add(role, tree))
    }

    #[cold]
    #[inline(never)]
    fn add(&mut self, role: Role, tree: &mut Tree) -> Option<u32> {
        let name = match role {
            Role::Element => QualName::new(None, ns!(html), self.local.clone()),
            Role::Attribute => QualName::new(None, ns!(), self.local.clone()),
            Role::SvgElement => {
                self.svg_element.get_or_init(|| svg_element(&self.local)).clone()?
            }
            Role::SvgAttribute => {
                self.svg_attribute.get_or_init(|| svg_attribute(&self.local)).clone()?
            }
        };
        Some(*self.indexes[role as usize].insert(tree.add_name(name)))
    }
}

/// Such as `linearGradient`. html5ever keeps its tables of these private, but shows them in what it
/// builds.
fn svg_element(lower: &str) -> Option<QualName> {
    let tree = parse_document(Builder::new(0), ParseOpts::default()).one(format!("<svg><{lower}>"));
    let name = tree.qualified_name(tree.nodes.len() - 1)?;
    // `font` ends the image only with certain attributes.
    let stays = name.ns == ns!(svg) && lower.eq_ignore_ascii_case(&name.local) && lower != "font";
    stays.then(|| name.clone())
}

/// Such as `viewBox` and `xlink:href`.
fn svg_attribute(lower: &str) -> Option<QualName> {
    let tree = parse_document(Builder::new(0), ParseOpts::default()).one(format!("<svg {lower}>"));
    tree.attributes(tree.nodes.len() - 1).next().map(|it| it.name.clone())
}

thread_local! {
    /// Taken while a page is parsed: a script may be suspended meanwhile, and another one parse.
    static KEPT: Cell<Vec<Name>> = const { Cell::new(Vec::new()) };
}

/// The cache of this thread, for one page.
pub(super) struct Names {
    slots: Vec<Name>,
    has_long_ones: bool,
}

impl Names {
    pub(super) fn new() -> Self {
        let mut slots = KEPT.take();
        slots.resize_with(SLOTS, || Name::new("", 0));
        slots.iter_mut().for_each(|name| name.indexes = [None; 4]);
        Self { slots, has_long_ones: false }
    }

    /// The name in a range of a page.
    #[inline(always)]
    pub(super) fn of(&mut self, page: &str, range: Range<usize>) -> &mut Name {
        let (start, length) = (start_of(page, &range), range.len());
        let hash = start.wrapping_add(length as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let slot = &mut self.slots[usize::from(hash.to_be_bytes()[0])];
        if (slot.start, slot.written.len()) != (start, length)
            || (length > START_BYTES && *slot.written != page[range.clone()])
        {
            *slot = Name::new(&page[range], start);
            self.has_long_ones |= length > NAME_BYTES_MAX;
        }
        slot
    }
}

impl Drop for Names {
    fn drop(&mut self) {
        if !self.has_long_ones {
            KEPT.set(std::mem::take(&mut self.slots));
        }
    }
}

/// The first bytes of a range as one number, which is all that most names have.
#[inline(always)]
fn start_of(page: &str, range: &Range<usize>) -> u64 {
    let rest = &page.as_bytes()[range.start..];
    let word = match rest.first_chunk() {
        Some(chunk) => u64::from_le_bytes(*chunk),
        None => rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    if range.len() < START_BYTES { word & ((1 << (8 * range.len())) - 1) } else { word }
}
