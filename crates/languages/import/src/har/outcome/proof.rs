//! Evaluates conditions on recorded responses, with the code that a run uses.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use hyperscale_expr::{
    Budget, EvalError, Evaluate as _, Names, PatternKind, ResponseFields, Scope, WorkflowNames,
    compile_condition,
};
use hyperscale_model::SplitMix;
use hyperscale_plan::CaptureFrom;
use hyperscale_plan::expr::{Expr, Function, Value, Var};
use hyperscale_plan::limits::{JSON_PATHS_MAX, REGEXES_MAX};

use crate::capture::Source;
use crate::correlate::response::Response;
use crate::request::Request;

/// Number of patterns of each kind that are left for other expressions, and for the user's edits.
const PATTERNS_SPARE: usize = 16;

/// A condition that does not compile, or that cannot read a response, is neither true nor false.
pub(super) struct Prover {
    /// The test's patterns, so that no check is added beyond their limits.
    patterns: RefCell<BTreeMap<PatternKind, BTreeSet<String>>>,
}

impl Prover {
    /// Starts with the patterns that the requests already use.
    pub(super) fn new(requests: &[Request]) -> Self {
        let mut patterns: BTreeMap<PatternKind, BTreeSet<String>> = BTreeMap::new();

        for capture in requests.iter().flat_map(|request| &request.captures) {
            let Source::Response(from) = &capture.from else { continue };
            let (kind, pattern) = match from {
                CaptureFrom::Regex(regex) | CaptureFrom::HeaderRegex(_, regex) => {
                    (PatternKind::Regex, regex)
                }
                CaptureFrom::Json(path) => (PatternKind::Json, path),
                CaptureFrom::Css(selector) => (PatternKind::Css, selector),
                _ => continue,
            };
            patterns.entry(kind).or_default().insert(pattern.clone());
        }
        for form in requests.iter().filter_map(|request| request.submit.as_ref()) {
            patterns.entry(PatternKind::Css).or_default().insert(form.selector.clone());
        }
        Self { patterns: RefCell::new(patterns) }
    }

    /// Whether a condition can become a check: the response meets it, and the test has room for
    /// its patterns, which then count as used.
    pub(super) fn admit(&self, condition: &str, response: &Response<'_>) -> bool {
        compile(condition).is_some_and(|expr| {
            evaluate(&expr, response) == Some(true) && self.reserve_patterns(&expr)
        })
    }

    /// Returns the conditions that [`Self::admit`] accepts.
    pub(super) fn admit_all(
        &self,
        mut conditions: Vec<String>,
        response: &Response<'_>,
    ) -> Vec<String> {
        conditions.retain(|condition| self.admit(condition, response));
        conditions
    }

    fn reserve_patterns(&self, expr: &Expr) -> bool {
        let (kind, limit, arguments) = match expr {
            Expr::Call(Function::Matches, arguments) => {
                (PatternKind::Regex, REGEXES_MAX, arguments)
            }
            Expr::Call(Function::Json, arguments) => (PatternKind::Json, JSON_PATHS_MAX, arguments),
            Expr::Call(Function::Css | Function::CssAll, arguments) => {
                (PatternKind::Css, JSON_PATHS_MAX, arguments)
            }
            _ => return expr.children().into_iter().all(|child| self.reserve_patterns(child)),
        };
        let Some(Expr::Literal(pattern)) = arguments.last() else { return false };
        let pattern = pattern.to_string();

        let mut patterns = self.patterns.borrow_mut();
        let known = patterns.entry(kind).or_default();
        known.contains(&pattern) || (known.len() + PATTERNS_SPARE < limit && known.insert(pattern))
    }
}

/// Whether a check with this condition would fail on the response.
pub(super) fn is_false(condition: &str, response: &Response<'_>) -> bool {
    compile(condition).and_then(|expr| evaluate(&expr, response)) == Some(false)
}

/// Whether a check with this condition would pass on the response.
pub(super) fn is_true(condition: &str, response: &Response<'_>) -> bool {
    compile(condition).and_then(|expr| evaluate(&expr, response)) == Some(true)
}

fn evaluate(condition: &Expr, response: &Response<'_>) -> Option<bool> {
    condition.is_true(&mut RecordedScope { response, random: SplitMix::new(0) }).ok()
}

fn compile(condition: &str) -> Option<Expr> {
    let runtime = WorkflowNames::default();
    let names = Names {
        vars: &BTreeMap::new(),
        env: &BTreeMap::new(),
        runtime: Some(&runtime),
        declared: &BTreeSet::new(),
        response: true,
        budget: &Budget::default(),
    };
    compile_condition(condition, &names).ok()
}

struct RecordedScope<'a> {
    response: &'a dyn ResponseFields,
    random: SplitMix,
}

impl Scope for RecordedScope<'_> {
    fn variable(&self, _: &Var) -> Result<Value, EvalError> {
        Err(EvalError("a recording has no variables".to_owned()))
    }

    fn response(&self) -> Option<&dyn ResponseFields> {
        Some(self.response)
    }

    fn random(&mut self) -> &mut SplitMix {
        &mut self.random
    }
}
