//! XPaths (version 1.0), over XML and HTML.

use hyperscale_plan::expr::Value;
use xpath_eval::{EvaluationContext, Expr, Node as _, NodeKind, PathExpr, PrimaryExpr};

use super::nodes::{NodeRef, Nodes};
use super::paths::Compiled;
use super::{media_type, refuse};
use crate::long_numbers::{self, Syntax};
use crate::pattern_error::PatternError;
use crate::pattern_length::check_length;
use crate::{EvalError, ResponseFields, Unreadable};

/// Maximum number of brackets and operators in a path: the library handles them recursively.
const BRACKETS_MAX: usize = 48;
/// Nodes that a search may visit: some tenths of a second, in which the core does nothing else.
const VISITS_MAX: usize = 8_000_000;

/// A compiled path.
pub(crate) struct XPath(Compiled);

/// Evaluates each part of an expression on an empty document, where a predicate would not be
/// reached: this finds unknown functions, variables, and wrong numbers of arguments.
fn try_parts(expr: &Expr, empty: NodeRef<'_>) -> Result<(), PatternError> {
    xpath_eval::evaluate(expr, &EvaluationContext::new(empty)).map_err(Box::new)?;
    let mut parts: Vec<&Expr> = Vec::new();
    let (filter, location) = match expr {
        Expr::Or(a, b)
        | Expr::And(a, b)
        | Expr::Equality(a, _, b)
        | Expr::Relational(a, _, b)
        | Expr::Additive(a, _, b)
        | Expr::Multiplicative(a, _, b)
        | Expr::Union(a, b) => return try_parts(a, empty).and_then(|()| try_parts(b, empty)),
        Expr::Negate(inner) => return try_parts(inner, empty),
        Expr::Path(PathExpr::Location(location)) => (None, Some(location)),
        Expr::Path(PathExpr::Filter(filter)) => (Some(filter), None),
        Expr::Path(PathExpr::FilterLocation(filter, location)) => (Some(filter), Some(location)),
    };
    if let Some(filter) = filter {
        parts.extend(&filter.predicates);
        match &filter.primary {
            PrimaryExpr::Parenthesized(inner) => parts.push(inner),
            PrimaryExpr::Function(call) => parts.extend(&call.args),
            PrimaryExpr::Variable(_) | PrimaryExpr::Literal(_) | PrimaryExpr::Number(_) => {}
        }
    }
    parts.extend(location.iter().flat_map(|path| &path.steps).flat_map(|step| &step.predicates));
    parts.into_iter().try_for_each(|part| try_parts(part, empty))
}

impl XPath {
    pub(crate) fn new(text: &str) -> Result<Self, PatternError> {
        check_length(text)?;
        let words = text.split(' ').filter(|word| ["or", "and", "div", "mod"].contains(word));
        if text.matches(['(', '[', '-', '+', '|', '*', '=', '<', '>']).count() + words.count()
            > BRACKETS_MAX
        {
            return Err(PatternError::TooManyOperators { max: BRACKETS_MAX });
        }
        let expr = xpath_eval::parse(text).map_err(Box::new)?;
        try_parts(&expr, Nodes::new().root())?;

        // This form means the same, but keeps all digits for a comparison with an ID.
        let text =
            long_numbers::replace(text, Syntax::XPath, |digits| format!("number('{digits}')"));
        let expr = xpath_eval::parse(&text).map_err(Box::new)?;
        Ok(Self(Compiled::new(&expr, false)))
    }

    /// The texts of the nodes that match, or only the first; or the one value that it computes.
    pub(crate) fn find(
        &self,
        response: &dyn ResponseFields,
        is_first: bool,
    ) -> Result<Vec<Value>, EvalError> {
        let text = response.text()?;
        let nodes = response.trees().nodes(text, &media_type(response));
        let nodes = nodes.map_err(|why| refuse(response, why))?;
        nodes.visits.set(VISITS_MAX);
        let result = self
            .0
            .evaluate(nodes)
            .map_err(|error| refuse(response, &(Unreadable::Broken, error.to_string())))?;
        let found = match &result {
            xpath_eval::Value::NodeSet(found) => {
                let found = found.iter().take(if is_first { 1 } else { usize::MAX });
                found.map(|node| text_of(*node)).collect()
            }
            xpath_eval::Value::Boolean(holds) => vec![Value::Bool(*holds)],
            xpath_eval::Value::Number(number) if !number.is_finite() => Vec::new(),
            xpath_eval::Value::Number(_) => vec![Value::number(&result.to_xpath_string())],
            xpath_eval::Value::String(text) => vec![Value::text(text)],
        };
        if nodes.visits.get() == 0 {
            let why = "the document is too large for this XPath".to_owned();
            return Err(refuse(response, &(Unreadable::TooLarge, why)));
        }
        Ok(found)
    }
}

fn text_of(node: NodeRef<'_>) -> Value {
    let text = node.string_value();
    Value::text(if node.kind() == NodeKind::Attribute { &text } else { text.trim_ascii() })
}
