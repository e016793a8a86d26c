//! Translates Postman's scripts into the expressions of a test file.
//!
//! The [`Translator`] executes a script symbolically: in place of each value, it computes a
//! [`JsValue`], which has the expression that gives the value when the test runs. Assertions become
//! checks. An assignment to one of Postman's variables becomes a `set` step before the request, or
//! a capture after it. For example,
//!
//! ```text
//! const cart = pm.response.json().cart;
//! pm.environment.set("id", cart.id);
//! ```
//!
//! becomes a capture of `json("$.cart.id")`. JavaScript would throw if the body were not JSON or
//! had no `cart`, and would skip the rest of the script. So both conditions become checks, and the
//! capture keeps the variable's old value unless they are true.
//!
//! In this module and those below it, `None` means that a piece of code cannot be translated.

mod assertion;
mod assignment;
mod call;
mod comparison;
mod evaluate;
mod statement;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use oxc::allocator::Allocator;
use oxc::parser::{ParseOptions, Parser};
use oxc::span::SourceType;

use self::value::{JSON_ROOT, JsValue, json_is_not_null};
use super::collection::Phase;
use super::scope::{VariableAccess, record_accesses};
use crate::capture::Check;
use crate::expression::{negated, reads_variable, without_parentheses};
use crate::model::Test;
use crate::request::Request;
use crate::step::Step;

/// Limits the parser's recursion on brackets and chains; see [`crate::STACK_BYTES`].
const CODE_BYTES_MAX: usize = 64 << 10;

/// The reason why a script or one of its statements has no faithful translation.
#[derive(Debug, thiserror::Error)]
enum ScriptError {
    #[error("left out: a script that is too long, or not valid JavaScript")]
    Unparsable,
    #[error("a statement of a {phase} script is not translated")]
    UnsupportedStatement { phase: Phase },
    #[error("a statement of a {phase} script can give another result")]
    InexactStatement { phase: Phase },
}

/// The result of translating one statement, or of failing to parse a script.
struct Outcome {
    /// Location in the collection, for the report.
    place: String,
    result: Result<(), ScriptError>,
}

/// The translated scripts of one phase of a request. The caller may apply or discard them.
pub(super) struct Translation {
    /// A copy of the request, with the checks, captures, and headers from the scripts.
    request: Request,
    /// The steps to run before the request.
    steps: Vec<Step>,
    accesses: Vec<VariableAccess>,
    outcomes: Vec<Outcome>,
}

impl Translation {
    /// Whether every statement does the same as in Postman.
    pub(super) fn is_complete(&self) -> bool {
        self.outcomes.iter().all(|outcome| outcome.result.is_ok())
    }

    pub(super) fn has_unparsable_script(&self) -> bool {
        self.outcomes.iter().any(|outcome| matches!(outcome.result, Err(ScriptError::Unparsable)))
    }

    /// Updates the request, counts the statements in the report, and returns the further steps.
    pub(super) fn apply(self, test: &mut Test<'_>, request: &mut Request) -> Vec<Step> {
        record_accesses(test, &request.place, &self.accesses);
        for outcome in self.outcomes {
            test.report.count_element(&outcome.place, outcome.result);
        }

        *request = self.request;
        self.steps
    }
}

/// Translates as many statements of the scripts as possible.
pub(super) fn translate(
    test: &mut Test<'_>,
    changed_variables: &BTreeSet<String>,
    request: &Request,
    scripts: &[String],
    phase: Phase,
) -> Translation {
    let mut output = Translation {
        request: request.clone(),
        steps: Vec::new(),
        accesses: Vec::new(),
        outcomes: Vec::new(),
    };

    for code in scripts {
        Translator::new(test, changed_variables, phase, code, &mut output).translate_script();
    }
    output
}

/// The state of the symbolic execution of one script.
struct Translator<'t, 'o> {
    test: &'t mut Test<'o>,
    /// The variables that any script of the collection changes.
    changed_variables: &'t BTreeSet<String>,
    phase: Phase,
    code: &'t str,
    output: &'t mut Translation,

