//! Evaluates a compiled XPath on a document. This module follows the location paths, and the
//! library evaluates the operators and functions between them.
//!
//! The library's own steps list a whole axis for each node, so that `following-sibling::a[1]` takes
//! quadratic time. Here, a *walk* along an axis ends at the last node that can matter, and avoids
//! the nodes that an earlier walk has passed.
//!
//! The predicates of a step are in two groups. Its `filters` test each node during the walk. Its
//! `positional` predicates, such as `[2]`, are applied to the result of each walk, and need no more
//! than `position_max` nodes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashSet};

use xpath_eval::{Axis, EvalError, EvaluationContext, Node as _, NodeKind, NodeTest, QName, Value};

use super::compiled_xpath::{Compiled, Path, Predicate, Start, Step, Usage};
use super::nodes::{NodeRef, Nodes};

/// Returns the value of an expression at the root of a document.
pub(super) fn evaluate<'a>(
    compiled: &Compiled,
    nodes: &'a Nodes,
) -> Result<Value<NodeRef<'a>>, EvalError> {
    let search = Search { nodes, error: Cell::new(None), sibling_walks: RefCell::default() };
    let value = search.value(compiled, Context::of(nodes.root()));
    search.error.take().map_or(Ok(value), Err)
}

/// The node for which an expression is evaluated, and the values of `position()` and `last()`.
#[derive(Clone, Copy)]
struct Context<'a> {
    node: NodeRef<'a>,
    position: usize,
    size: usize,
}

impl<'a> Context<'a> {
    const fn of(node: NodeRef<'a>) -> Self {
        Self { node, position: 1, size: 1 }
    }
}

struct Search<'a> {
    nodes: &'a Nodes,
    /// The library's callback for variables cannot fail, so an error is stored here, and replaces
    /// the result at the end.
    error: Cell<Option<EvalError>>,
    /// The last search for a nearest sibling, by step and parent.
    sibling_walks: RefCell<BTreeMap<(*const Step, usize), SiblingWalk<'a>>>,
}

/// A finished search for the nearest matching sibling. `found` is `None` if there is none.
#[derive(Clone, Copy)]
struct SiblingWalk<'a> {
    start: NodeRef<'a>,
    found: Option<NodeRef<'a>>,
}

impl SiblingWalk<'_> {
    /// Returns whether a walk from `node` would find the same sibling as this walk did.
    fn has_passed(self, axis: Axis, node: NodeRef<'_>) -> bool {
        let start = self.start.index();
        let found = self.found.map(NodeRef::index);
        let passed = match axis {
            Axis::FollowingSibling => start..found.unwrap_or(usize::MAX),
            _ => found.unwrap_or(0) + 1..start + 1,
        };
        passed.contains(&node.index())
    }
}

