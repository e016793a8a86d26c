//! The nodes of a parsed page. They own no memory: names and texts are in tables of the tree.

use std::iter::successors;
use std::num::NonZeroU32;
use std::ops::Range;

use html5ever::tendril::StrTendril;
use html5ever::{QualName, expanded_name, local_name, ns};

/// Deepest nesting of elements, as in browsers. The work of the parser grows with it.
pub const DEPTH_MAX: usize = 512;
/// Maximum number of nodes; each takes up to 100 bytes.
pub const NODES_MAX: usize = 1 << 20;
/// Bytes of HTML per node, and per attribute, in a dense page.
const NODE_BYTES: usize = 12;
const ATTRIBUTE_BYTES: usize = 40;

/// The index of the root node, which is the parent of `<html>`.
pub(super) const DOCUMENT: usize = 0;

/// A parsed page. A node is identified by its index; the document itself is 0.
#[derive(Debug)]
pub struct Tree {
    pub(super) nodes: Vec<Node>,
    /// The attributes of all elements. Those of one element are adjacent.
    pub(super) attributes: Vec<StoredAttribute>,
    /// The names of elements and attributes. A name can occur more than once.
    pub(super) names: Vec<QualName>,
    /// The markup, followed by the decoded form of each text that has character references. It is
    /// empty if html5ever built the tree.
    pub(super) page: String,
    /// The texts that are not in `page`.
    pub(super) texts: Vec<StrTendril>,
    /// Each control with the form that was open when it was parsed, ordered by control. In
    /// misnested HTML, that form need not be an ancestor.
    pub(super) form_owners: Vec<FormOwner>,
}

/// An entry of [`Tree::attributes`].
#[derive(Debug, Clone, Copy)]
pub(super) struct StoredAttribute {
    /// An index into [`Tree::names`].
    pub(super) name: u32,
    pub(super) value: Text,
}

/// The part of [`Tree::attributes`] that belongs to one element.
#[derive(Debug, Clone, Copy)]
pub(super) struct AttributeRange {
    pub(super) start: u32,
    pub(super) end: u32,
}

impl AttributeRange {
    pub(super) const EMPTY: Self = Self { start: 0, end: 0 };

