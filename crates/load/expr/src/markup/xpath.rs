//! XPaths (version 1.0), over XML and HTML.

use hyperscale_plan::expr::Value;
use xpath_eval::{
    EvaluationContext, Expr, FilterExpr, LocationPath, Node as _, NodeKind, PathExpr, PrimaryExpr,
};

use super::compiled_xpath::{Compiled, Usage};
use super::error::MarkupError;
use super::nodes::{NodeRef, Nodes};
use super::paths::compile;
use super::{Matches, media_type, search};
use crate::long_numbers::{self, Syntax};
use crate::pattern_error::PatternError;
use crate::pattern_length::check_length;
use crate::{EvalError, ResponseFields};

/// Maximum number of brackets and operators in a path: the library handles them recursively.
const OPERATORS_MAX: usize = 48;
/// Nodes that a search may visit: some tenths of a second, in which the core does nothing else.
const VISITS_MAX: usize = 8_000_000;

/// A compiled path.
pub(crate) struct XPath {
    compiled: Compiled,
    is_ascii: bool,
}

impl XPath {
    pub(crate) fn new(text: &str) -> Result<Self, PatternError> {
        check_length(text)?;
        if count_operators(text) > OPERATORS_MAX {
            return Err(PatternError::TooManyOperators { max: OPERATORS_MAX });
        }

        let expr = xpath_eval::parse(text).map_err(Box::new)?;
        validate(&expr, Nodes::new().root())?;

        // The parser would round a long number. `number('…')` means the same, but keeps all
        // digits for an exact comparison with an ID.
        let text =
            long_numbers::replace(text, Syntax::XPath, |digits| format!("number('{digits}')"));
        let expr = xpath_eval::parse(&text).map_err(Box::new)?;
        Ok(Self { compiled: compile(&expr, Usage::Value), is_ascii: text.is_ascii() })
    }

    /// Returns the texts of the matching nodes, or the one value that the expression computes.
    pub(crate) fn find(
        &self,
        response: &dyn ResponseFields,
        wanted: Matches,
    ) -> Result<Vec<Value>, EvalError> {
        let text = response.text()?;
        if !self.is_ascii {
            response.require_valid_text()?;
        }

        let nodes = response.trees().nodes(text, &media_type(response));
        let nodes = nodes.map_err(|error| error.record_on(response))?;

        nodes.visits_left.set(VISITS_MAX);
        let result = search::evaluate(&self.compiled, nodes)
            .map_err(|error| MarkupError::XPathEvaluation(error.into()).record_on(response))?;
        let found = values_of(&result, wanted);

        // A search that has used up its visits stops silently, with an incomplete result.
        if nodes.visits_left.get() == 0 {
            return Err(MarkupError::XPathTooSlow.record_on(response));
        }
        Ok(found)
    }
}

/// Estimates the number of brackets and operators, without parsing the path.
fn count_operators(text: &str) -> usize {
    let words = text.split(' ').filter(|word| ["or", "and", "div", "mod"].contains(word));
    text.matches(['(', '[', '-', '+', '|', '*', '=', '<', '>']).count() + words.count()
}

/// Finds unknown functions, variables, and wrong numbers of arguments by evaluating an expression
/// on an empty document. That does not reach predicates, so each part is also evaluated on its own.
fn validate(expr: &Expr, empty: NodeRef<'_>) -> Result<(), PatternError> {
    xpath_eval::evaluate(expr, &EvaluationContext::new(empty)).map_err(Box::new)?;
    subexpressions(expr).into_iter().try_for_each(|part| validate(part, empty))
}

fn subexpressions(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Or(left, right)
        | Expr::And(left, right)
        | Expr::Equality(left, _, right)
        | Expr::Relational(left, _, right)
        | Expr::Additive(left, _, right)
        | Expr::Multiplicative(left, _, right)
        | Expr::Union(left, right) => vec![left, right],
        Expr::Negate(inner) => vec![inner],
        Expr::Path(PathExpr::Location(path)) => step_predicates(path).collect(),
        Expr::Path(PathExpr::Filter(filter)) => filter_parts(filter),
        Expr::Path(PathExpr::FilterLocation(filter, path)) => {
            let mut parts = filter_parts(filter);
            parts.extend(step_predicates(path));
            parts
        }
    }
}

fn filter_parts(filter: &FilterExpr) -> Vec<&Expr> {
    let mut parts: Vec<&Expr> = filter.predicates.iter().collect();
    match &filter.primary {
        PrimaryExpr::Parenthesized(inner) => parts.push(inner),
        PrimaryExpr::Function(call) => parts.extend(&call.args),
        PrimaryExpr::Variable(_) | PrimaryExpr::Literal(_) | PrimaryExpr::Number(_) => {}
    }
    parts
}

fn step_predicates(path: &LocationPath) -> impl Iterator<Item = &Expr> {
    path.steps.iter().flat_map(|step| &step.predicates)
}

fn values_of(result: &xpath_eval::Value<NodeRef<'_>>, wanted: Matches) -> Vec<Value> {
    match result {
        xpath_eval::Value::NodeSet(nodes) => {
            nodes.iter().take(wanted.limit()).map(|node| text_of(*node)).collect()
        }
        xpath_eval::Value::Boolean(is_true) => vec![Value::Bool(*is_true)],
        // `number()` of a missing node is NaN, which counts as no match.
        xpath_eval::Value::Number(number) if !number.is_finite() => Vec::new(),
        xpath_eval::Value::Number(_) => vec![Value::number(&result.to_xpath_string())],
        xpath_eval::Value::String(text) => vec![Value::text(text)],
    }
}

/// Returns the text of a node. Only attributes keep their surrounding whitespace.
fn text_of(node: NodeRef<'_>) -> Value {
    let text = node.string_value();
    Value::text(if node.kind() == NodeKind::Attribute { &text } else { text.trim_ascii() })
}
