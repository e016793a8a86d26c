//! Follows the location paths of an XPath. The library evaluates what is between them: operators
//! and functions, with a variable in place of each path.
//!
//! The library's own steps list a whole axis for each node, so that `following-sibling::a[1]` takes
//! quadratic time. These end at the last node that can matter, and pass none twice if they can.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashSet};

use xpath_eval::{
    Axis, EqualityOp, EvalError, EvaluationContext, Expr, FilterExpr, LocationPath, Node as _,
    NodeKind, NodeTest, PathExpr, PrimaryExpr, QName, RelationalOp, Value,
};

use super::nodes::{NodeRef, Nodes};
use crate::long_numbers::LONG_FROM;

/// An expression whose variables are numbers, and stand for these paths.
pub(super) struct Compiled {
    expr: Expr,
    paths: Vec<Path>,
    /// Whether it calls `position()` or `last()`.
    reads_position: bool,
}

struct Path {
    start: Start,
    steps: Vec<Step>,
    /// Only whether it finds a node matters.
    is_test: bool,
}

enum Start {
    Root,
    Context,
    /// The nodes of an expression, as in `(//a)[1]`.
    Filter(Compiled, Vec<Predicate>),
}

struct Step {
    axis: Axis,
    test: NodeTest,
    /// The predicates before the first one that depends on a position.
    filters: Vec<Predicate>,
    positional: Vec<Predicate>,
    /// The last position that can pass the first of `positional`.
    last: usize,
}

enum Predicate {
    /// `[@name = 'text']`, the usual one.
    Attribute(NodeTest, String),
    Other {
        condition: Compiled,
        is_positional: bool,
    },
}

impl Compiled {
    /// The expression must have no variables. `is_test` says that it is converted to a boolean.
    pub(super) fn new(expr: &Expr, is_test: bool) -> Self {
        let mut expr = expr.clone();
        let mut compiled = Self {
            expr: primary(PrimaryExpr::Number(0.0)),
            paths: Vec::new(),
            reads_position: false,
        };
        compiled.take_paths(&mut expr, is_test);
        Self { expr, ..compiled }
    }

    fn take_paths(&mut self, expr: &mut Expr, is_test: bool) {
        if let Some(exact) = exact_id_comparison(expr) {
            *expr = exact;
        }

        let (start, location) = match expr {
            Expr::Or(a, b) | Expr::And(a, b) => {
                return [a, b].into_iter().for_each(|it| self.take_paths(it, true));
            }
            Expr::Equality(a, _, b)
            | Expr::Relational(a, _, b)
            | Expr::Additive(a, _, b)
            | Expr::Multiplicative(a, _, b)
            | Expr::Union(a, b) => {
                return [a, b].into_iter().for_each(|it| self.take_paths(it, false));
            }
            Expr::Negate(inner) => return self.take_paths(inner, false),
            Expr::Path(PathExpr::Filter(filter)) if filter.predicates.is_empty() => {
                return self.take_paths_of(&mut filter.primary, is_test);
            }
            Expr::Path(PathExpr::Filter(filter)) => (self.start_of(filter), None),
            Expr::Path(PathExpr::FilterLocation(filter, path)) => {
                (self.start_of(filter), Some(path))
            }
            Expr::Path(PathExpr::Location(path)) => {
                (if path.is_absolute { Start::Root } else { Start::Context }, Some(path))
            }
        };
        let steps = location.map(|path| steps_of(path)).unwrap_or_default();
        let name = QName { prefix: None, local: self.paths.len().to_string() };
        self.paths.push(Path { start, steps, is_test });
        *expr = primary(PrimaryExpr::Variable(name));
    }

    fn take_paths_of(&mut self, primary: &mut PrimaryExpr, is_test: bool) {
        match primary {
            PrimaryExpr::Parenthesized(inner) => self.take_paths(inner, is_test),
            PrimaryExpr::Function(call) => {
                self.reads_position |= matches!(&*call.name.local, "position" | "last");
                let is_test = matches!(&*call.name.local, "not" | "boolean");
                call.args.iter_mut().for_each(|argument| self.take_paths(argument, is_test));
            }
            PrimaryExpr::Variable(_) | PrimaryExpr::Literal(_) | PrimaryExpr::Number(_) => {}
        }
    }

