//! The names of tags and attributes, each interned once per thread, with what it means for the tree.

use std::cell::{Cell, OnceCell};

use html5ever::tendril::TendrilSink as _;
use html5ever::{LocalName, ParseOpts, QualName, ns, parse_document};

use super::builder::Builder;
use super::tree::Data;

/// Size of the cache. Interning a name takes longer than reading its tag, and may take a lock.
const SLOTS: usize = 256;
/// A longer name does not stay in the cache.
const NAME_BYTES_MAX: usize = 64;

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

/// A name as a page has it.
#[derive(Clone)]
pub(super) struct Name {
    written: Box<str>,
    /// In lower case.
    pub(super) local: LocalName,
    pub(super) kind: Kind,
    svg_element: OnceCell<Option<LocalName>>,
    svg_attribute: OnceCell<Option<QualName>>,
}

impl Name {
    fn new(written: &str) -> Self {
        let lower = written.to_ascii_lowercase();
        Self {
            written: written.into(),
            kind: Kind::of(&lower),
            local: lower.into(),
            svg_element: OnceCell::new(),
            svg_attribute: OnceCell::new(),
        }
    }

    /// The name of such an element within `svg`, as in `linearGradient`; `None` if its tag may end
    /// the image.
    pub(super) fn svg_element(&self) -> Option<&LocalName> {
        let ask = || match last_node(&format!("<svg><{}>", self.local)) {
            // `font` ends it only with certain attributes.
            Data::Element(name, _) if name.ns == ns!(svg) && &*name.local != "font" => {
                Some(name.local).filter(|name| name.eq_ignore_ascii_case(&self.local))
            }
            _ => None,
        };
        self.svg_element.get_or_init(ask).as_ref()
    }

    /// The name of such an attribute within `svg`, as in `viewBox` and `xlink:href`.
    pub(super) fn svg_attribute(&self) -> Option<&QualName> {
        let ask = || match last_node(&format!("<svg {}>", self.local)) {
            Data::Element(_, mut attributes) => attributes.pop().map(|it| it.name),
            _ => None,
        };
        self.svg_attribute.get_or_init(ask).as_ref()
    }
}

/// html5ever keeps its tables of SVG's names private, but shows them in what it builds.
fn last_node(markup: &str) -> Data {
    let mut tree = parse_document(Builder::new(0), ParseOpts::default()).one(markup);
    tree.nodes.pop().map_or(Data::Document, |node| node.data)
}

thread_local! {
    /// Taken while a page is parsed: a script may be suspended meanwhile, and another one parse.
    static KEPT: Cell<Vec<Name>> = const { Cell::new(Vec::new()) };
}

/// The cache of this thread.
pub(super) struct Names {
    slots: Vec<Name>,
    has_long_ones: bool,
}

impl Names {
    pub(super) fn new() -> Self {
        let mut slots = KEPT.take();
        slots.resize(SLOTS, Name::new(""));
        Self { slots, has_long_ones: false }
    }

    #[inline]
    pub(super) fn of(&mut self, written: &str) -> &Name {
        let hash =
            written.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(37) ^ usize::from(byte));
        let slot = &mut self.slots[hash % SLOTS];
        if *slot.written != *written {
            *slot = Name::new(written);
            self.has_long_ones |= written.len() > NAME_BYTES_MAX;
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
