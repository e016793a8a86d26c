//! A document as XPaths see it: a table of nodes in document order, from HTML or from XML.

use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::iter::successors;
use std::rc::Rc;

use hyperscale_document::html::{Attribute, Data, Tree};
use xpath_eval::{Axis, ExpandedName, Node as _, NodeKind};

use super::{DEPTH_MAX, NODES_MAX, Refusal, too_large};

/// Bytes of markup per node in a dense document.
const NODE_BYTES: usize = 12;

#[derive(Debug)]
struct Entry {
    kind: NodeKind,
    namespace: Option<Rc<str>>,
    /// Where its name starts in [`Nodes::texts`], where its text starts, and where that ends.
    offsets: [usize; 3],
    parent: usize,
    /// The sibling before it; 0 if there is none.
    previous: usize,
    /// The index after its last descendant. An element's namespaces and attributes come first.
    end: usize,
}

#[derive(Debug)]
pub(super) struct Nodes {
    entries: Vec<Entry>,
    texts: String,
    /// The elements that are open while it is built, each with its last child so far, or 0.
    open: Vec<(usize, usize)>,
    /// Each prefix of the document, with the first namespace that it stands for.
    pub(super) prefixes: Vec<(String, Rc<str>)>,
    /// The names of the elements that XML writes without a prefix.
    pub(super) plain_names: BTreeSet<String>,
    /// How many more nodes a search may visit. After that, nodes seem to have no children.
    pub(super) visits: Cell<usize>,
}

impl Nodes {
    pub(super) fn new() -> Self {
        let root = Entry {
            kind: NodeKind::Root,
            namespace: None,
            offsets: [0; 3],
            parent: 0,
            previous: 0,
            end: 1,
        };
        Self {
            entries: vec![root],
            texts: String::new(),
            open: vec![(0, 0)],
            prefixes: Vec::new(),
            plain_names: BTreeSet::new(),
            visits: Cell::new(0),
        }
    }

    /// Without nodes yet, and with room for those of a document of this size.
    pub(super) fn for_bytes(bytes: usize) -> Self {
        let mut nodes = Self::new();
        nodes.entries.reserve(NODES_MAX.min(bytes / NODE_BYTES));
        nodes.texts.reserve(bytes);
        nodes
    }

    pub(super) fn of_html(page: &Tree, bytes: usize) -> Result<Self, Refusal> {
        let mut nodes = Self::for_bytes(bytes);
        let (mut levels, mut sorted) = (vec![page.children(0)], Vec::<Attribute<'_>>::new());
        while let Some(level) = levels.last_mut() {
            let Some(node) = level.next() else {
                levels.pop();
                nodes.close();
                continue;
            };
            match page.data(node) {
                Data::Element(name) => {
                    nodes.add(NodeKind::Element, (None, &name.local), "")?;
                    // XPath leaves their order open; `@*` has it by name.
                    sorted.extend(page.attributes(node));
                    sorted.sort_unstable_by_key(|attribute| attribute.name);
                    for attribute in sorted.drain(..) {
                        let name = (None, &*attribute.name.local);
                        nodes.add(NodeKind::Attribute, name, attribute.value)?;
                    }
                    if page.is_template(node) {
                        nodes.close();
                    } else {
                        levels.push(page.children(node));
                    }
                }
                Data::Text(text) => nodes.add(NodeKind::Text, (None, ""), text)?,
                Data::Comment(text) => nodes.add(NodeKind::Comment, (None, ""), text)?,
                Data::Document | Data::Doctype(_) => {}
            }
        }
        Ok(nodes)
    }

    /// Adds a node to the open element. An element stays open itself.
    #[inline(always)]
    pub(super) fn add(
        &mut self,
        kind: NodeKind,
        (namespace, name): (Option<Rc<str>>, &str),
        text: &str,
    ) -> Result<(), Refusal> {
        let (at, depth) = (self.entries.len(), self.open.len());
        let open = self.open.last_mut().filter(|_| at < NODES_MAX && depth <= DEPTH_MAX);
        let (parent, last_child) = open.ok_or_else(too_large)?;
        let start = self.texts.len();
        for part in [name, text] {
            if !part.is_empty() {
                self.texts.push_str(part);
            }
        }
        let last = &mut self.entries[at - 1];
        if (kind, last.kind, last.parent) == (NodeKind::Text, NodeKind::Text, *parent) {
            last.offsets[2] = self.texts.len();
            return Ok(());
        }
        let previous = if is_child(kind) { std::mem::replace(last_child, at) } else { 0 };
        let offsets = [start, start + name.len(), self.texts.len()];
        self.entries.push(Entry {
            kind,
            namespace,
            offsets,
            parent: *parent,
            previous,
            end: at + 1,
        });
        if kind == NodeKind::Element {
            self.open.push((at, 0));
        }
        Ok(())
    }

    /// Closes the innermost open element, or the document if none is open.
    pub(super) fn close(&mut self) {
        if let Some((at, _)) = self.open.pop() {
            self.entries[at].end = self.entries.len();
        }
    }

    pub(super) const fn root(&self) -> NodeRef<'_> {
        NodeRef { nodes: self, at: 0 }
    }