    fn start_of(&mut self, filter: &FilterExpr) -> Start {
        let nodes = Self::new(&primary(filter.primary.clone()), false);
        self.reads_position |= nodes.reads_position;
        Start::Filter(nodes, filter.predicates.iter().map(Predicate::new).collect())
    }

    /// Its value for the root of a document.
    pub(super) fn evaluate<'a>(&self, nodes: &'a Nodes) -> Result<Value<NodeRef<'a>>, EvalError> {
        let search = Search { nodes, error: Cell::new(None), walks: RefCell::default() };
        let value = search.value(self, Place::of(nodes.root()));
        search.error.take().map_or(Ok(value), Err)
    }
}

const fn primary(primary: PrimaryExpr) -> Expr {
    Expr::Path(PathExpr::Filter(FilterExpr { primary, predicates: Vec::new() }))
}

fn as_primary(expr: &Expr) -> Option<&PrimaryExpr> {
    let Expr::Path(PathExpr::Filter(filter)) = expr else { return None };
    filter.predicates.is_empty().then_some(&filter.primary)
}

/// Rewrites `path = number('ID')` and its negation, so that they also compare the digits of a long
/// ID. As floating-point numbers, neighboring IDs are equal.
fn exact_id_comparison(expr: &Expr) -> Option<Expr> {
    let Expr::Equality(left, operator, right) = expr else { return None };
    let (path, id) = match (&**left, &**right) {
        (Expr::Path(PathExpr::Location(path)), other)
        | (other, Expr::Path(PathExpr::Location(path))) => (path, long_id(other)?),
        _ => return None,
    };

    let function = if *operator == EqualityOp::Eq { "boolean" } else { "not" };
    let filter = format!("self::node()[{function}(. = {id} and contains(., '{id}'))]");
    let Ok(Expr::Path(PathExpr::Location(filter))) = xpath_eval::parse(&filter) else {
        return None;
    };
    let mut path = path.clone();
    path.steps.extend(filter.steps);

    // `and 1` converts the nodes to a boolean, which is the type of a comparison.
    let nodes = Expr::Path(PathExpr::Location(path));
    Some(Expr::And(Box::new(nodes), Box::new(primary(PrimaryExpr::Number(1.0)))))
}

/// Returns the integer in `number('…')`, if it is too long for floating point.
#[expect(clippy::cast_precision_loss, reason = "only the magnitude matters")]
fn long_id(expr: &Expr) -> Option<u128> {
    let PrimaryExpr::Function(call) = as_primary(expr)? else { return None };
    let PrimaryExpr::Literal(digits) = as_primary(call.args.first()?)? else { return None };
    let id: u128 = digits.parse().ok()?;
    (call.name.local == "number" && id as f64 >= LONG_FROM).then_some(id)
}

fn steps_of(path: &LocationPath) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for xpath_eval::Step { axis, node_test, predicates } in &path.steps {
        let mut filters: Vec<Predicate> = predicates.iter().map(Predicate::new).collect();
        let is_positional =
            |it: &Predicate| matches!(it, Predicate::Other { is_positional: true, .. });
        let positional =
            filters.split_off(filters.iter().position(is_positional).unwrap_or(filters.len()));
        let last = predicates.get(filters.len()).and_then(last_position).unwrap_or(usize::MAX);
        // `//a` is `descendant::a`, unless positions count.
        let is_any_depth = |before: &mut Step| {
            (before.axis, &before.test) == (Axis::DescendantOrSelf, &NodeTest::Node)
                && before.filters.len() + before.positional.len() + positional.len() == 0
                && *axis == Axis::Child
        };
        let axis = steps.pop_if(is_any_depth).map_or(*axis, |_| Axis::Descendant);
        steps.push(Step { axis, test: node_test.clone(), filters, positional, last });
    }
    steps
}

/// For `[3]`, `[position() = 3]`, `[position() <= 3]`, and `[position() < 3]`.
fn last_position(predicate: &Expr) -> Option<usize> {
    let bound = match predicate {
        Expr::Equality(left, EqualityOp::Eq, right)
        | Expr::Relational(left, RelationalOp::Le | RelationalOp::Lt, right) => {
            let PrimaryExpr::Function(call) = as_primary(left)? else { return None };
            (call.name.local == "position").then_some(&**right)?
        }
        other => other,
    };
    let PrimaryExpr::Number(number) = as_primary(bound)? else { return None };
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    Some((*number as usize).max(1))
}

