//! Lenient access to the YAML tree. Validation reports a node of the wrong kind, so these functions
//! treat it as empty.

use crate::diagnostics::Span;
use crate::yaml::{Kind, Node};

/// The entries of a mapping, each as a key and a value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fields<'n>(pub(super) &'n [(Node, Node)]);

impl<'n> Fields<'n> {
    pub(super) const EMPTY: Self = Self(&[]);

    /// Empty if the node is not a mapping.
    pub(super) fn of(node: &'n Node) -> Self {
        match &node.kind {
            Kind::Map(entries) => Self(entries),
            Kind::Scalar(_) | Kind::List(_) => Self::EMPTY,
        }
    }

    /// Returns the key and the value. Errors about a whole entry point at its key.
    pub(super) fn entry(self, name: &str) -> Option<(&'n Node, &'n Node)> {
        let found = self.0.iter().find(|(key, _)| key.as_text() == Some(name));
        found.map(|(key, value)| (key, value))
    }

    pub(super) fn get(self, name: &str) -> Option<&'n Node> {
        self.entry(name).map(|(_, value)| value)
    }

    pub(super) fn has(self, name: &str) -> bool {
        self.entry(name).is_some()
    }

    pub(super) const fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The entries of the nested mapping under `name`.
    pub(super) fn below(self, name: &str) -> Self {
        self.get(name).map_or(Self::EMPTY, Self::of)
    }

    /// Returns the name, the key and the value of each entry, in the order of the file.
    pub(super) fn iter(self) -> impl Iterator<Item = (&'n str, &'n Node, &'n Node)> {
        self.0.iter().map(|(key, value)| (key.as_text().unwrap_or_default(), key, value))
    }

    pub(super) fn names(self) -> impl Iterator<Item = &'n str> {
        self.iter().map(|(name, ..)| name)
    }
}

/// Empty if the node is not a list.
pub(super) fn items(node: &Node) -> &[Node] {
    match &node.kind {
        Kind::List(items) => items,
        Kind::Scalar(_) | Kind::Map(_) => &[],
    }
}

/// The items of a list, or a single value as a list of one.
pub(super) fn items_or_one(node: &Node) -> &[Node] {
    match &node.kind {
        Kind::List(items) => items,
        Kind::Scalar(_) | Kind::Map(_) => std::slice::from_ref(node),
    }
}

/// The span of a node's first byte, so that errors do not underline a whole collection.
pub(super) fn first_byte(node: &Node) -> Span {
    node.span.first_byte()
}

/// Returns the text of a scalar that has no `${…}` placeholder.
pub(super) fn literal_text(node: &Node) -> Option<&str> {
    node.as_text().filter(|text| !text.contains("${"))
}
