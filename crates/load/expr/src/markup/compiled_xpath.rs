//! The compiled form of an XPath, which `paths` builds and `search` evaluates.

use xpath_eval::{Axis, Expr, NodeTest};

/// An expression in which each location path is replaced with a variable.
pub(super) struct Compiled {
    /// The name of each variable in this expression is an index into `paths`.
    pub(super) expr: Expr,
    pub(super) paths: Vec<Path>,
    /// Whether the expression calls `position()` or `last()`.
    pub(super) reads_position: bool,
}

/// How the result of an expression is used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Value,
    /// The result is converted to a boolean, so a search can stop at its first node.
    Boolean,
}

pub(super) struct Path {
    pub(super) start: Start,
    pub(super) steps: Vec<Step>,
    pub(super) usage: Usage,
}

/// The nodes from which a path takes its first step.
pub(super) enum Start {
    Root,
    Context,
    /// The nodes of an expression, as in `(//a)[1]`.
    Filter(Compiled, Vec<Predicate>),
}

pub(super) struct Step {
    pub(super) axis: Axis,
    pub(super) test: NodeTest,
    /// The predicates before the first one that depends on a position.
    pub(super) filters: Vec<Predicate>,
    /// The first predicate that depends on a position, and all later ones.
    pub(super) positional: Vec<Predicate>,
    /// No later position can pass the first of `positional`. It is `usize::MAX` if unknown.
    pub(super) position_max: usize,
}

pub(super) enum Predicate {
    /// `[@name = 'text']`, the most common form, which is evaluated without the library.
    Attribute(NodeTest, String),
    Other {
        condition: Compiled,
        is_positional: bool,
    },
}

impl Predicate {
    pub(super) const fn is_positional(&self) -> bool {
        matches!(self, Self::Other { is_positional: true, .. })
    }
}