impl Predicate {
    fn new(expr: &Expr) -> Self {
        if let Expr::Equality(left, EqualityOp::Eq, right) = expr
            && let Expr::Path(PathExpr::Location(LocationPath { is_absolute: false, steps })) =
                &**left
            && let [step] = &steps[..]
            && step.axis == Axis::Attribute
            && step.predicates.is_empty()
            && let Some(PrimaryExpr::Literal(text)) = as_primary(right)
        {
            return Self::Attribute(step.node_test.clone(), text.clone());
        }
        let condition = Compiled::new(expr, true);
        // Without variables, the type of an expression is the same for every document.
        let is_number = matches!(condition.evaluate(&Nodes::new()), Ok(Value::Number(_)));
        Self::Other { is_positional: is_number || condition.reads_position, condition }
    }
}

/// The context of an expression.
#[derive(Clone, Copy)]
struct Place<'a> {
    node: NodeRef<'a>,
    position: usize,
    size: usize,
}

impl<'a> Place<'a> {
    const fn of(node: NodeRef<'a>) -> Self {
        Self { node, position: 1, size: 1 }
    }
}

struct Search<'a> {
    nodes: &'a Nodes,
    /// Once it is set, no value counts.
    error: Cell<Option<EvalError>>,
    /// The last search for a nearest sibling, by step and parent.
    walks: RefCell<BTreeMap<(*const Step, usize), Walk<'a>>>,
}

/// No sibling between these two nodes matches.
#[derive(Clone, Copy)]
struct Walk<'a> {
    start: NodeRef<'a>,
    found: Option<NodeRef<'a>>,
}

impl Walk<'_> {
    fn has_passed(self, axis: Axis, node: NodeRef<'_>) -> bool {
        let (start, found) = (self.start.index(), self.found.map(NodeRef::index));
        match axis {
            Axis::FollowingSibling => start..found.unwrap_or(usize::MAX),
            _ => found.unwrap_or(0) + 1..start + 1,
        }
        .contains(&node.index())
    }
}