    /// The namespace that a prefix stands for.
    pub(super) fn namespace(&self, prefix: &str) -> Option<&str> {
        self.prefixes.iter().find(|(known, _)| known == prefix).map(|(_, namespace)| &**namespace)
    }

    fn visit(&self, count: usize) -> bool {
        self.visits.set(self.visits.get().saturating_sub(count));
        self.visits.get() > 0
    }
}

const fn is_child(kind: NodeKind) -> bool {
    !matches!(kind, NodeKind::Namespace | NodeKind::Attribute)
}

#[derive(Debug, Clone, Copy)]
pub(super) struct NodeRef<'a> {
    nodes: &'a Nodes,
    at: usize,
}

impl PartialEq for NodeRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.at == other.at
    }
}

impl Eq for NodeRef<'_> {}

impl<'a> NodeRef<'a> {
    fn entry(self) -> &'a Entry {
        &self.nodes.entries[self.at]
    }

    /// Its index in document order.
    pub(super) const fn index(self) -> usize {
        self.at
    }

    /// Whether a node is one of its descendants. An attribute is none.
    pub(super) fn contains(self, other: Self) -> bool {
        (self.at + 1..self.entry().end).contains(&other.at) && is_child(other.kind())
    }

    pub(super) fn namespace(self) -> Option<&'a str> {
        self.entry().namespace.as_deref()
    }

    /// Its local name.
    pub(super) fn name(self) -> &'a str {
        let [start, end, _] = self.entry().offsets;
        &self.nodes.texts[start..end]
    }

    /// Its own text, without that of descendants.
    pub(super) fn text(self) -> &'a str {
        let [_, start, end] = self.entry().offsets;
        &self.nodes.texts[start..end]
    }

    /// Passes the nodes of an axis to `visit`, nearest first, as long as that returns true.
    #[inline]
    pub(super) fn along(self, axis: Axis, mut visit: impl FnMut(Self) -> bool) {
        let (nodes, &Entry { kind, end, parent, .. }) = (self.nodes, self.entry());
        let at = move |at: usize| nodes.visit(1).then_some(Self { nodes, at });
        let is_inner = |node: &Self| is_child(node.kind());
        let within = |range: std::ops::Range<usize>| range.map_while(at).filter(is_inner);
        let siblings_end = if is_child(kind) { nodes.entries[parent].end } else { 0 };
        let next =
            |node: &Self| Some(node.entry().end).filter(|end| *end < siblings_end).and_then(at);
        let previous = |node: &Self| Some(node.entry().previous).filter(|it| *it > 0).and_then(at);
        let up = |node: &Self| node.parent();
        let _is_whole = match axis {
            Axis::SelfAxis => visit(self),
            Axis::Parent => self.parent().is_none_or(visit),
            Axis::Ancestor => successors(self.parent(), up).all(visit),
            Axis::AncestorOrSelf => successors(Some(self), up).all(visit),
            Axis::Attribute => self.attributes().all(visit),
            Axis::Namespace => self.namespaces().all(visit),
            Axis::Child => self.children().all(visit),
            Axis::Descendant => within(self.at + 1..end).all(visit),
            Axis::DescendantOrSelf => visit(self) && within(self.at + 1..end).all(visit),
            Axis::FollowingSibling => successors(next(&self), next).all(visit),
            Axis::PrecedingSibling => successors(previous(&self), previous).all(visit),
            Axis::Following => within(end..nodes.entries.len()).all(visit),
            Axis::Preceding => {
                let before = (1..self.at).rev().map_while(at).filter(is_inner);
                before.filter(|node| node.entry().end <= self.at).all(visit)
            }
        };
    }

    /// Its namespaces, its attributes, and then its children.
    fn below(self) -> impl Iterator<Item = Self> + 'a {
        let (nodes, end) = (self.nodes, self.entry().end);
        let within = move |at: usize| (at < end && nodes.visit(1)).then_some(Self { nodes, at });
        successors(within(self.at + 1), move |node| within(node.entry().end))
    }
}

