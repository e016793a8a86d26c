//! Statements of Postman's scripts as expressions: tests become checks, and variables that are set
//! become captures. A statement runs only if those before it have not thrown, so what they need
//! becomes a condition of it.

use std::collections::{BTreeMap, BTreeSet};

use oxc::allocator::Allocator;
use oxc::ast::ast::{
    ArrowFunctionBody, AssignmentOperator, AssignmentTarget, BindingPattern, CallExpression,
    Expression, ObjectPropertyKind, Statement,
};
use oxc::parser::{ParseOptions, Parser};
use oxc::span::{GetSpan as _, SourceType};

use super::scope::{Access, note_accesses, scope_of};
use super::value::{Value, argument};
use crate::capture::{Capture, Check, Otherwise};
use crate::expression::{
    negated, reads_status, reads_variable, string_literal, variable, variables_in,
    without_parentheses,
};
use crate::model::Test;
use crate::names::{is_jwt, is_secret};
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;

/// Limits the parser's recursion on brackets and chains; see [`crate::STACK_BYTES`].
const CODE_BYTES_MAX: usize = 64 << 10;
/// Maximum length of the conditions of one statement.
const CONDITION_BYTES_MAX: usize = 600;

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Script<'s, 'o> {
    pub(super) test: &'s mut Test<'o>,
    pub(super) request: Request,
    /// The variables that any script of the collection changes.
    changed: &'s BTreeSet<String>,
    /// Steps before the request.
    steps: Vec<Step>,
    is_before: bool,
    /// The script's own variables; `None` for one whose value is not known.
    pub(super) bound: BTreeMap<String, Option<Value>>,
    /// The conditions of the `if`s around the statement.
    conditions: Vec<String>,
    /// Conditions that nothing has thrown so far.
    passed: Vec<String>,
    /// The paths of JSON that the statement reads a member of.
    pub(super) needs: Vec<String>,
    pub(super) accesses: Vec<(String, Access, usize)>,
    /// The name of the enclosing `pm.test`.
    name: Option<String>,
    code: String,
    /// Each statement by its place, with the reason if it is not translated.
    results: Vec<(String, Result<(), String>)>,
    /// Unset if it is not JavaScript.
    pub(super) is_valid: bool,
    /// Unset if the statement can give another result than in Postman.
    pub(super) is_exact: bool,
    /// Set within an assertion, where a value of an unexpected type fails in both tools.
    pub(super) is_lenient: bool,
}

/// A check on the status replaces the default rule for failed statuses. Restores that rule if all
/// such checks are conditional, and ends it if a `script` step tests the status.
pub(super) fn guard_status(request: &mut Request, is_tested_later: bool) {
    let mut reads = request.checks.iter().filter(|it| reads_status(&it.condition)).peekable();
    if is_tested_later {
        request.checks.push("status >= 100".to_owned().into());
    } else if reads.peek().is_some()
        && reads.all(|it| it.condition.starts_with("!(") && it.condition.contains("||"))
    {
        request.checks.push("status < 400".to_owned().into());
    }
}

impl<'s, 'o> Script<'s, 'o> {
    pub(super) fn new(
        test: &'s mut Test<'o>,
        changed: &'s BTreeSet<String>,
        request: Request,
        is_before: bool,
    ) -> Self {
        Self {
            test,
            request,
            changed,
            steps: Vec::new(),
            is_before,
            bound: BTreeMap::new(),
            conditions: Vec::new(),
            passed: Vec::new(),
            needs: Vec::new(),
            accesses: Vec::new(),
            name: None,
            code: String::new(),
            results: Vec::new(),
            is_valid: true,
            is_exact: true,
            is_lenient: false,
        }
    }

    pub(super) fn translate(&mut self, code: &str) {
        let allocator = Allocator::default();
        let options =
            ParseOptions { allow_return_outside_function: true, ..ParseOptions::default() };
        let parsed = (code.len() <= CODE_BYTES_MAX).then(|| {
            Parser::new(&allocator, code, SourceType::cjs()).with_options(options).parse()
        });
        (self.code, self.bound, self.passed) = (code.to_owned(), BTreeMap::new(), Vec::new());
        match parsed.filter(|parsed| !parsed.panicked && parsed.diagnostics.is_empty()) {
            Some(parsed) => self.statements(&parsed.program.body),
            None => {
                self.is_valid = false;
                let why = "left out: a script that is too long, or not valid JavaScript".to_owned();
                self.results.push((self.request.place.clone(), Err(why)));
            }
        }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.results.iter().all(|(_, result)| result.is_ok())
    }

