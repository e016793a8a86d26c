//! The nodes of a parsed page.

use std::iter::successors;
use std::num::NonZeroU32;

use html5ever::tendril::StrTendril;
use html5ever::{Attribute, QualName, expanded_name, local_name, ns};

/// Deepest nesting of elements, as in browsers. The work of the parser grows with it.
pub const DEPTH_MAX: usize = 512;
/// Maximum number of nodes; each takes about 100 bytes.
pub const NODES_MAX: usize = 1 << 20;
/// Bytes of HTML per node in a dense page.
const NODE_BYTES: usize = 16;

/// A parsed page. A node is identified by its index; the document itself is 0.
#[derive(Debug)]
pub struct Tree {
    pub(super) nodes: Vec<Node>,
    /// Each control with the form that was open when it was parsed, ordered by control. In
    /// misnested HTML, that form need not be an ancestor.
    pub(super) form_owners: Vec<(usize, usize)>,
}

/// An optional index of a node, in four bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Link(Option<NonZeroU32>);

impl Link {
    pub(super) fn to(node: Option<usize>) -> Self {
        Self(node.and_then(|node| NonZeroU32::new(u32::try_from(node + 1).ok()?)))
    }

    /// The node that it leads to.
    #[must_use]
    pub fn get(self) -> Option<usize> {
        self.0.map(|number| number.get() as usize - 1)
    }
}

/// A node and its neighbors.
#[derive(Debug)]
pub struct Node {
    /// Its kind and content.
    pub data: Data,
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

/// The kind and content of a node.
#[derive(Debug)]
pub enum Data {
    /// The root.
    Document,
    /// `<!doctype NAME>`.
    Doctype(StrTendril),
    /// An element with its attributes.
    Element(QualName, Vec<Attribute>),
    /// Text, with its character references decoded.
    Text(StrTendril),
    /// A comment.
    Comment(StrTendril),
}

impl Tree {
    /// An empty document, with room for the nodes of so many bytes of HTML.
    pub(super) fn new(bytes: usize) -> Self {
        let nodes = Vec::with_capacity(NODES_MAX.min(bytes / NODE_BYTES + 4));
        let mut tree = Self { nodes, form_owners: Vec::new() };
        tree.add(Data::Document);
        tree
    }

    /// Adds a node that has no place yet.
    #[inline]
    pub(super) fn add(&mut self, data: Data) -> usize {
        let [parent, first, last, next, previous] = Default::default();
        self.nodes.push(Node { data, parent, first, last, next, previous });
        self.nodes.len() - 1
    }

    /// Adds a node as the last child of another one.
    #[inline]
    pub(super) fn append(&mut self, parent: usize, data: Data) -> usize {
        let node = self.nodes.len();
        let own = Link::to(Some(node));
        let previous = std::mem::replace(&mut self.nodes[parent].last, own);
        match previous.get() {
            Some(previous) => self.nodes[previous].next = own,
            None => self.nodes[parent].first = own,
        }
        let (parent, [first, last, next]) = (Link::to(Some(parent)), Default::default());
        self.nodes.push(Node { data, parent, first, last, next, previous });
        node
    }

    /// Adds text at the end of a node. Adjacent text is one node.
    #[inline]
    pub(super) fn append_text(&mut self, parent: usize, text: StrTendril) {
        match self.nodes[parent].last.get().map(|last| &mut self.nodes[last].data) {
            _ if text.is_empty() => {}
            Some(Data::Text(known)) => known.push_tendril(&text),
            _ => {
                self.append(parent, Data::Text(text));
            }
        }
    }

    /// Scripts can pass any number; one beyond the last node stands for the document.
    #[must_use]
    pub fn node(&self, node: usize) -> &Node {
        self.nodes.get(node).unwrap_or(&self.nodes[0])
    }

    /// The local name of an element; empty for other nodes.
    #[must_use]
    pub fn name(&self, node: usize) -> &str {
        match &self.node(node).data {
            Data::Element(name, _) => &name.local,
            _ => "",
        }
    }

    /// Whether the node is an element.
    #[must_use]
    pub fn is_element(&self, node: usize) -> bool {
        matches!(self.node(node).data, Data::Element(..))
    }

    /// Whether the node is a `template`, whose children are not part of the page.
    #[must_use]
    pub fn is_template(&self, node: usize) -> bool {
        matches!(&self.node(node).data, Data::Element(name, _) if name.expanded() == expanded_name!(html "template"))
    }

    /// The attributes of an element, in source order.
    #[must_use]
    pub fn attributes(&self, node: usize) -> &[Attribute] {
        match &self.node(node).data {
            Data::Element(_, attributes) => attributes,
            _ => &[],
        }
    }

    /// The value of an attribute, in any namespace.
    #[must_use]
    pub fn attribute(&self, node: usize, name: &str) -> Option<&str> {
        let found = self.attributes(node).iter().find(|it| *it.name.local == *name);
        found.map(|attribute| &*attribute.value)
    }

    /// The child nodes, in document order.
    pub fn children(&self, node: usize) -> impl Iterator<Item = usize> {
        successors(self.node(node).first.get(), |child| self.node(*child).next.get())
    }

    /// The nodes below `root`, in document order.
    pub fn descendants(&self, root: usize) -> impl Iterator<Item = usize> {
        self.walk(root, |_| true)
    }

    /// Like [`Self::descendants`], without the children of nodes for which `enters` is false.
    pub(super) fn walk(
        &self,
        root: usize,
        enters: impl Fn(usize) -> bool,
    ) -> impl Iterator<Item = usize> {
        let root = if root < self.nodes.len() { root } else { 0 };
        successors(self.node(root).first.get(), move |node| {
            self.node(*node).first.get().filter(|_| enters(*node)).or_else(|| {
                let around = successors(Some(*node), |node| self.node(*node).parent.get());
                around.take_while(|node| *node != root).find_map(|node| self.node(node).next.get())
            })
        })
    }

    /// Joins the text nodes among these nodes.
    pub(super) fn text_of(&self, nodes: impl Iterator<Item = usize>) -> String {
        let text = |node| match &self.node(node).data {
            Data::Text(text) => &**text,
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
