//! The sink through which html5ever's tree builder creates a [`Tree`].

use std::borrow::Cow;
use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use html5ever::interface::{ElemName, ElementFlags, NodeOrText, QuirksMode, TreeSink};
use html5ever::tendril::StrTendril;
use html5ever::{Attribute, LocalName, Namespace, QualName};

use super::tree::{
    AttributeRange, DOCUMENT, FormOwner, Link, Node, StoredAttribute, StoredData, Tree,
    compact_index,
};

/// A tree under construction. html5ever calls its sink through `&self`, hence the cells.
pub(super) struct Builder {
    tree: RefCell<Tree>,
    /// The attributes of repeated `html` and `body` tags, by node. Adding attributes copies the
    /// existing ones, so it is done only once, at the end.
    late_attributes: RefCell<BTreeMap<usize, Vec<Attribute>>>,
}

#[derive(Debug)]
pub(super) struct ElementName {
    namespace: Namespace,
    local: LocalName,
}

impl ElemName for ElementName {
    fn ns(&self) -> &Namespace {
        &self.namespace
    }

    fn local_name(&self) -> &LocalName {
        &self.local
    }
}

/// Makes two children of a parent neighbors; `None` stands for the start or end of the parent.
fn link_siblings(nodes: &mut [Node], parent: usize, before: Option<usize>, after: Option<usize>) {
    match before {
        Some(before) => nodes[before].next = Link::to(after),
        None => nodes[parent].first = Link::to(after),
    }
    match after {
        Some(after) => nodes[after].previous = Link::to(before),
        None => nodes[parent].last = Link::to(before),
    }
}

fn detach(nodes: &mut [Node], node: usize) {
    let Some(parent) = std::mem::take(&mut nodes[node].parent).get() else { return };
    let before = std::mem::take(&mut nodes[node].previous).get();
    let after = std::mem::take(&mut nodes[node].next).get();
    link_siblings(nodes, parent, before, after);
}

/// Appends attributes to the tree's table, and returns their range.
fn add_attributes(
    tree: &mut Tree,
    attributes: impl IntoIterator<Item = Attribute>,
) -> AttributeRange {
    let start = compact_index(tree.attributes.len());
    for Attribute { name, value } in attributes {
        let attribute = StoredAttribute { name: tree.add_name(name), value: tree.add_text(value) };
        tree.attributes.push(attribute);
    }
    AttributeRange { start, end: compact_index(tree.attributes.len()) }
}

/// Gives an element those of `attributes` that it does not have yet.
fn add_missing_attributes(tree: &mut Tree, node: usize, attributes: Vec<Attribute>) {
    let StoredData::Element(name, existing) = tree.nodes[node].stored else { return };
    let mut known: BTreeSet<QualName> =
        tree.attributes(node).map(|attribute| attribute.name.clone()).collect();
    let missing = attributes.into_iter().filter(|attribute| known.insert(attribute.name.clone()));

    // An element's attributes must be adjacent, so the existing ones are copied to the end first.
    let start = compact_index(tree.attributes.len());
    tree.attributes.extend_from_within(existing.indexes());
    let end = add_attributes(tree, missing).end;
    tree.nodes[node].stored = StoredData::Element(name, AttributeRange { start, end });
}

impl Builder {
    pub(super) fn new(bytes: usize) -> Self {
        Self { tree: RefCell::new(Tree::new(bytes)), late_attributes: RefCell::default() }
    }

    pub(super) fn tree(&self) -> Ref<'_, Tree> {
        self.tree.borrow()
    }

    /// Inserts or moves a child in front of the sibling `next`, or to the end if that is `None`.
    /// Text that follows a text node is merged into that node. Nodes are indexes into `tree.nodes`,
    /// and a `Link` is a compact optional index.
    fn insert(&self, parent: usize, next: Option<usize>, child: NodeOrText<usize>) {
        let tree = &mut *self.tree.borrow_mut();
        let nodes = &mut tree.nodes;
        if let NodeOrText::AppendNode(node) = child {
            detach(nodes, node);
        }

        let previous = next.map_or(nodes[parent].last, |next| nodes[next].previous).get();
        let node = match child {
            NodeOrText::AppendNode(node) => node,
            NodeOrText::AppendText(text) => {
                // `extend_text` returns false, and changes nothing, if the node is not text.
                if let Some(previous) = previous
                    && tree.extend_text(previous, &text)
                {
                    return;
                }
                let text = tree.add_text(text);
                tree.add(StoredData::Text(text))
            }
        };

        let nodes = &mut tree.nodes;
        nodes[node].parent = Link::to(Some(parent));
        link_siblings(nodes, parent, previous, Some(node));
        link_siblings(nodes, parent, Some(node), next);
    }

    fn parent(&self, node: usize) -> Option<usize> {
        self.tree.borrow().nodes[node].parent.get()
    }
}

