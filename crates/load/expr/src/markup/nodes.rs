//! A document as XPaths see it: a table of nodes in document order, from HTML or from XML.
//!
//! The root has the index 0. Each element is followed by its namespace nodes, its attributes, and
//! its descendants, so a subtree is a range of indexes, and its end is the next sibling.

use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::iter::successors;
use std::ops::Range;
use std::rc::Rc;

use hyperscale_document::html::{Attribute, DEPTH_MAX, Data, NODES_MAX, Tree};
use xpath_eval::{Axis, ExpandedName, Node as _, NodeKind};

use super::error::MarkupError;

/// Bytes of markup per node in a dense document.
const NODE_BYTES: usize = 12;
/// Copying this much text counts as one visit of a node.
const TEXT_BYTES_PER_VISIT: usize = 16;
/// Marks an absent child or sibling. It is the index of the root, which is neither.
const NO_NODE: usize = 0;

/// The name of a node, with its prefix resolved.
pub(super) struct NodeName<'a> {
    pub(super) namespace: Option<Rc<str>>,
    pub(super) local: &'a str,
}

impl<'a> NodeName<'a> {
    /// Text and comments have no name.
    pub(super) const NONE: Self = Self::local("");

    pub(super) const fn local(local: &'a str) -> Self {
        Self { namespace: None, local }
    }
}

/// An element whose children are still being added.
#[derive(Debug)]
struct OpenElement {
    index: usize,
    last_child: usize,
}

#[derive(Debug)]
struct Entry {
    kind: NodeKind,
    namespace: Option<Rc<str>>,
    /// The offset of the name in [`Nodes::texts`]. The name ends where the text starts.
    name_start: usize,
    text_start: usize,
    text_end: usize,
    parent: usize,
    /// The previous sibling, or [`NO_NODE`].
    previous: usize,
    /// The index after its last descendant. An element's namespaces and attributes come first.
    end: usize,
}

#[derive(Debug)]
pub(super) struct Nodes {
    entries: Vec<Entry>,
    /// The names and texts of all nodes, concatenated.
    texts: String,
    /// The root and the open elements while the table is built, innermost last.
    open: Vec<OpenElement>,
    /// Each prefix of the document, with the first namespace that it stands for.
    pub(super) prefixes: Vec<(String, Rc<str>)>,
    /// The names of the elements that XML writes without a prefix.
    pub(super) unprefixed_names: BTreeSet<String>,
    /// How many more nodes a search may visit. After that, nodes seem to have no children.
    pub(super) visits_left: Cell<usize>,
}

impl Nodes {
    pub(super) fn new() -> Self {
        let root = Entry {
            kind: NodeKind::Root,
            namespace: None,
            name_start: 0,
            text_start: 0,
            text_end: 0,
            parent: 0,
            previous: NO_NODE,
            end: 1,
        };
        Self {
            entries: vec![root],
            texts: String::new(),
            open: vec![OpenElement { index: 0, last_child: NO_NODE }],
            prefixes: Vec::new(),
            unprefixed_names: BTreeSet::new(),
            visits_left: Cell::new(0),
        }
    }

    /// Creates an empty table with the capacity for a document of this size.
    pub(super) fn for_bytes(bytes: usize) -> Self {
        let mut nodes = Self::new();
        nodes.entries.reserve(NODES_MAX.min(bytes / NODE_BYTES));
        nodes.texts.reserve(bytes);
        nodes
    }

    /// Copies a page, whose source text has `bytes` bytes, in depth-first order.
    pub(super) fn of_html(page: &Tree, bytes: usize) -> Result<Self, MarkupError> {
        let mut nodes = Self::for_bytes(bytes);
        // The remaining children of each open element, starting with the document node. That node
        // has the ID 0 in `page`.
        let mut levels = vec![page.children(0)];
        let mut attributes = Vec::new();

        while let Some(level) = levels.last_mut() {
            let Some(node) = level.next() else {
                levels.pop();
                nodes.close();
                continue;
            };

            match page.data(node) {
                Data::Element(name) => {
                    // An element has no text of its own: its text is in child nodes.
                    nodes.add(NodeKind::Element, NodeName::local(&name.local), "")?;
                    attributes.extend(page.attributes(node));
                    nodes.add_html_attributes(&mut attributes)?;

                    // As in a browser, the content of a `template` is not part of the document.
                    if page.is_template(node) {
                        nodes.close();
                    } else {
                        levels.push(page.children(node));
                    }
                }
                Data::Text(text) => nodes.add(NodeKind::Text, NodeName::NONE, text)?,
                Data::Comment(text) => nodes.add(NodeKind::Comment, NodeName::NONE, text)?,
                Data::Document | Data::Doctype(_) => {}
            }
        }
        Ok(nodes)
    }