    /// Lists what is not translated. Returns the request, and the steps before it.
    pub(super) fn finish(self) -> (Request, Vec<Step>) {
        note_accesses(self.test, &self.request.place, &self.accesses);
        self.results
            .into_iter()
            .for_each(|(place, result)| self.test.report.count_element(&place, result));
        (self.request, self.steps)
    }

    /// Whether an expression is a variable that always holds text.
    pub(super) fn is_text(&self, expr: &str) -> bool {
        variables_in(expr).next().is_some_and(|name| {
            self.test.variables.contains_key(&name)
                && !self.changed.contains(&name)
                && expr.starts_with(crate::expression::VARIABLE_START)
        })
    }

    /// A condition that holds, or that the `if`s around it do not.
    fn within_ifs(&self, condition: &str) -> String {
        let unless: Vec<String> = self.conditions.iter().map(|it| negated(it)).collect();
        match unless.is_empty() {
            true => condition.to_owned(),
            false => format!("({} || {condition})", unless.join(" || ")),
        }
    }

    fn check(&mut self, name: Option<&str>, condition: &str) -> Option<()> {
        let condition = without_parentheses(&self.within_ifs(condition)).to_owned();
        let is_after_capture =
            self.request.captures.iter().any(|it| reads_variable(&condition, &it.name));
        let name = name.or(self.name.as_deref()).map(str::to_owned);
        (!self.is_before)
            .then(|| self.request.checks.push(Check { name, condition, is_after_capture }))
    }

    /// Notes a condition without which the script throws.
    fn assume(&mut self, condition: &str) {
        let condition = self.within_ifs(condition);
        if !self.passed.contains(&condition) {
            self.passed.push(condition);
        }
    }

    /// Adds checks for what the statement has needed so far.
    fn check_needs(&mut self) -> Option<()> {
        for path in std::mem::take(&mut self.needs) {
            let condition = format!("json({}) != null", string_literal(&path));
            if !self.passed.contains(&condition)
                && !self.passed.contains(&self.within_ifs(&condition))
            {
                let own = if path == "$" { "is JSON".to_owned() } else { format!("has {path}") };
                self.check(Some(&self.name.clone().unwrap_or(own)), &condition)?;
                self.assume(&condition);
            }
        }
        Some(())
    }

    fn set(&mut self, name: &str, value: &Value) -> Option<()> {
        let expr = match value.fixed() {
            // Postman resolves it each time that the variable is sent.
            Some(fixed) if fixed.contains("{{") && fixed != self.test.unset_variable_text(name) => {
                return None;
            }
            Some(fixed)
                if !fixed.is_empty()
                    && !fixed.contains("{{")
                    && (is_secret(name) || is_jwt(fixed)) =>
            {
                self.test.declare_secret(name, Some(fixed))
            }
            _ => without_parentheses(&value.expr()?).to_owned(),
        };
        self.check_needs()?;
        // An expression that reads JSON has no value if the body is none.
        let is_implied = |it: &&String| *it == "json(\"$\") != null" && expr.starts_with("json(");
        let guards: Vec<&String> =
            self.passed.iter().filter(|it| !is_implied(it)).chain(&self.conditions).collect();
        let guard = guards.iter().map(|it| it.as_str()).collect::<Vec<_>>().join(" && ");
        let is_set = self.request.captures.iter().any(|it| it.name == name);
        let is_read_late = self
            .request
            .checks
            .iter()
            .any(|it| it.is_after_capture && reads_variable(&it.condition, name));
        self.is_exact &= guard.len() < CONDITION_BYTES_MAX
            && !is_read_late
            && !is_set
            && !reads_variable(&guard, name);
        // What was read from the variable is outdated.
        for value in self.bound.values_mut() {
            value.take_if(|it| it.expr().is_some_and(|expr| reads_variable(&expr, name)));
        }
        match (self.is_before, guard.is_empty()) {
            (true, true) => self.steps.push(Step::Set { variable: name.to_owned(), value: expr }),
            (true, false) => self.steps.push(Step::If {
                condition: guard,
                steps: vec![Step::Set { variable: name.to_owned(), value: expr }],
            }),
            (false, is_certain) => {
                let expr = if is_certain {
                    expr
                } else {
                    format!("{guard} ? {expr} : {}", variable(name))
                };
                Capture::value(name, expr, Otherwise::Keep).add_to(&mut self.request.captures);
            }
        }
        Some(())
    }