    #[inline(always)]
    pub(super) const fn indexes(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// The nodes of a form control and of the form that submits it.
#[derive(Debug)]
pub(super) struct FormOwner {
    pub(super) control: usize,
    pub(super) form: usize,
}

/// Narrows an index or offset to 32 bits, which keeps nodes small.
#[inline]
pub(super) fn compact_index(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

/// The place of a text in its tree.
#[derive(Debug, Clone, Copy)]
pub(super) enum Text {
    /// Its start and end in [`Tree::page`].
    InPage(u32, u32),
    /// Its index in [`Tree::texts`].
    Owned(u32),
}

impl Text {
    #[inline]
    pub(super) fn in_page(range: Range<usize>) -> Self {
        Self::InPage(compact_index(range.start), compact_index(range.end))
    }
}

/// An optional index of a node. It stores the index plus one, so that it fits in four bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Link(Option<NonZeroU32>);

impl Link {
    #[inline]
    pub(super) fn to(node: Option<usize>) -> Self {
        Self(node.and_then(|node| NonZeroU32::new(u32::try_from(node + 1).ok()?)))
    }

    /// The node that it leads to.
    #[inline]
    #[must_use]
    pub fn get(self) -> Option<usize> {
        self.0.map(|number| number.get() as usize - 1)
    }
}

/// A node and its neighbors.
#[derive(Debug)]
pub struct Node {
    pub(super) stored: StoredData,
    /// Its parent.
    pub parent: Link,
    /// Its first child.
    pub first: Link,
    /// Its last child.
    pub last: Link,
    /// Its next sibling.
    pub next: Link,
    /// Its previous sibling.
    pub previous: Link,
}

/// [`Data`] as it is stored.
#[derive(Debug, Clone, Copy)]
pub(super) enum StoredData {
    Document,
    Doctype(Text),
    /// The index of its name in [`Tree::names`], and its attributes.
    Element(u32, AttributeRange),
    Text(Text),
    Comment(Text),
}

/// The kind and content of a node.
#[derive(Debug, Clone, Copy)]
pub enum Data<'t> {
    /// The root.
    Document,
    /// `<!doctype NAME>`.
    Doctype(&'t str),
    /// An element.
    Element(&'t QualName),
    /// Text, with its character references decoded.
    Text(&'t str),
    /// A comment.
    Comment(&'t str),
}

/// An attribute of an element.
#[derive(Debug, Clone, Copy)]
pub struct Attribute<'t> {
    /// Its name; in lower case for HTML.
    pub name: &'t QualName,
    /// Its value, with character references decoded.
    pub value: &'t str,
}

impl Tree {
    /// An empty document, with room for the nodes of a page of this size.
    pub(super) fn new(bytes: usize) -> Self {
        let mut tree = Self {
            nodes: Vec::with_capacity(NODES_MAX.min(bytes / NODE_BYTES + 4)),
            attributes: Vec::with_capacity(NODES_MAX.min(bytes / ATTRIBUTE_BYTES)),
            names: Vec::new(),
            page: String::new(),
            texts: Vec::new(),
            form_owners: Vec::new(),
        };
        tree.add(StoredData::Document);
        tree
    }

    /// Adds a node without a parent, and returns its index.
    pub(super) fn add(&mut self, stored: StoredData) -> usize {
        let [parent, first, last, next, previous] = Default::default();
        self.nodes.push(Node { stored, parent, first, last, next, previous });
        self.nodes.len() - 1
    }

    pub(super) fn add_name(&mut self, name: QualName) -> u32 {
        self.names.push(name);
        compact_index(self.names.len() - 1)
    }

    pub(super) fn add_text(&mut self, text: StrTendril) -> Text {
        self.texts.push(text);
        Text::Owned(compact_index(self.texts.len() - 1))
    }

    /// Appends to a text node, because adjacent text must form one node. Returns false, and changes
    /// nothing, for any other kind of node.
    pub(super) fn extend_text(&mut self, node: usize, more: &str) -> bool {
        match self.nodes[node].stored {
            StoredData::Text(Text::Owned(at)) => self.texts[at as usize].push_slice(more),
            StoredData::Text(part) => {
                let own = self.add_text([self.resolve_text(part), more].concat().into());
                self.nodes[node].stored = StoredData::Text(own);
            }
            _ => return false,
        }
        true
    }

    #[inline]
    pub(super) fn resolve_text(&self, text: Text) -> &str {
        match text {
            Text::InPage(start, end) => &self.page[start as usize..end as usize],
            Text::Owned(at) => &self.texts[at as usize],
        }
    }

    /// The node with this index. Scripts can pass any number, so an index that is out of range
    /// gives the document.
    #[inline]
    #[must_use]
    pub fn node(&self, node: usize) -> &Node {
        self.nodes.get(node).unwrap_or_else(|| &self.nodes[DOCUMENT])
    }

    /// The kind and content of a node.
    #[inline]
    #[must_use]
    pub fn data(&self, node: usize) -> Data<'_> {
        match self.node(node).stored {
            StoredData::Document => Data::Document,
            StoredData::Doctype(name) => Data::Doctype(self.resolve_text(name)),
            StoredData::Element(name, _) => Data::Element(&self.names[name as usize]),
            StoredData::Text(text) => Data::Text(self.resolve_text(text)),
            StoredData::Comment(text) => Data::Comment(self.resolve_text(text)),
        }
    }

    /// The name of an element with its namespace.
    #[inline]
    pub(super) fn qualified_name(&self, node: usize) -> Option<&QualName> {
        let StoredData::Element(name, _) = self.node(node).stored else { return None };
        self.names.get(name as usize)
    }

    /// The local name of an element; empty for other nodes.
    #[must_use]
    pub fn name(&self, node: usize) -> &str {
        self.qualified_name(node).map_or("", |name| &name.local)
    }

    /// Whether the node is an element.
    #[inline]
    #[must_use]
    pub fn is_element(&self, node: usize) -> bool {
        matches!(self.node(node).stored, StoredData::Element(..))
    }

    /// Whether the node is a `template`, whose children are not part of the page.
    #[inline]
    #[must_use]
    pub fn is_template(&self, node: usize) -> bool {
        self.qualified_name(node)
            .is_some_and(|name| name.expanded() == expanded_name!(html "template"))
    }

    /// The attributes of an element, in source order.
    #[inline]
    pub fn attributes(&self, node: usize) -> impl Iterator<Item = Attribute<'_>> {
        let range = match self.node(node).stored {
            StoredData::Element(_, range) => range,
            _ => AttributeRange::EMPTY,
        };
        self.attributes[range.indexes()].iter().map(|&StoredAttribute { name, value }| Attribute {
            name: &self.names[name as usize],
            value: self.resolve_text(value),
        })
    }

    /// The value of an attribute, in any namespace.
    #[must_use]
    pub fn attribute(&self, node: usize, name: &str) -> Option<&str> {
        self.attributes(node)
            .find(|attribute| *attribute.name.local == *name)
            .map(|attribute| attribute.value)
    }

    /// The child nodes, in document order.
    #[inline]
    pub fn children(&self, node: usize) -> impl Iterator<Item = usize> {
        successors(self.node(node).first.get(), |child| self.node(*child).next.get())
    }

    /// The nodes below `root`, in document order.
    #[inline]
    pub fn descendants(&self, root: usize) -> impl Iterator<Item = usize> {
        self.walk(root, |_| true)
    }

    /// Like [`Self::descendants`], but skips the children of nodes that `should_enter` rejects.
    #[inline]
    pub(super) fn walk(
        &self,
        root: usize,
        should_enter: impl Fn(usize) -> bool,
    ) -> impl Iterator<Item = usize> {
        let root = if root < self.nodes.len() { root } else { DOCUMENT };
        successors(self.node(root).first.get(), move |&at| {
            let mut node = &self.nodes[at];
            if let Some(first) = node.first.get()
                && should_enter(at)
            {
                return Some(first);
            }

            // Climb to the nearest node that has a next sibling, but not as far as `root`.
            while node.next.get().is_none() {
                node = &self.nodes[node.parent.get().filter(|parent| *parent != root)?];
            }
            node.next.get()
        })
    }

    /// Joins the text nodes among these nodes.
    pub(super) fn text_of(&self, nodes: impl Iterator<Item = usize>) -> String {
        let text = |node| match self.node(node).stored {
            StoredData::Text(text) => self.resolve_text(text),
            _ => "",
        };
        nodes.map(text).collect()
    }

    /// The text of a node and its descendants.
    #[must_use]
    pub fn text(&self, node: usize) -> String {
        self.text_of(std::iter::once(node).chain(self.descendants(node)))
    }
}