impl TreeSink for Builder {
    type Handle = usize;
    type Output = Tree;
    type ElemName<'a> = ElementName;

    fn finish(self) -> Tree {
        let mut tree = self.tree.into_inner();
        for (node, attributes) in self.late_attributes.into_inner() {
            add_missing_attributes(&mut tree, node, attributes);
        }
        tree
    }

    fn parse_error(&self, _: Cow<'static, str>) {}

    fn get_document(&self) -> usize {
        DOCUMENT
    }

    fn elem_name(&self, target: &usize) -> ElementName {
        match self.tree.borrow().qualified_name(*target) {
            Some(name) => ElementName { namespace: name.ns.clone(), local: name.local.clone() },
            None => ElementName { namespace: Namespace::default(), local: LocalName::default() },
        }
    }

    fn create_element(&self, name: QualName, attributes: Vec<Attribute>, _: ElementFlags) -> usize {
        let tree = &mut *self.tree.borrow_mut();
        let attributes = add_attributes(tree, attributes);
        let name = tree.add_name(name);
        tree.add(StoredData::Element(name, attributes))
    }

    fn create_comment(&self, text: StrTendril) -> usize {
        let text = self.tree.borrow_mut().add_text(text);
        self.tree.borrow_mut().add(StoredData::Comment(text))
    }

    fn create_pi(&self, _: StrTendril, text: StrTendril) -> usize {
        self.create_comment(text)
    }

    fn append(&self, parent: &usize, child: NodeOrText<usize>) {
        self.insert(*parent, None, child);
    }

    fn append_based_on_parent_node(
        &self,
        element: &usize,
        before: &usize,
        child: NodeOrText<usize>,
    ) {
        match self.parent(*element) {
            Some(parent) => self.insert(parent, Some(*element), child),
            None => self.append(before, child),
        }
    }

    fn append_doctype_to_document(&self, name: StrTendril, _: StrTendril, _: StrTendril) {
        let name = self.tree.borrow_mut().add_text(name);
        let doctype = self.tree.borrow_mut().add(StoredData::Doctype(name));
        self.append(&DOCUMENT, NodeOrText::AppendNode(doctype));
    }

    /// The content of a template is stored as its children, not as a separate fragment.
    fn get_template_contents(&self, target: &usize) -> usize {
        *target
    }

    fn same_node(&self, one: &usize, other: &usize) -> bool {
        one == other
    }

    fn set_quirks_mode(&self, _: QuirksMode) {}

    fn append_before_sibling(&self, sibling: &usize, node: NodeOrText<usize>) {
        if let Some(parent) = self.parent(*sibling) {
            self.insert(parent, Some(*sibling), node);
        }
    }

    fn add_attrs_if_missing(&self, target: &usize, attributes: Vec<Attribute>) {
        self.late_attributes.borrow_mut().entry(*target).or_default().extend(attributes);
    }

    fn associate_with_form(&self, control: &usize, form: &usize, _: (&usize, Option<&usize>)) {
        self.tree.borrow_mut().form_owners.push(FormOwner { control: *control, form: *form });
    }

    fn remove_from_parent(&self, target: &usize) {
        detach(&mut self.tree.borrow_mut().nodes, *target);
    }

    fn reparent_children(&self, node: &usize, new_parent: &usize) {
        let first = || self.tree.borrow().nodes[*node].first.get();
        while let Some(child) = first() {
            self.append(new_parent, NodeOrText::AppendNode(child));
        }
    }
}
