//! Classifies the names of tags and attributes, and caches them per thread.
//!
//! Interning a name for html5ever takes longer than reading its tag, and may take a lock. Pages
//! repeat a few names many times, so a small cache avoids most of that work.

use std::cell::{Cell, OnceCell};
use std::ops::Range;

use html5ever::tendril::TendrilSink as _;
use html5ever::{LocalName, ParseOpts, QualName, ns, parse_document};

use super::builder::Builder;
use super::tree::Tree;

/// The size of the cache, which is indexed by one byte of a hash.
const SLOTS: usize = 256;
/// After a page with a longer name, the cache is discarded, to bound the memory that a thread
/// keeps.
const NAME_BYTES_MAX: usize = 64;
const PREFIX_BYTES: usize = size_of::<u64>();
/// 2^64 divided by the golden ratio, which mixes all bytes into the highest (Fibonacci hashing).
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// The elements that the HTML standard treats alike when it builds a tree (section 13.2.6.4).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Html,
    Head,
    Body,
    /// An element without content that is allowed in the head.
    HeadVoid,
    /// An element that contains only text, and is allowed in the head.
    HeadText,
    Template,
    /// Ends a paragraph, as do the following kinds up to `Form`.
    Block,
    /// A block within which a new list item still closes the previous item.
    Division,
    /// A block that html5ever does not treat as special (see `is_special`).
    Dialog,
    List,
    ListItem,
    Definition,
    Paragraph,
    Heading,
    Preformatted,
    HorizontalRule,
    Form,
    Button,
    Input,
    Select,
    Option,
    OptionGroup,
    /// An element that contains only text, and is not allowed in the head.
    BodyText,
    /// Any other element without content or end tag.
    Void,
    Anchor,
    /// An element that a browser reopens if another element's tag has closed it.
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
    /// An element with rules that only html5ever implements.
    Unsupported,
    /// Has no rules of its own.
    Inline,
}

impl Kind {
    /// Classifies an element by its lowercase name. Our fast tree builder chooses its rules by this
    /// kind, and leaves a page with an `Unsupported` element to html5ever.
    fn of(name: &str) -> Self {
        match name {
            "html" => Self::Html,
            "head" => Self::Head,
            "body" => Self::Body,
            "base" | "link" | "meta" => Self::HeadVoid,
            // `noscript` contains only text, because html5ever parses as if scripts were enabled.
            "noframes" | "noscript" | "script" | "style" | "title" => Self::HeadText,
            "template" => Self::Template,

            "article" | "aside" | "blockquote" | "center" | "details" | "dir" | "dl"
            | "fieldset" | "figcaption" | "figure" | "footer" | "header" | "hgroup" | "main"
            | "menu" | "nav" | "section" | "summary" => Self::Block,
            "address" | "div" => Self::Division,
            "dialog" | "search" => Self::Dialog,
            "ol" | "ul" => Self::List,
            "li" => Self::ListItem,
            "dd" | "dt" => Self::Definition,
            "p" => Self::Paragraph,
            "h1" | "h2" | "h3" | "h4" | "h5" | "h6" => Self::Heading,
            "listing" | "pre" => Self::Preformatted,
            "hr" => Self::HorizontalRule,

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
            | "xmp" => Self::Unsupported,
            _ => Self::Inline,
        }
    }

    /// Whether the standard calls the element special: while it is open, the end tag of an inline
    /// element around it is ignored.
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

    /// Whether the element stops the search for an open cell, link, or template.
    pub(super) const fn ends_table_part(self) -> bool {
        matches!(self, Self::Table | Self::Caption | Self::Cell | Self::Template)
    }

    /// Whether its end tag can be left out before another one.
    pub(super) const fn has_implied_end(self) -> bool {
        matches!(
            self,
            Self::ListItem | Self::Definition | Self::Paragraph | Self::Option | Self::OptionGroup
        )
    }
}

/// Where a name is used, which determines its namespace and capitalization.
#[derive(Clone, Copy)]
pub(super) enum Role {
    Element,
    Attribute,
    SvgElement,
    SvgAttribute,
}

