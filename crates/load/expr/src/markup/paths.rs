//! Compiles an XPath by extracting its location paths, such as `//a[1]/@href`.
//!
//! The module `search` follows these paths faster than the library would. The library evaluates the
//! operators and functions between them, with a variable in place of each path.

use xpath_eval::{
    Axis, EqualityOp, Expr, FilterExpr, LocationPath, NodeTest, PathExpr, PrimaryExpr, QName,
    RelationalOp, Value,
};

use super::compiled_xpath::{Compiled, Path, Predicate, Start, Step, Usage};
use super::nodes::Nodes;
use super::search;
use crate::long_numbers::LONG_FROM;

/// Compiles an expression, which must have no variables of its own.
pub(super) fn compile(expr: &Expr, usage: Usage) -> Compiled {
    let mut expr = expr.clone();
    let mut extractor = PathExtractor { paths: Vec::new(), reads_position: false };
    extractor.extract(&mut expr, usage);
    Compiled { expr, paths: extractor.paths, reads_position: extractor.reads_position }
}

struct PathExtractor {
    paths: Vec<Path>,
    /// Whether a call of `position()` or `last()` was found.
    reads_position: bool,
}

impl PathExtractor {
    /// Replaces each path in `expr` with a variable. `usage` tells whether only the truth of `expr`
    /// matters, in which case a search can stop at its first node.
    fn extract(&mut self, expr: &mut Expr, usage: Usage) {
        // The library compares numbers as `f64`, which is not exact enough for long IDs.
        // `XPath::new` has wrapped each long ID in `number('…')` to keep its digits.
        if let Some(exact) = exact_id_comparison(expr) {
            *expr = exact;
        }

        match expr {
            Expr::Or(left, right) | Expr::And(left, right) => {
                self.extract(left, Usage::Boolean);
                self.extract(right, Usage::Boolean);
            }
            Expr::Equality(left, _, right)
            | Expr::Relational(left, _, right)
            | Expr::Additive(left, _, right)
            | Expr::Multiplicative(left, _, right)
            | Expr::Union(left, right) => {
                self.extract(left, Usage::Value);
                self.extract(right, Usage::Value);
            }
            Expr::Negate(inner) => self.extract(inner, Usage::Value),

            // The grammar wraps literals, calls, and parentheses in a filter without predicates.
            Expr::Path(PathExpr::Filter(filter)) if filter.predicates.is_empty() => {
                self.extract_from_primary(&mut filter.primary, usage);
            }
            Expr::Path(path) => *expr = self.add_path(path, usage),
        }
    }

    fn extract_from_primary(&mut self, primary: &mut PrimaryExpr, usage: Usage) {
        match primary {
            PrimaryExpr::Parenthesized(inner) => self.extract(inner, usage),
            PrimaryExpr::Function(call) => {
                self.reads_position |= matches!(&*call.name.local, "position" | "last");
                let argument_usage = match &*call.name.local {
                    "not" | "boolean" => Usage::Boolean,
                    _ => Usage::Value,
                };
                for argument in &mut call.args {
                    self.extract(argument, argument_usage);
                }
            }
            PrimaryExpr::Variable(_) | PrimaryExpr::Literal(_) | PrimaryExpr::Number(_) => {}
        }
    }

    /// Compiles a path, and returns the variable that stands for it.
    fn add_path(&mut self, path: &PathExpr, usage: Usage) -> Expr {
        let (start, steps) = match path {
            PathExpr::Filter(filter) => (self.start_of(filter), Vec::new()),
            PathExpr::FilterLocation(filter, path) => (self.start_of(filter), compile_steps(path)),
            PathExpr::Location(path) if path.is_absolute => (Start::Root, compile_steps(path)),
            PathExpr::Location(path) => (Start::Context, compile_steps(path)),
        };

        let name = QName { prefix: None, local: self.paths.len().to_string() };
        self.paths.push(Path { start, steps, usage });
        primary(PrimaryExpr::Variable(name))
    }

    fn start_of(&mut self, filter: &FilterExpr) -> Start {
        let nodes = compile(&primary(filter.primary.clone()), Usage::Value);
        self.reads_position |= nodes.reads_position;
        Start::Filter(nodes, filter.predicates.iter().map(compile_predicate).collect())
    }
}

fn compile_steps(path: &LocationPath) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for parsed in &path.steps {
        let mut step = compile_step(parsed);

        // The two steps of `//a` equal the single step `descendant::a`, unless positions count:
        // `//a[1]` is the first `a` of each parent.
        if step.axis == Axis::Child
            && step.positional.is_empty()
            && steps.last().is_some_and(is_double_slash)
        {
            steps.pop();
            step.axis = Axis::Descendant;
        }
        steps.push(step);
    }
    steps
}

fn compile_step(step: &xpath_eval::Step) -> Step {
    let mut filters: Vec<Predicate> = step.predicates.iter().map(compile_predicate).collect();
    let first_positional =
        filters.iter().position(Predicate::is_positional).unwrap_or(filters.len());
    let positional = filters.split_off(first_positional);

    let position_max =
        step.predicates.get(first_positional).and_then(last_position).unwrap_or(usize::MAX);
    Step { axis: step.axis, test: step.node_test.clone(), filters, positional, position_max }
}

/// Returns whether a step is `descendant-or-self::node()`, which `//` abbreviates.
fn is_double_slash(step: &Step) -> bool {
    step.axis == Axis::DescendantOrSelf
        && step.test == NodeTest::Node
        && step.filters.is_empty()
        && step.positional.is_empty()
}

/// Returns an upper bound for the positions that pass a predicate of the form `[3]`,
/// `[position() = 3]`, `[position() <= 3]`, or `[position() < 3]`.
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

fn compile_predicate(expr: &Expr) -> Predicate {
    // `[@name = 'text']` has a fast path.
    if let Expr::Equality(left, EqualityOp::Eq, right) = expr
        && let Expr::Path(PathExpr::Location(LocationPath { is_absolute: false, steps })) = &**left
        && let [step] = &steps[..]
        && step.axis == Axis::Attribute
        && step.predicates.is_empty()
        && let Some(PrimaryExpr::Literal(text)) = as_primary(right)
    {
        return Predicate::Attribute(step.node_test.clone(), text.clone());
    }

    // A number as a predicate selects a position. Without variables, the type of an expression is
    // the same for every document, so an empty one reveals it.
    let condition = compile(expr, Usage::Boolean);
    let is_number = matches!(search::evaluate(&condition, &Nodes::new()), Ok(Value::Number(_)));
    Predicate::Other { is_positional: is_number || condition.reads_position, condition }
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

const fn primary(primary: PrimaryExpr) -> Expr {
    Expr::Path(PathExpr::Filter(FilterExpr { primary, predicates: Vec::new() }))
}

fn as_primary(expr: &Expr) -> Option<&PrimaryExpr> {
    let Expr::Path(PathExpr::Filter(filter)) = expr else { return None };
    filter.predicates.is_empty().then_some(&filter.primary)
}