impl<'a> Search<'a> {
    fn value(&self, compiled: &Compiled, context: Context<'a>) -> Value<NodeRef<'a>> {
        // The name of each variable is the index of the path that it stands for.
        let resolve_variable = |name: &QName| {
            let path = compiled.paths.get(name.local.parse::<usize>().ok()?)?;
            Some(Value::NodeSet(self.follow_path(path, context)))
        };

        let mut library_context = EvaluationContext::new(context.node);
        library_context.position = context.position;
        library_context.size = context.size;
        library_context.variables = Some(&resolve_variable);

        xpath_eval::evaluate(&compiled.expr, &library_context).unwrap_or_else(|error| {
            self.error.set(Some(error));
            Value::NodeSet(Vec::new())
        })
    }

    /// The nodes of a path, in document order.
    fn follow_path(&self, path: &Path, context: Context<'a>) -> Vec<NodeRef<'a>> {
        let mut nodes = match &path.start {
            Start::Root => vec![self.nodes.root()],
            Start::Context => vec![context.node],
            Start::Filter(compiled, predicates) => {
                let Value::NodeSet(mut nodes) = self.value(compiled, context) else {
                    self.error.set(Some(EvalError::ExpectedNodeSet { context: "a path" }));
                    return Vec::new();
                };
                sort_and_deduplicate(&mut nodes);
                self.apply_predicates(predicates, &mut nodes);
                nodes
            }
        };

        for (step, steps_left) in path.steps.iter().zip((0..path.steps.len()).rev()) {
            // Only the last step may stop early: any node of an earlier one could lead to a match.
            let usage = if steps_left == 0 { path.usage } else { Usage::Value };
            nodes = self.take_step(step, &nodes, usage);
        }
        nodes
    }

    /// Returns the nodes that a step reaches from any of `starts`. Both are in document order. For
    /// [`Usage::Boolean`], any one node of the result is enough.
    fn take_step(&self, step: &Step, mut starts: &[NodeRef<'a>], usage: Usage) -> Vec<NodeRef<'a>> {
        let ignores_positions = step.positional.is_empty();
        if ignores_positions && step.axis == Axis::Preceding {
            // A node that precedes any of the starts also precedes the last one.
            starts = &starts[starts.len().saturating_sub(1)..];
        }

        let matches_max =
            if ignores_positions && usage == Usage::Boolean { 1 } else { step.position_max };
        if let &[start] = starts
            && matches_max == 1
            && matches!(step.axis, Axis::FollowingSibling | Axis::PrecedingSibling)
        {
            let mut found = Vec::from_iter(self.nearest_sibling(step, start));
            self.apply_predicates(&step.positional, &mut found);
            return found;
        }

        self.walk_from_each(step, starts, matches_max, usage)
    }

    /// Walks from each start until it has `matches_max` matches, and merges the results. With
    /// `Usage::Boolean`, only the existence of a match matters, so the result can be partial.
    fn walk_from_each(
        &self,
        step: &Step,
        starts: &[NodeRef<'a>],
        matches_max: usize,
        usage: Usage,
    ) -> Vec<NodeRef<'a>> {
        let stops_at_visited = starts.len() > 1 && walks_converge(step);
        let mut visited = HashSet::new();

        // A start within the subtree of an earlier one has no new descendants.
        let skips_nested_starts = step.positional.is_empty()
            && matches!(step.axis, Axis::Descendant | Axis::DescendantOrSelf);
        let mut last_subtree: Option<NodeRef<'a>> = None;

        let mut found = Vec::new();
        let mut walk_matches = Vec::new();
        for &start in starts {
            if skips_nested_starts && last_subtree.is_some_and(|subtree| subtree.contains(start)) {
                continue;
            }
            if matches!(start.kind(), NodeKind::Root | NodeKind::Element) {
                last_subtree = Some(start);
            }

            // The closure returns whether the walk continues. Nodes come nearest first, which is
            // the order in which XPath counts positions.
            start.walk_axis(step.axis, |node| {
                if stops_at_visited && !visited.insert(node.index()) {
                    return false;
                }
                if self.matches(step, node) {
                    walk_matches.push(node);
                }
                walk_matches.len() < matches_max
            });

            self.apply_predicates(&step.positional, &mut walk_matches);
            found.append(&mut walk_matches);
            if usage == Usage::Boolean && !found.is_empty() {
                break;
            }
        }

        sort_and_deduplicate(&mut found);
        found
    }

    /// Returns the nearest sibling that matches a step. A predicate asks this for each sibling in
    /// turn, so a walk that reaches the range of the previous walk reuses its result.
    fn nearest_sibling(&self, step: &Step, start: NodeRef<'a>) -> Option<NodeRef<'a>> {
        // The root and attributes have no siblings.
        let parent = start.parent().filter(|parent| parent.contains(start))?;
        let key = (std::ptr::from_ref(step), parent.index());
        let previous = self.sibling_walks.borrow().get(&key).copied();

        let mut found = None;
        start.walk_axis(step.axis, |node| {
            if self.matches(step, node) {
                found = Some(node);
                return false;
            }
            let overlapping = previous.filter(|previous| previous.has_passed(step.axis, node));
            found = overlapping.and_then(|previous| previous.found);
            overlapping.is_none()
        });

        self.sibling_walks.borrow_mut().insert(key, SiblingWalk { start, found });
        found
    }

    #[inline]
    fn matches(&self, step: &Step, node: NodeRef<'a>) -> bool {
        self.passes_node_test(&step.test, step.axis, node)
            && step.filters.iter().all(|filter| self.passes_predicate(filter, Context::of(node)))
    }

    fn apply_predicates(&self, predicates: &[Predicate], nodes: &mut Vec<NodeRef<'a>>) {
        for predicate in predicates {
            let size = nodes.len();
            let mut position = 0;
            nodes.retain(|&node| {
                position += 1;
                self.passes_predicate(predicate, Context { node, position, size })
            });
        }
    }

    fn passes_predicate(&self, predicate: &Predicate, context: Context<'a>) -> bool {
        match predicate {
            Predicate::Attribute(test, text) => context.node.attributes().any(|attribute| {
                self.passes_node_test(test, Axis::Attribute, attribute) && attribute.text() == text
            }),
            Predicate::Other { condition, .. } => match self.value(condition, context) {
                #[expect(clippy::float_cmp, reason = "positions are whole numbers")]
                Value::Number(number) => number == context.position as f64,
                other => other.to_boolean(),
            },
        }
    }

    #[inline]
    fn passes_node_test(&self, test: &NodeTest, axis: Axis, node: NodeRef<'a>) -> bool {
        // A name or `*` matches only the kind of node that the axis is about.
        let principal_kind = match axis {
            Axis::Attribute => NodeKind::Attribute,
            Axis::Namespace => NodeKind::Namespace,
            _ => NodeKind::Element,
        };

        match test {
            NodeTest::Node => true,
            NodeTest::Text => node.kind() == NodeKind::Text,
            NodeTest::Comment => node.kind() == NodeKind::Comment,
            // The table of nodes omits processing instructions.
            NodeTest::ProcessingInstruction(_) => false,
            _ if node.kind() != principal_kind => false,
            NodeTest::AnyName => true,
            NodeTest::QName(QName { prefix: None, local }) => node.has_expanded_name(None, local),
            NodeTest::QName(QName { prefix: Some(prefix), local }) => {
                node.name() == local && self.is_in_namespace(prefix, node)
            }
            NodeTest::NamespaceWildcard(prefix) => self.is_in_namespace(prefix, node),
        }
    }

    fn is_in_namespace(&self, prefix: &str, node: NodeRef<'a>) -> bool {
        node.namespace().is_some_and(|namespace| self.nodes.namespace(prefix) == Some(namespace))
    }
}

/// Returns whether a walk that reaches a node of an earlier walk can find nothing new from there
/// on. That is not so for positions beyond the first, which depend on where the walk started.
fn walks_converge(step: &Step) -> bool {
    let is_shared_axis = matches!(
        step.axis,
        Axis::Ancestor
            | Axis::AncestorOrSelf
            | Axis::Following
            | Axis::FollowingSibling
            | Axis::PrecedingSibling
    );
    is_shared_axis && (step.positional.is_empty() || step.position_max == 1)
}

fn sort_and_deduplicate(nodes: &mut Vec<NodeRef<'_>>) {
    nodes.sort_unstable_by_key(|node| node.index());
    nodes.dedup();
}
