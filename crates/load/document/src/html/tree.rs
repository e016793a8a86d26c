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

/// A parsed page. A node is identified by its index; the document itself is 0.
#[derive(Debug)]
pub struct Tree {
    pub(super) nodes: Vec<Node>,
    /// Those of an element are adjacent. Each has the index of its name.
    pub(super) attributes: Vec<(u32, Text)>,
    pub(super) names: Vec<QualName>,
    /// The markup, and after it the texts that had character references.
    pub(super) page: String,
    /// The texts that are not in `page`.
    pub(super) texts: Vec<StrTendril>,
    /// Each control with the form that was open when it was parsed, ordered by control. In
    /// misnested HTML, that form need not be an ancestor.
    pub(super) form_owners: Vec<(usize, usize)>,
}

/// An index into a table of a tree.
#[inline]
pub(super) fn index(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

/// The place of a text in its tree.
#[derive(Debug, Clone, Copy)]
pub(super) enum Text {
    /// Its start and end in [`Tree::page`].
    Part(u32, u32),
    /// Its index in [`Tree::texts`].
    Own(u32),
}

impl Text {
    #[inline]
    pub(super) fn part(range: Range<usize>) -> Self {
        Self::Part(index(range.start), index(range.end))
    }
}

/// An optional index of a node, in four bytes.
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
    pub(super) stored: Stored,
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
pub(super) enum Stored {
    Document,
    Doctype(Text),
    /// The index of its name, and the start and end of its attributes.
    Element(u32, [u32; 2]),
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
        tree.add(Stored::Document);
        tree
    }

    /// Adds a node that has no place yet.
    pub(super) fn add(&mut self, stored: Stored) -> usize {
        let [parent, first, last, next, previous] = Default::default();
        self.nodes.push(Node { stored, parent, first, last, next, previous });
        self.nodes.len() - 1
    }

    pub(super) fn add_name(&mut self, name: QualName) -> u32 {
        self.names.push(name);
        index(self.names.len() - 1)
    }

    pub(super) fn add_text(&mut self, text: StrTendril) -> Text {
        self.texts.push(text);
        Text::Own(index(self.texts.len() - 1))
    }

    /// Adds to a node if it is text, because adjacent text is one node; returns whether it is.
    pub(super) fn extend_text(&mut self, node: usize, more: &str) -> bool {
        match self.nodes[node].stored {
            Stored::Text(Text::Own(at)) => self.texts[at as usize].push_slice(more),
            Stored::Text(part) => {
                let own = self.add_text([self.str(part), more].concat().into());
                self.nodes[node].stored = Stored::Text(own);
            }
            _ => return false,
        }
        true
    }

    #[inline]
    pub(super) fn str(&self, text: Text) -> &str {
        match text {
            Text::Part(start, end) => &self.page[start as usize..end as usize],
            Text::Own(at) => &self.texts[at as usize],
        }
    }

    /// Scripts can pass any number; one beyond the last node stands for the document.
    #[inline]
    #[must_use]
    pub fn node(&self, node: usize) -> &Node {
        self.nodes.get(node).unwrap_or_else(|| &self.nodes[0])
    }

    /// The kind and content of a node.
    #[inline]
    #[must_use]
    pub fn data(&self, node: usize) -> Data<'_> {
        match self.node(node).stored {
            Stored::Document => Data::Document,
            Stored::Doctype(name) => Data::Doctype(self.str(name)),
            Stored::Element(name, _) => Data::Element(&self.names[name as usize]),
            Stored::Text(text) => Data::Text(self.str(text)),
            Stored::Comment(text) => Data::Comment(self.str(text)),
        }
    }

    /// The name of an element with its namespace.
    #[inline]
    pub(super) fn qualified_name(&self, node: usize) -> Option<&QualName> {
        let Stored::Element(name, _) = self.node(node).stored else { return None };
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
        matches!(self.node(node).stored, Stored::Element(..))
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
        let [start, end] = match self.node(node).stored {
            Stored::Element(_, range) => range,
            _ => [0, 0],
        };
        self.attributes[start as usize..end as usize].iter().map(|&(name, value)| Attribute {
            name: &self.names[name as usize],
            value: self.str(value),
        })
    }

    /// The value of an attribute, in any namespace.
    #[must_use]
    pub fn attribute(&self, node: usize, name: &str) -> Option<&str> {
        self.attributes(node).find(|it| *it.name.local == *name).map(|it| it.value)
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

    /// Like [`Self::descendants`], without the children of nodes for which `enters` is false.
    #[inline]
    pub(super) fn walk(
        &self,
        root: usize,
        enters: impl Fn(usize) -> bool,
    ) -> impl Iterator<Item = usize> {
        let root = if root < self.nodes.len() { root } else { 0 };
        successors(self.node(root).first.get(), move |&at| {
            let mut node = &self.nodes[at];
            if let Some(first) = node.first.get().filter(|_| enters(at)) {
                return Some(first);
            }
            while node.next.get().is_none() {
                node = &self.nodes[node.parent.get().filter(|parent| *parent != root)?];
            }
            node.next.get()
        })
    }

    /// Joins the text nodes among these nodes.
    pub(super) fn text_of(&self, nodes: impl Iterator<Item = usize>) -> String {
        let text = |node| match self.node(node).stored {
            Stored::Text(text) => self.str(text),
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