    /// Binds a script variable. One that is random, or set in an `if`, needs a variable of the test.
    fn bind(&mut self, name: &str, mut value: Option<Value>) -> Option<()> {
        let is_random = value.as_ref().and_then(Value::expr).is_some_and(|it| {
            ["fake(", "uuid(", "random_", "pick(", "now"].iter().any(|call| it.contains(call))
        });
        let own = format!("{name}\n");
        let earlier = self
            .bound
            .get(name)
            .cloned()
            .flatten()
            .filter(|_| self.is_before && !self.conditions.is_empty());
        if let Some((earlier, new)) = earlier.zip(value.clone()) {
            let conditions = std::mem::take(&mut self.conditions);
            let kept = self.set(&own, &earlier);
            self.conditions = conditions;
            let chosen =
                kept.and_then(|()| self.set(&own, &new)).map(|()| Value::Other(variable(&own)));
            self.bound.insert(name.to_owned(), chosen.clone());
            return chosen.map(drop);
        }
        if is_random && let Some(random) = value {
            value = self.set(&own, &random).map(|()| match random {
                Value::Number(_) => Value::Number(variable(&own)),
                _ => Value::Text(Text::placeholder(variable(&own))),
            });
        }
        // After the `if` or the test, its value would depend on the course.
        let is_certain = self.conditions.is_empty() && self.name.is_none();
        value.take_if(|_| self.bound.contains_key(name) && !is_certain);
        self.bound.insert(name.to_owned(), value.clone());
        value.map(drop)
    }

    /// The name and the value in `pm.request.headers.add({ key, value })`.
    fn header(&mut self, call: &CallExpression<'_>) -> Option<(String, Text)> {
        let Expression::ObjectExpression(object) = argument(call, 0)? else { return None };
        let mut property = |name: &str| {
            object.properties.iter().find_map(|it| match it {
                ObjectPropertyKind::ObjectProperty(it) if it.key.is_specific_static_name(name) => {
                    self.value(&it.value)
                }
                _ => None,
            })
        };
        let (name, value) = (property("key")?, property("value")?.text()?);
        let resolved =
            |it: &str| super::template::template(it, &self.request.place, &mut self.test.report);
        Some((name.fixed()?.to_owned(), value.map_literals(resolved)))
    }

    fn act(&mut self, name: &str, call: &CallExpression<'_>) -> Option<()> {
        let changes_request = self.is_before && self.conditions.is_empty();
        match name {
            _ if let Some(scope) = scope_of(name, Access::Set) => {
                let (variable, mut value) = (self.argument(call, 0)?, self.argument(call, 1)?);
                let variable = variable.fixed()?;
                self.accesses.push((variable.to_owned(), Access::Set, scope));
                if name.starts_with("postman.") && !matches!(value, Value::Text(_)) {
                    let expr = value.expr()?;
                    value = Value::Other(format!(
                        "json_encode({expr}).matches(\"^(-?[1-9][0-9]*|true|false)$\") ? string({expr}) : {expr}"
                    ));
                }
                self.set(variable, &value)
            }
            _ if let Some(scope) = scope_of(name, Access::Unset) => {
                let name = self.argument(call, 0)?;
                self.accesses.push((name.fixed()?.to_owned(), Access::Unset, scope));
                self.set(
                    name.fixed()?,
                    &Value::Text(self.test.unset_variable_text(name.fixed()?).as_str().into()),
                )
            }
            "pm.request.headers.remove" if changes_request => {
                let name = self.argument(call, 0)?;
                self.request.remove_header(name.fixed()?);
                Some(())
            }
            "pm.request.headers.add" | "pm.request.headers.upsert" if changes_request => {
                let (header, value) = self.header(call)?;
                if name.ends_with("upsert") {
                    self.request.remove_header(&header);
                }
                self.request.add_header(&header, value).ok()
            }
            _ => None,
        }
    }

    fn expression(&mut self, expression: &Expression<'_>) -> Option<()> {
        if let Expression::CallExpression(call) = expression
            && let Some(Value::Builtin(name)) = self.value(&call.callee)
            && !name.starts_with("pm.response.to")
        {
            return self.act(&name, call);
        }
        let Expression::AssignmentExpression(assignment) = expression else {
            self.is_lenient = true;
            let condition = self.assertion(expression);
            self.is_lenient = false;
            let condition = condition?;
            // The condition fails by itself where a member cannot be read.
            self.needs.clear();
            self.check(None, &condition)?;
            self.assume(&condition);
            return Some(());
        };
        let value = self
            .value(&assignment.right)
            .filter(|_| assignment.operator == AssignmentOperator::Assign);
        match &assignment.left {
            AssignmentTarget::AssignmentTargetIdentifier(name) => {
                self.bind(name.name.as_str(), value)
            }
            AssignmentTarget::ComputedMemberExpression(it) if it.object.is_specific_id("tests") => {
                let (name, condition) = (self.value(&it.expression)?, value?.truth()?);
                self.check_needs()?;
                self.is_exact &= !self.bound.contains_key(&format!("tests[{}]", name.fixed()?));
                self.bound.insert(
                    format!("tests[{}]", name.fixed()?),
                    Some(Value::Truth(condition.clone())),
                );
                self.check(name.fixed(), &condition)
            }
            _ => None,
        }
    }