    /// The script's JavaScript variables. `None` means that the value is not known.
    locals: BTreeMap<String, Option<JsValue>>,
    /// The conditions of the `if` statements around the current statement.
    branch_conditions: Vec<String>,
    /// Conditions that are true at the current statement, because the script would have thrown
    /// earlier otherwise.
    assumptions: Vec<String>,
    /// The name of the enclosing `pm.test`.
    test_name: Option<String>,

    /// The JSON paths of the response that must not be `null`, or the current statement throws.
    required_paths: Vec<String>,
    /// Whether the current statement is certain to give the same result as in Postman.
    is_exact: bool,
    /// Within an assertion, a value of an unexpected type causes a failure in both tools. So an
    /// operation need not be exact for all types there.
    is_in_assertion: bool,
}

impl<'t, 'o> Translator<'t, 'o> {
    fn new(
        test: &'t mut Test<'o>,
        changed_variables: &'t BTreeSet<String>,
        phase: Phase,
        code: &'t str,
        output: &'t mut Translation,
    ) -> Self {
        Self {
            test,
            changed_variables,
            phase,
            code,
            output,

            locals: BTreeMap::new(),
            branch_conditions: Vec::new(),
            assumptions: Vec::new(),
            test_name: None,

            required_paths: Vec::new(),
            is_exact: true,
            is_in_assertion: false,
        }
    }

    fn translate_script(mut self) {
        if self.code.len() <= CODE_BYTES_MAX {
            // Postman runs a script as the body of a function.
            let options =
                ParseOptions { allow_return_outside_function: true, ..ParseOptions::default() };
            let allocator = Allocator::default();
            let parser = Parser::new(&allocator, self.code, SourceType::cjs());

            let parsed = parser.with_options(options).parse();
            if !parsed.fatal_error && parsed.diagnostics.is_empty() {
                self.translate_statements(&parsed.program.body);
                return;
            }
        }

        let place = self.output.request.place.clone();
        self.output.outcomes.push(Outcome { place, result: Err(ScriptError::Unparsable) });
    }

    /// Adds a check to the request. A pre-request script cannot have one, as it has no response.
    fn add_check(&mut self, name: Option<String>, condition: &str) -> Option<()> {
        if self.phase == Phase::BeforeRequest {
            return None;
        }

        let condition = without_parentheses(&self.limited_to_branch(condition)).to_owned();
        let request = &mut self.output.request;
        let is_after_capture =
            request.captures.iter().any(|capture| reads_variable(&condition, &capture.name));
        request.checks.push(Check { name, condition, is_after_capture });
        Some(())
    }

    /// Records that the script throws at this point unless the condition is true.
    fn assume(&mut self, condition: &str) {
        let condition = self.limited_to_branch(condition);
        if !self.assumptions.contains(&condition) {
            self.assumptions.push(condition);
        }
    }

    /// Adds a check for each required path that has none yet.
    fn check_required_paths(&mut self) -> Option<()> {
        for path in std::mem::take(&mut self.required_paths) {
            let condition = json_is_not_null(&path);
            if self.assumptions.contains(&condition)
                || self.assumptions.contains(&self.limited_to_branch(&condition))
            {
                continue;
            }

            let name = match &self.test_name {
                Some(test_name) => test_name.clone(),
                None if path == JSON_ROOT => "is JSON".to_owned(),
                None => format!("has {path}"),
            };
            self.add_check(Some(name), &condition)?;
            self.assume(&condition);
        }
        Some(())
    }

    /// Extends a condition so that it is also true if the current branch is not taken.
    fn limited_to_branch(&self, condition: &str) -> String {
        if self.branch_conditions.is_empty() {
            return condition.to_owned();
        }

        let not_taken: Vec<String> =
            self.branch_conditions.iter().map(|branch| negated(branch)).collect();
        format!("({} || {condition})", not_taken.join(" || "))
    }
}