    /// Adds the attributes, and empties the buffer for the next element. XPath does not define
    /// their order; here, `@*` returns them by name.
    fn add_html_attributes(
        &mut self,
        attributes: &mut Vec<Attribute<'_>>,
    ) -> Result<(), MarkupError> {
        attributes.sort_unstable_by_key(|attribute| attribute.name);
        for attribute in attributes.drain(..) {
            self.add(NodeKind::Attribute, NodeName::local(&attribute.name.local), attribute.value)?;
        }
        Ok(())
    }

    /// Adds a node to the innermost open element. A new element is open until [`Self::close`].
    #[inline(always)]
    pub(super) fn add(
        &mut self,
        kind: NodeKind,
        name: NodeName<'_>,
        text: &str,
    ) -> Result<(), MarkupError> {
        let index = self.entries.len();
        let depth = self.open.len();
        let parent = match self.open.last_mut() {
            Some(parent) if index < NODES_MAX && depth <= DEPTH_MAX => parent,
            _ => return Err(MarkupError::TooManyNodes),
        };

        let name_start = self.texts.len();
        for part in [name.local, text] {
            if !part.is_empty() {
                self.texts.push_str(part);
            }
        }

        // In XPath, adjacent text is one node, even if entities or CDATA sections divide it.
        let last = &mut self.entries[index - 1];
        if kind == NodeKind::Text && last.kind == NodeKind::Text && last.parent == parent.index {
            last.text_end = self.texts.len();
            return Ok(());
        }

        let previous =
            if is_child(kind) { std::mem::replace(&mut parent.last_child, index) } else { NO_NODE };
        self.entries.push(Entry {
            kind,
            namespace: name.namespace,
            name_start,
            text_start: name_start + name.local.len(),
            text_end: self.texts.len(),
            parent: parent.index,
            previous,
            // For an element, `close` extends this over the nodes that are added to it.
            end: index + 1,
        });
        if kind == NodeKind::Element {
            self.open.push(OpenElement { index, last_child: NO_NODE });
        }
        Ok(())
    }

    /// Closes the innermost open element, or the document if none is open.
    pub(super) fn close(&mut self) {
        if let Some(OpenElement { index, .. }) = self.open.pop() {
            self.entries[index].end = self.entries.len();
        }
    }

    pub(super) const fn root(&self) -> NodeRef<'_> {
        NodeRef { nodes: self, index: 0 }
    }

    /// The namespace that a prefix stands for.
    pub(super) fn namespace(&self, prefix: &str) -> Option<&str> {
        self.prefixes.iter().find(|(known, _)| known == prefix).map(|(_, namespace)| &**namespace)
    }

    /// Counts visits against the limit, and returns whether the search may continue.
    fn spend_visits(&self, count: usize) -> bool {
        self.visits_left.set(self.visits_left.get().saturating_sub(count));
        self.visits_left.get() > 0
    }
}

/// In XPath, attributes and namespaces have a parent, but are not its children.
const fn is_child(kind: NodeKind) -> bool {
    !matches!(kind, NodeKind::Namespace | NodeKind::Attribute)
}

#[derive(Debug, Clone, Copy)]
pub(super) struct NodeRef<'a> {
    nodes: &'a Nodes,
    index: usize,
}

impl PartialEq for NodeRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.index == other.index
    }
}

impl Eq for NodeRef<'_> {}