/// A cached name. Different spellings, such as `div` and `DIV`, have separate entries.
#[derive(Clone)]
pub(super) struct Name {
    written: Box<str>,
    /// The first bytes of `written`, which can be compared in one instruction.
    prefix: u64,
    /// In lower case.
    pub(super) local: LocalName,
    pub(super) kind: Kind,
    /// Whether such an element belongs to a form.
    pub(super) is_form_control: bool,
    svg_element: OnceCell<Option<QualName>>,
    svg_attribute: OnceCell<Option<QualName>>,
    /// For each [`Role`], its index in the names of the tree that is being built.
    indexes: [Option<u32>; 4],
}

impl Name {
    #[cold]
    fn new(written: &str, prefix: u64) -> Self {
        let lower = written.to_ascii_lowercase();
        Self {
            written: written.into(),
            prefix,
            kind: Kind::of(&lower),
            is_form_control: matches!(
                &*lower,
                "button" | "fieldset" | "img" | "input" | "output" | "select" | "textarea"
            ),
            local: lower.into(),
            svg_element: OnceCell::new(),
            svg_attribute: OnceCell::new(),
            indexes: [None; 4],
        }
    }

    /// The index in the tree's table of names, to which the name is added on first use. Returns
    /// `None` for a tag within SVG that may end the SVG, such as `<p>`.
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

/// The name of an SVG element with its proper case, such as `linearGradient`, or `None` if the tag
/// may end the SVG. html5ever's tables are private, so this parses a tiny page to find out.
fn svg_element(lower: &str) -> Option<QualName> {
    let tree = parse_document(Builder::new(0), ParseOpts::default()).one(format!("<svg><{lower}>"));
    let name = tree.qualified_name(tree.nodes.len() - 1)?;
    // `font` ends the image only with certain attributes.
    let stays_in_svg =
        name.ns == ns!(svg) && lower.eq_ignore_ascii_case(&name.local) && lower != "font";
    stays_in_svg.then(|| name.clone())
}

/// Like [`svg_element`], for attributes such as `viewBox` and `xlink:href`.
fn svg_attribute(lower: &str) -> Option<QualName> {
    let tree = parse_document(Builder::new(0), ParseOpts::default()).one(format!("<svg {lower}>"));
    tree.attributes(tree.nodes.len() - 1).next().map(|attribute| attribute.name.clone())
}

thread_local! {
    /// A parser takes the slots instead of borrowing them, because its script may be suspended
    /// while another script on this thread parses a page.
    static THREAD_CACHE: Cell<Vec<Name>> = const { Cell::new(Vec::new()) };
}

/// The cache of this thread, for one page.
pub(super) struct NameCache {
    slots: Vec<Name>,
    has_long_names: bool,
}

impl NameCache {
    pub(super) fn new() -> Self {
        let mut slots = THREAD_CACHE.take();
        slots.resize_with(SLOTS, || Name::new("", 0));
        // The indexes refer to the tree of the previous page.
        for name in &mut slots {
            name.indexes = [None; 4];
        }
        Self { slots, has_long_names: false }
    }

    /// The entry for the name in a range of the page. It evicts any other name from its slot.
    #[inline(always)]
    pub(super) fn lookup(&mut self, page: &str, range: Range<usize>) -> &mut Name {
        let prefix = prefix_of(page, &range);
        let length = range.len();
        let hash = prefix.wrapping_add(length as u64).wrapping_mul(HASH_FACTOR);
        let slot = &mut self.slots[usize::from(hash.to_be_bytes()[0])];

        if slot.prefix != prefix
            || slot.written.len() != length
            || (length > PREFIX_BYTES && *slot.written != page[range.clone()])
        {
            *slot = Name::new(&page[range], prefix);
            self.has_long_names |= length > NAME_BYTES_MAX;
        }
        slot
    }
}

impl Drop for NameCache {
    fn drop(&mut self) {
        if !self.has_long_names {
            THREAD_CACHE.set(std::mem::take(&mut self.slots));
        }
    }
}

/// Up to eight bytes of a name as one number, padded with zeros. Most names fit completely.
#[inline(always)]
fn prefix_of(page: &str, range: &Range<usize>) -> u64 {
    let rest = &page.as_bytes()[range.start..];
    let word = match rest.first_chunk() {
        Some(chunk) => u64::from_le_bytes(*chunk),
        None => rest.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    if range.len() < PREFIX_BYTES { word & ((1 << (8 * range.len())) - 1) } else { word }
}
