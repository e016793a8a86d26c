//! The elements of a page.

use std::iter::successors;

use super::tree::{DOCUMENT, Tree};

/// An element of a tree.
#[derive(Debug, Clone, Copy)]
pub struct Element<'t> {
    pub(super) tree: &'t Tree,
    pub(super) node: usize,
}

impl PartialEq for Element<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.node == other.node
    }
}

impl Tree {
    /// All elements in document order, without those in templates.
    pub fn elements(&self) -> impl Iterator<Item = Element<'_>> {
        self.only_elements(self.walk(DOCUMENT, |node| !self.is_template(node)))
    }

    fn only_elements(
        &self,
        nodes: impl Iterator<Item = usize>,
    ) -> impl Iterator<Item = Element<'_>> {
        nodes.filter(|node| self.is_element(*node)).map(|node| Element { tree: self, node })
    }
}

impl<'t> Element<'t> {
    /// Its local name; in lower case for HTML.
    #[must_use]
    pub fn name(self) -> &'t str {
        self.tree.name(self.node)
    }

    /// The value of an attribute. The case of the name does not matter.
    #[must_use]
    pub fn attribute(self, name: &str) -> Option<&'t str> {
        let mut attributes = self.tree.attributes(self.node);
        attributes
            .find(|attribute| (*attribute.name.local).eq_ignore_ascii_case(name))
            .map(|attribute| attribute.value)
    }

    /// The text of all its descendants.
    #[must_use]
    pub fn text(self) -> String {
        self.tree.text(self.node)
    }

    /// The elements around it, innermost first.
    pub fn ancestors(self) -> impl Iterator<Item = Self> {
        let parent = move |node: &usize| self.tree.node(*node).parent.get();
        self.tree.only_elements(successors(parent(&self.node), parent))
    }

    /// The elements within it, in document order.
    pub fn descendants(self) -> impl Iterator<Item = Self> {
        self.tree.only_elements(self.tree.descendants(self.node))
    }

    /// The form that was open when this control was parsed.
    #[must_use]
    pub fn form_owner(self) -> Option<Self> {
        let owners = &self.tree.form_owners;
        let index = owners.binary_search_by_key(&self.node, |owner| owner.control).ok()?;
        Some(Self { node: owners[index].form, ..self })
    }
}