    /// Translates the statements within a test or an `if`. `None` if the statement is neither, or
    /// not usable.
    fn inner(&mut self, statement: &Statement<'_>) -> Option<()> {
        match statement {
            Statement::BlockStatement(block) => self.statements(&block.body),
            Statement::EmptyStatement(_) => {}
            Statement::IfStatement(it) => {
                let condition = self.value(&it.test)?.truth()?;
                self.check_needs().filter(|()| self.is_exact)?;
                let otherwise = negated(&condition);
                for (condition, branch) in
                    [(condition, Some(&it.consequent)), (otherwise, it.alternate.as_ref())]
                {
                    self.conditions.push(condition);
                    self.statements(branch.map_or(&[], std::slice::from_ref));
                    self.conditions.pop();
                }
            }
            Statement::ExpressionStatement(it) => {
                let Expression::CallExpression(call) = &it.expression else { return None };
                let Value::Builtin(callee) = self.value(&call.callee)? else { return None };
                if callee.starts_with("console.") {
                    // Its arguments can throw.
                    (0..call.arguments.len()).for_each(|at| drop(self.argument(call, at)));
                    return self.check_needs();
                }
                let name = self.argument(call, 0).filter(|_| callee == "pm.test")?;
                let outer = self.name.replace(name.fixed().unwrap_or("test").to_owned());
                let (passed, bound) = (self.passed.len(), self.bound.clone());
                let done = match argument(call, 1) {
                    Some(Expression::FunctionExpression(it)) => {
                        it.body.as_ref().map(|body| self.statements(&body.statements))
                    }
                    Some(Expression::ArrowFunctionExpression(it)) => match &it.body {
                        ArrowFunctionBody::FunctionBody(body) => {
                            self.statements(&body.statements);
                            Some(())
                        }
                        body => body
                            .as_expression()
                            .and_then(|it| self.expression(it))
                            .and_then(|()| self.check_needs())
                            .filter(|()| self.is_exact),
                    },
                    _ => None,
                };
                self.name = outer;
                self.passed.truncate(passed);
                // Its declarations end with it, and its assignments may not have run.
                let kept = |(name, value): (String, Option<Value>)| {
                    let is_same = self.bound.get(&name) == Some(&value);
                    (name, value.filter(|_| is_same))
                };
                self.bound = bound.into_iter().map(kept).collect();
                return done;
            }
            _ => return None,
        }
        Some(())
    }

    fn statement(&mut self, statement: &Statement<'_>) -> Option<()> {
        match statement {
            Statement::ExpressionStatement(it) => self.expression(&it.expression),
            Statement::VariableDeclaration(all) => {
                let results = all.declarations.iter().map(|it| {
                    let value =
                        it.init.as_ref().map_or(Some(Value::Undefined), |init| self.value(init));
                    match &it.id {
                        BindingPattern::BindingIdentifier(name) => {
                            self.bound.remove(name.name.as_str());
                            self.bind(name.name.as_str(), value)
                        }
                        // Destructured members keep their names, such as `Property`.
                        _ => (value? == Value::Builtin("collection".to_owned())).then_some(()),
                    }
                });
                results.collect::<Vec<_>>().into_iter().collect()
            }
            _ => None,
        }
    }

    fn statements(&mut self, statements: &[Statement<'_>]) {
        for statement in statements {
            (self.is_exact, self.needs) = (true, Vec::new());
            if self.inner(statement).is_some() {
                continue;
            }
            (self.is_exact, self.needs) = (true, Vec::new());
            let kind = if self.is_before { "pre-request" } else { "test" };
            let before = self
                .code
                .get(..usize::try_from(statement.span().start).unwrap_or(0))
                .unwrap_or_default();
            let place =
                format!("{}, line {}", self.request.place, before.matches('\n').count() + 1);
            let result = match self.statement(statement).and_then(|()| self.check_needs()) {
                Some(()) if self.is_exact => Ok(()),
                Some(()) => Err(format!("a statement of a {kind} script can give another result")),
                None => Err(format!("a statement of a {kind} script is not translated")),
            };
            self.results.push((place, result));
        }
    }
}
