//! The sink through which html5ever's tree builder creates a [`Tree`].

use std::borrow::Cow;
use std::cell::{Ref, RefCell};

use html5ever::interface::{ElemName, ElementFlags, NodeOrText, QuirksMode, TreeSink};
use html5ever::tendril::StrTendril;
use html5ever::{Attribute, LocalName, Namespace, QualName};

use super::tree::{Data, Link, Node, Tree};

pub(super) struct Builder(RefCell<Tree>);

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

impl Builder {
    pub(super) fn new(bytes: usize) -> Self {
        Self(RefCell::new(Tree::new(bytes)))
    }

    pub(super) fn tree(&self) -> Ref<'_, Tree> {
        self.0.borrow()
    }

    fn insert(&self, parent: usize, after: Option<usize>, child: NodeOrText<usize>) {
        let tree = &mut *self.0.borrow_mut();
        let nodes = &mut tree.nodes;
        if let NodeOrText::AppendNode(node) = child {
            detach(nodes, node);
        }
        let before = after.map_or(nodes[parent].last, |after| nodes[after].previous).get();
        let node = match child {
            NodeOrText::AppendNode(node) => node,
            NodeOrText::AppendText(text) => match before.map(|before| &mut nodes[before].data) {
                // Adjacent text is one node.
                Some(Data::Text(known)) => return known.push_tendril(&text),
                _ => tree.add(Data::Text(text)),
            },
        };
        let nodes = &mut tree.nodes;
        nodes[node].parent = Link::to(Some(parent));
        join(nodes, parent, before, Some(node));
        join(nodes, parent, Some(node), after);
    }

    fn parent(&self, node: usize) -> Option<usize> {
        self.0.borrow().nodes[node].parent.get()
    }
}

impl TreeSink for Builder {
    type Handle = usize;
    type Output = Tree;
    type ElemName<'a> = Name;

    fn finish(self) -> Tree {
        self.0.into_inner()
    }

    fn parse_error(&self, _: Cow<'static, str>) {}

    fn get_document(&self) -> usize {
        0
    }

    fn elem_name(&self, target: &usize) -> Name {
        match &self.0.borrow().nodes[*target].data {
            Data::Element(name, _) => Name(name.ns.clone(), name.local.clone()),
            _ => Name(Namespace::default(), LocalName::default()),
        }
    }

    fn create_element(&self, name: QualName, attributes: Vec<Attribute>, _: ElementFlags) -> usize {
        self.0.borrow_mut().add(Data::Element(name, attributes))
    }

    fn create_comment(&self, text: StrTendril) -> usize {
        self.0.borrow_mut().add(Data::Comment(text))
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
        let doctype = self.0.borrow_mut().add(Data::Doctype(name));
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
        let Data::Element(_, known) = &mut self.0.borrow_mut().nodes[*target].data else { return };
        for attribute in attributes {
            if known.iter().all(|other| other.name != attribute.name) {
                known.push(attribute);
            }
        }
    }

    fn associate_with_form(&self, control: &usize, form: &usize, _: (&usize, Option<&usize>)) {
        self.0.borrow_mut().form_owners.push((*control, *form));
    }

    fn remove_from_parent(&self, target: &usize) {
        detach(&mut self.0.borrow_mut().nodes, *target);
    }

    fn reparent_children(&self, node: &usize, new_parent: &usize) {
        let first = || self.0.borrow().nodes[*node].first.get();
        while let Some(child) = first() {
            self.append(new_parent, NodeOrText::AppendNode(child));
        }
    }
}