impl<'a> Search<'a> {
    fn value(&self, compiled: &Compiled, place: Place<'a>) -> Value<NodeRef<'a>> {
        let path = |name: &QName| {
            let path = compiled.paths.get(name.local.parse::<usize>().ok()?)?;
            Some(Value::NodeSet(self.follow(path, place)))
        };
        let mut context = EvaluationContext::new(place.node);
        (context.position, context.size) = (place.position, place.size);
        context.variables = Some(&path);
        xpath_eval::evaluate(&compiled.expr, &context).unwrap_or_else(|error| {
            self.error.set(Some(error));
            Value::NodeSet(Vec::new())
        })
    }

    /// The nodes of a path, in document order.
    fn follow(&self, path: &Path, place: Place<'a>) -> Vec<NodeRef<'a>> {
        let mut nodes = match &path.start {
            Start::Root => vec![self.nodes.root()],
            Start::Context => vec![place.node],
            Start::Filter(compiled, predicates) => {
                let Value::NodeSet(mut nodes) = self.value(compiled, place) else {
                    self.error.set(Some(EvalError::ExpectedNodeSet { context: "a path" }));
                    return Vec::new();
                };
                put_in_order(&mut nodes);
                self.keep(predicates, &mut nodes);
                nodes
            }
        };
        for (step, left) in path.steps.iter().zip((0..path.steps.len()).rev()) {
            nodes = self.step(step, &nodes, path.is_test && left == 0);
        }
        nodes
    }

    /// With `is_test`, any one node of the result is enough.
    fn step(&self, step: &Step, mut from: &[NodeRef<'a>], is_test: bool) -> Vec<NodeRef<'a>> {
        let is_plain = step.positional.is_empty();
        if is_plain && step.axis == Axis::Preceding {
            // What precedes the others also precedes the last.
            from = &from[from.len().saturating_sub(1)..];
        }
        // A walk that reaches a node of an earlier one would find the same from there on.
        let merges = (is_plain || step.last == 1)
            && from.len() > 1
            && matches!(
                step.axis,
                Axis::Ancestor
                    | Axis::AncestorOrSelf
                    | Axis::Following
                    | Axis::FollowingSibling
                    | Axis::PrecedingSibling
            );
        let goes_down = is_plain && matches!(step.axis, Axis::Descendant | Axis::DescendantOrSelf);
        let most = if is_plain && is_test { 1 } else { step.last };
        if let (&[start], 1, Axis::FollowingSibling | Axis::PrecedingSibling) =
            (from, most, step.axis)
        {
            let mut found = Vec::from_iter(self.nearest_sibling(step, start));
            self.keep(&step.positional, &mut found);
            return found;
        }
        let (mut found, mut own, mut passed) = (Vec::new(), Vec::new(), HashSet::new());
        let mut outer = None::<NodeRef<'a>>;
        for &start in from {
            if goes_down && outer.is_some_and(|outer| outer.contains(start)) {
                continue;
            }
            if matches!(start.kind(), NodeKind::Root | NodeKind::Element) {
                outer = Some(start);
            }
            start.along(step.axis, |node| {
                if merges && !passed.insert(node.index()) {
                    return false;
                }
                if self.matches(step, node) {
                    own.push(node);
                }
                own.len() < most
            });
            self.keep(&step.positional, &mut own);
            found.append(&mut own);
            if is_test && !found.is_empty() {
                break;
            }
        }
        put_in_order(&mut found);
        found
    }

    /// A predicate asks this for each sibling in turn, so a walk ends where it meets the last one.
    fn nearest_sibling(&self, step: &Step, start: NodeRef<'a>) -> Option<NodeRef<'a>> {
        let parent = start.parent().filter(|parent| parent.contains(start))?;
        let key = (std::ptr::from_ref(step), parent.index());
        let (last, mut found) = (self.walks.borrow().get(&key).copied(), None);
        start.along(step.axis, |node| {
            if self.matches(step, node) {
                found = Some(node);
                return false;
            }
            let met = last.filter(|last| last.has_passed(step.axis, node));
            found = met.and_then(|last| last.found);
            met.is_none()
        });
        self.walks.borrow_mut().insert(key, Walk { start, found });
        found
    }

    #[inline]
    fn matches(&self, step: &Step, node: NodeRef<'a>) -> bool {
        self.passes(&step.test, step.axis, node)
            && step.filters.iter().all(|filter| self.holds(filter, Place::of(node)))
    }

    fn keep(&self, predicates: &[Predicate], nodes: &mut Vec<NodeRef<'a>>) {
        for predicate in predicates {
            let (mut position, size) = (0, nodes.len());
            nodes.retain(|&node| {
                position += 1;
                self.holds(predicate, Place { node, position, size })
            });
        }
    }

    fn holds(&self, predicate: &Predicate, place: Place<'a>) -> bool {
        match predicate {
            Predicate::Attribute(test, text) => {
                let mut all = place.node.attributes();
                all.any(|it| self.passes(test, Axis::Attribute, it) && it.text() == text)
            }
            Predicate::Other { condition, .. } => match self.value(condition, place) {
                #[expect(clippy::float_cmp, reason = "positions are whole numbers")]
                Value::Number(number) => number == place.position as f64,
                other => other.to_boolean(),
            },
        }
    }

    #[inline]
    fn passes(&self, test: &NodeTest, axis: Axis, node: NodeRef<'a>) -> bool {
        let principal = match axis {
            Axis::Attribute => NodeKind::Attribute,
            Axis::Namespace => NodeKind::Namespace,
            _ => NodeKind::Element,
        };
        match test {
            NodeTest::Node => true,
            NodeTest::Text => node.kind() == NodeKind::Text,
            NodeTest::Comment => node.kind() == NodeKind::Comment,
            // They are not kept.
            NodeTest::ProcessingInstruction(_) => false,
            _ if node.kind() != principal => false,
            NodeTest::AnyName => true,
            NodeTest::QName(QName { prefix: None, local }) => node.has_expanded_name(None, local),
            NodeTest::QName(QName { prefix: Some(prefix), local }) => {
                node.name() == local && self.is_of(prefix, node)
            }
            NodeTest::NamespaceWildcard(prefix) => self.is_of(prefix, node),
        }
    }

    fn is_of(&self, prefix: &str, node: NodeRef<'a>) -> bool {
        node.namespace().is_some_and(|own| self.nodes.namespace(prefix) == Some(own))
    }
}

fn put_in_order(nodes: &mut Vec<NodeRef<'_>>) {
    nodes.sort_unstable_by_key(|node| node.index());
    nodes.dedup();
}
