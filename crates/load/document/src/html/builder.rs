//! The sink through which html5ever's tree builder creates a [`Tree`].

use std::borrow::Cow;
use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use html5ever::interface::{ElemName, ElementFlags, NodeOrText, QuirksMode, TreeSink};
use html5ever::tendril::StrTendril;
use html5ever::{Attribute, LocalName, Namespace, QualName};

use super::tree::{Link, Node, Stored, Tree, index};

pub(super) struct Builder {
    tree: RefCell<Tree>,
    /// The attributes of further `html` and `body` tags, by element.
    late: RefCell<BTreeMap<usize, Vec<Attribute>>>,
}

#[derive(Debug)]
pub(super) struct Name(Namespace, LocalName);

impl ElemName for Name {
    fn ns(&self) -> &Namespace {
        &self.0
    }

    fn local_name(&self) -> &LocalName {
        &self.1
    }
}

/// Makes two children of a parent neighbors; `None` stands for the start or end of the parent.
fn join(nodes: &mut [Node], parent: usize, before: Option<usize>, after: Option<usize>) {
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
    join(nodes, parent, before, after);
}

/// Adds attributes to the table of a tree, and returns where that ends now.
fn add_attributes(tree: &mut Tree, attributes: impl IntoIterator<Item = Attribute>) -> u32 {
    for Attribute { name, value } in attributes {
        let attribute = (tree.add_name(name), tree.add_text(value));
        tree.attributes.push(attribute);
    }
    index(tree.attributes.len())
}

impl Builder {
    pub(super) fn new(bytes: usize) -> Self {
        Self { tree: RefCell::new(Tree::new(bytes)), late: RefCell::default() }
    }

    pub(super) fn tree(&self) -> Ref<'_, Tree> {
        self.tree.borrow()
    }

    fn insert(&self, parent: usize, after: Option<usize>, child: NodeOrText<usize>) {
        let tree = &mut *self.tree.borrow_mut();
        let nodes = &mut tree.nodes;
        if let NodeOrText::AppendNode(node) = child {
            detach(nodes, node);
        }
        let before = after.map_or(nodes[parent].last, |after| nodes[after].previous).get();
        let node = match child {
            NodeOrText::AppendNode(node) => node,
            NodeOrText::AppendText(text)
                if before.is_some_and(|it| tree.extend_text(it, &text)) =>
            {
                return;
            }
            NodeOrText::AppendText(text) => {
                let text = tree.add_text(text);
                tree.add(Stored::Text(text))
            }
        };
        let nodes = &mut tree.nodes;
        nodes[node].parent = Link::to(Some(parent));
        join(nodes, parent, before, Some(node));
        join(nodes, parent, Some(node), after);
    }

    fn parent(&self, node: usize) -> Option<usize> {
        self.tree.borrow().nodes[node].parent.get()
    }
}

impl TreeSink for Builder {
    type Handle = usize;
    type Output = Tree;
    type ElemName<'a> = Name;

    fn finish(self) -> Tree {
        let mut tree = self.tree.into_inner();
        for (node, late) in self.late.into_inner() {
            let Stored::Element(name, [start, end]) = tree.nodes[node].stored else { continue };
            let mut known: BTreeSet<QualName> =
                tree.attributes(node).map(|it| it.name.clone()).collect();
            let moved = index(tree.attributes.len());
            tree.attributes.extend_from_within(start as usize..end as usize);
            let end = add_attributes(
                &mut tree,
                late.into_iter().filter(|it| known.insert(it.name.clone())),
            );
            tree.nodes[node].stored = Stored::Element(name, [moved, end]);
        }
        tree
    }

    fn parse_error(&self, _: Cow<'static, str>) {}

    fn get_document(&self) -> usize {
        0
    }

    fn elem_name(&self, target: &usize) -> Name {
        match self.tree.borrow().qualified_name(*target) {
            Some(name) => Name(name.ns.clone(), name.local.clone()),
            None => Name(Namespace::default(), LocalName::default()),
        }
    }

    fn create_element(&self, name: QualName, attributes: Vec<Attribute>, _: ElementFlags) -> usize {
        let tree = &mut *self.tree.borrow_mut();
        let attributes = [index(tree.attributes.len()), add_attributes(tree, attributes)];
        let name = tree.add_name(name);
        tree.add(Stored::Element(name, attributes))
    }

    fn create_comment(&self, text: StrTendril) -> usize {
        let text = self.tree.borrow_mut().add_text(text);
        self.tree.borrow_mut().add(Stored::Comment(text))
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
        let doctype = self.tree.borrow_mut().add(Stored::Doctype(name));
        self.append(&0, NodeOrText::AppendNode(doctype));
    }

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
        self.late.borrow_mut().entry(*target).or_default().extend(attributes);
    }

    fn associate_with_form(&self, control: &usize, form: &usize, _: (&usize, Option<&usize>)) {
        self.tree.borrow_mut().form_owners.push((*control, *form));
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