impl<'a> NodeRef<'a> {
    fn entry(self) -> &'a Entry {
        &self.nodes.entries[self.index]
    }

    /// Its index in document order.
    pub(super) const fn index(self) -> usize {
        self.index
    }

    /// Returns whether `other` is a descendant of this node. Attributes are not descendants.
    pub(super) fn contains(self, other: Self) -> bool {
        (self.index + 1..self.entry().end).contains(&other.index) && is_child(other.kind())
    }

    pub(super) fn namespace(self) -> Option<&'a str> {
        self.entry().namespace.as_deref()
    }

    /// Its local name.
    pub(super) fn name(self) -> &'a str {
        let entry = self.entry();
        &self.nodes.texts[entry.name_start..entry.text_start]
    }

    /// Its own text, without that of descendants.
    pub(super) fn text(self) -> &'a str {
        let entry = self.entry();
        &self.nodes.texts[entry.text_start..entry.text_end]
    }

    /// Passes the nodes of an axis to `visit`, nearest first, as long as that returns true.
    #[inline]
    pub(super) fn walk_axis(self, axis: Axis, mut visit: impl FnMut(Self) -> bool) {
        let nodes = self.nodes;
        let &Entry { kind, end, parent, .. } = self.entry();

        // A scan of the table skips attributes and namespaces, and ends when no visits are left.
        // `XPath::find` then discards the incomplete result, and returns an error.
        let node_at = move |index: usize| nodes.spend_visits(1).then_some(Self { nodes, index });
        let is_content = |node: &Self| is_child(node.kind());
        let scan = |range: Range<usize>| range.map_while(node_at).filter(is_content);

        // Attributes and namespaces have no siblings.
        let siblings_end = if is_child(kind) { nodes.entries[parent].end } else { 0 };
        let next = |node: &Self| {
            let index = node.entry().end;
            if index < siblings_end { node_at(index) } else { None }
        };
        let previous = |node: &Self| match node.entry().previous {
            NO_NODE => None,
            index => node_at(index),
        };
        let up = |node: &Self| node.parent();

        // `all` serves only to stop at the first node for which `visit` returns false.
        let _reached_end = match axis {
            Axis::SelfAxis => visit(self),
            Axis::Parent => self.parent().is_none_or(visit),
            Axis::Ancestor => successors(self.parent(), up).all(visit),
            Axis::AncestorOrSelf => successors(Some(self), up).all(visit),
            Axis::Attribute => self.attributes().all(visit),
            Axis::Namespace => self.namespaces().all(visit),
            Axis::Child => self.children().all(visit),
            Axis::Descendant => scan(self.index + 1..end).all(visit),
            Axis::DescendantOrSelf => visit(self) && scan(self.index + 1..end).all(visit),
            Axis::FollowingSibling => successors(next(&self), next).all(visit),
            Axis::PrecedingSibling => successors(previous(&self), previous).all(visit),
            Axis::Following => scan(end..nodes.entries.len()).all(visit),
            Axis::Preceding => {
                // An earlier node that ends after this one is an ancestor, and does not count.
                let before = (1..self.index).rev().map_while(node_at).filter(is_content);
                before.filter(|node| node.entry().end <= self.index).all(visit)
            }
        };
    }

    /// Its namespaces, its attributes, and then its children.
    fn direct_nodes(self) -> impl Iterator<Item = Self> + 'a {
        let nodes = self.nodes;
        let end = self.entry().end;
        let within = move |index: usize| {
            (index < end && nodes.spend_visits(1)).then_some(Self { nodes, index })
        };
        successors(within(self.index + 1), move |node| within(node.entry().end))
    }
}

impl<'a> xpath_eval::Node<'a> for NodeRef<'a> {
    fn kind(self) -> NodeKind {
        self.entry().kind
    }

    fn parent(self) -> Option<Self> {
        (self.index > 0 && self.nodes.spend_visits(1))
            .then(|| Self { index: self.entry().parent, ..self })
    }

    fn children(self) -> impl Iterator<Item = Self> + 'a {
        self.direct_nodes().skip_while(|node| !is_child(node.kind()))
    }

    fn attributes(self) -> impl Iterator<Item = Self> + 'a {
        let rest = self.direct_nodes().skip_while(|node| node.kind() == NodeKind::Namespace);
        rest.take_while(|node| node.kind() == NodeKind::Attribute)
    }

    /// Returns only the namespaces whose prefixes the element uses, which `name()` needs.
    fn namespaces(self) -> impl Iterator<Item = Self> + 'a {
        self.direct_nodes().take_while(|node| node.kind() == NodeKind::Namespace)
    }

    fn expanded_name(self) -> Option<ExpandedName> {
        let namespace_uri = self.namespace().map(str::to_owned);
        let name = self.name();
        (!name.is_empty()).then(|| ExpandedName { namespace_uri, local_name: name.to_owned() })
    }

    /// A test cannot declare namespaces, so a name without a prefix matches the elements that are
    /// written without one, or else those of any namespace.
    fn has_expanded_name(self, namespace: Option<&str>, name: &str) -> bool {
        let entry = self.entry();
        let is_prefixed = || {
            let first = self.namespaces().next();
            entry.namespace.is_some()
                && first.is_some_and(|node| Some(node.text()) == entry.namespace.as_deref())
        };
        let ignores_namespace = || {
            namespace.is_none()
                && entry.kind == NodeKind::Element
                && !(is_prefixed() && self.nodes.unprefixed_names.contains(name))
        };

        self.nodes.texts.as_bytes().get(entry.name_start..entry.text_start) == Some(name.as_bytes())
            && (namespace == entry.namespace.as_deref() || ignores_namespace())
    }

    fn string_value(self) -> String {
        let entry = self.entry();
        let within = &self.nodes.entries[self.index + 1..entry.end];
        if !self.nodes.spend_visits(1 + within.len()) {
            return String::new();
        }

        let texts = within.iter().filter(|entry| entry.kind == NodeKind::Text);
        let text = |entry: &Entry| &self.nodes.texts[entry.text_start..entry.text_end];
        let text: String = [entry].into_iter().chain(texts).map(text).collect();
        self.nodes.spend_visits(text.len() / TEXT_BYTES_PER_VISIT);
        text
    }

    fn document_order(self, other: Self) -> Ordering {
        self.index.cmp(&other.index)
    }

    fn is_id_attribute(self) -> bool {
        self.name() == "id"
    }
}