impl<'a> xpath_eval::Node<'a> for NodeRef<'a> {
    fn kind(self) -> NodeKind {
        self.entry().kind
    }

    fn parent(self) -> Option<Self> {
        (self.at > 0 && self.nodes.visit(1)).then(|| Self { at: self.entry().parent, ..self })
    }

    fn children(self) -> impl Iterator<Item = Self> + 'a {
        self.below().skip_while(|node| !is_child(node.kind()))
    }

    fn attributes(self) -> impl Iterator<Item = Self> + 'a {
        let rest = self.below().skip_while(|node| node.kind() == NodeKind::Namespace);
        rest.take_while(|node| node.kind() == NodeKind::Attribute)
    }

    /// Only those whose prefixes it uses, which `name()` needs.
    fn namespaces(self) -> impl Iterator<Item = Self> + 'a {
        self.below().take_while(|node| node.kind() == NodeKind::Namespace)
    }

    fn expanded_name(self) -> Option<ExpandedName> {
        let (namespace_uri, name) = (self.namespace().map(str::to_owned), self.name());
        (!name.is_empty()).then(|| ExpandedName { namespace_uri, local_name: name.to_owned() })
    }

    /// A test cannot declare namespaces, so a name without a prefix matches the elements that are
    /// written without one, or else those of any namespace.
    fn has_expanded_name(self, namespace: Option<&str>, name: &str) -> bool {
        let entry = self.entry();
        let is_prefixed = || {
            let first = self.namespaces().next();
            entry.namespace.is_some()
                && first.is_some_and(|own| Some(own.text()) == entry.namespace.as_deref())
        };
        let is_meant = || {
            namespace.is_none()
                && entry.kind == NodeKind::Element
                && !(is_prefixed() && self.nodes.plain_names.contains(name))
        };
        let [start, end, _] = entry.offsets;
        self.nodes.texts.as_bytes().get(start..end) == Some(name.as_bytes())
            && (namespace == entry.namespace.as_deref() || is_meant())
    }

    fn string_value(self) -> String {
        let entry = self.entry();
        let within = &self.nodes.entries[self.at + 1..entry.end];
        if !self.nodes.visit(1 + within.len()) {
            return String::new();
        }
        let texts = within.iter().filter(|entry| entry.kind == NodeKind::Text);
        let text = |entry: &Entry| &self.nodes.texts[entry.offsets[1]..entry.offsets[2]];
        let text: String = [entry].into_iter().chain(texts).map(text).collect();
        self.nodes.visit(text.len() / 16);
        text
    }

    fn document_order(self, other: Self) -> Ordering {
        self.at.cmp(&other.at)
    }

    fn is_id_attribute(self) -> bool {
        self.name() == "id"
    }
}
