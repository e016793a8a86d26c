//! Translates the statements of a script, and records an outcome for each.
//!
//! A function returns `None` if it cannot translate its code. Evaluating an expression has two side
//! effects on the translator. It clears `is_exact` if the translation can differ from JavaScript,
//! and it adds to `required_paths` the parts of the response without which JavaScript would throw.
//! `check_required_paths` turns those into checks.

use oxc::ast::ast::{
    ArrowFunctionBody, AssignmentExpression, AssignmentOperator, AssignmentTarget, BindingPattern,
    CallExpression, Expression, IfStatement, ObjectExpression, ObjectPropertyKind, Statement,
    VariableDeclarator,
};
use oxc::span::GetSpan as _;

use super::call::{COLLECTION_MODULE, argument};
use super::evaluate::legacy_test_local;
use super::value::JsValue;
use super::{Outcome, ScriptError, Translator};
use crate::expression::negated;
use crate::postman::collection::Phase;
use crate::postman::scope::{AccessKind, Accessor};
use crate::text::Text;

impl Translator<'_, '_> {
    pub(super) fn translate_statements(&mut self, statements: &[Statement<'_>]) {
        for statement in statements {
            self.translate_statement(statement);
        }
    }

    fn translate_statement(&mut self, statement: &Statement<'_>) {
        self.begin_attempt();
        if self.translate_structure(statement).is_some() {
            return;
        }

        self.begin_attempt();
        let translated =
            self.translate_simple_statement(statement).and_then(|()| self.check_required_paths());
        let result = match translated {
            Some(()) if self.is_exact => Ok(()),
            Some(()) => Err(ScriptError::InexactStatement { phase: self.phase }),
            None => Err(ScriptError::UnsupportedStatement { phase: self.phase }),
        };

        let place = self.place_of(statement);
        self.output.outcomes.push(Outcome { place, result });
    }

    fn begin_attempt(&mut self) {
        self.is_exact = true;
        self.required_paths.clear();
    }

    fn place_of(&self, statement: &Statement<'_>) -> String {
        let offset = usize::try_from(statement.span().start).unwrap_or(0);
        let line = self.code.get(..offset).unwrap_or_default().matches('\n').count() + 1;
        format!("{}, line {line}", self.output.request.place)
    }

    /// Translates a statement that needs no outcome of its own, because it only contains other
    /// statements or only logs: a block, an `if`, a `pm.test`, or a call such as `console.log`.
    fn translate_structure(&mut self, statement: &Statement<'_>) -> Option<()> {
        match statement {
            Statement::EmptyStatement(_) => {}
            Statement::BlockStatement(block) => self.translate_statements(&block.body),
            Statement::IfStatement(statement) => self.translate_if(statement)?,
            Statement::ExpressionStatement(statement)
                if let Expression::CallExpression(call) = &statement.expression =>
            {
                self.translate_test_or_log(call)?;
            }
            _ => return None,
        }
        Some(())
    }

    fn translate_if(&mut self, statement: &IfStatement<'_>) -> Option<()> {
        let condition = self.evaluate(&statement.test)?.truthy_condition()?;
        self.check_required_paths()?;
        if !self.is_exact {
            return None;
        }

        self.translate_branch(condition.clone(), &statement.consequent);
        if let Some(alternate) = &statement.alternate {
            self.translate_branch(negated(&condition), alternate);
        }
        Some(())
    }

    fn translate_branch(&mut self, condition: String, body: &Statement<'_>) {
        self.branch_conditions.push(condition);
        self.translate_statement(body);
        self.branch_conditions.pop();
    }

    fn translate_test_or_log(&mut self, call: &CallExpression<'_>) -> Option<()> {
        let JsValue::Builtin(function) = self.evaluate(&call.callee)? else { return None };

        // The test logs nothing, but evaluating the arguments can still throw.
        if function.starts_with("console.") {
            for index in 0..call.arguments.len() {
                self.evaluate_argument(call, index);
            }
            return self.check_required_paths();
        }

        let name = self.evaluate_argument(call, 0)?;
        if function != "pm.test" {
            return None;
        }
        self.translate_test(name.as_literal().unwrap_or("test"), argument(call, 1)?)
    }

    /// Translates `pm.test(name, callback)`. The checks within it get its name.
    fn translate_test(&mut self, name: &str, callback: &Expression<'_>) -> Option<()> {
        let outer_name = self.test_name.replace(name.to_owned());
        let outer_assumption_count = self.assumptions.len();
        let mut outer_locals = self.locals.clone();

        let result = self.translate_callback(callback);

        // `pm.test` catches exceptions, so later statements run even if its assertions have failed.
        self.test_name = outer_name;
        self.assumptions.truncate(outer_assumption_count);

        // The callback's declarations end with it. An outer variable that it has assigned is now
        // unknown, because the callback may have thrown before the assignment.
        for (local, value) in &mut outer_locals {
            if self.locals.get(local) != Some(value) {
                *value = None;
            }
        }
        self.locals = outer_locals;
        result
    }

    fn translate_callback(&mut self, callback: &Expression<'_>) -> Option<()> {
        let body = match callback {
            Expression::FunctionExpression(function) => function.body.as_ref()?,
            Expression::ArrowFunctionExpression(arrow) => match &arrow.body {
                ArrowFunctionBody::FunctionBody(body) => body,
                // `() => expression` has no statement that could be reported as inexact.
                concise_body => {
                    self.translate_expression_statement(concise_body.as_expression()?)?;
                    self.check_required_paths()?;
                    return self.is_exact.then_some(());
                }
            },
            _ => return None,
        };

        self.translate_statements(&body.statements);
        Some(())
    }

    fn translate_simple_statement(&mut self, statement: &Statement<'_>) -> Option<()> {
        match statement {
            Statement::ExpressionStatement(statement) => {
                self.translate_expression_statement(&statement.expression)
            }
            Statement::VariableDeclaration(declaration) => {
                // Later statements need all the variables, even if one of them fails.
                let mut is_translated = true;
                for declarator in &declaration.declarations {
                    is_translated &= self.translate_declarator(declarator).is_some();
                }
                is_translated.then_some(())
            }
            _ => None,
        }
    }

    fn translate_declarator(&mut self, declarator: &VariableDeclarator<'_>) -> Option<()> {
        let value = match &declarator.init {
            Some(initializer) => self.evaluate(initializer),
            None => Some(JsValue::Undefined),
        };

        if let BindingPattern::BindingIdentifier(identifier) = &declarator.id {
            self.locals.remove(identifier.name.as_str());
            return self.assign_local(identifier.name.as_str(), value);
        }

        // The only supported pattern is `const { Property } = require("postman-collection")`. It
        // needs no local, because an unknown name such as `Property` is taken for a builtin.
        value?.is_builtin(COLLECTION_MODULE).then_some(())
    }

    /// Translates an assignment, a call that changes something, or an assertion.
    fn translate_expression_statement(&mut self, expression: &Expression<'_>) -> Option<()> {
        match expression {
            Expression::AssignmentExpression(assignment) => self.translate_assignment(assignment),
            Expression::CallExpression(call)
                if let Some(JsValue::Builtin(function)) = self.evaluate(&call.callee)
                    && !function.starts_with("pm.response.to") =>
            {
                self.translate_mutating_call(&function, call)
            }
            _ => self.translate_assertion(expression),
        }
    }

    fn translate_assertion(&mut self, expression: &Expression<'_>) -> Option<()> {
        self.is_in_assertion = true;
        let condition = self.assertion_condition(expression);
        self.is_in_assertion = false;
        let condition = condition?;

        // The condition already fails if a part of the response is missing.
        self.required_paths.clear();
        self.add_check(self.test_name.clone(), &condition)?;
        self.assume(&condition);
        Some(())
    }

    fn translate_assignment(&mut self, assignment: &AssignmentExpression<'_>) -> Option<()> {
        // After an operator such as `+=`, the value of the variable is unknown.
        let right = self.evaluate(&assignment.right);
        let value = if assignment.operator == AssignmentOperator::Assign { right } else { None };

        match &assignment.left {
            AssignmentTarget::AssignmentTargetIdentifier(identifier) => {
                self.assign_local(identifier.name.as_str(), value)
            }
            AssignmentTarget::ComputedMemberExpression(member)
                if member.object.is_specific_id("tests") =>
            {
                let name = self.evaluate(&member.expression)?;
                self.translate_legacy_test(&name, &value?)
            }
            _ => None,
        }
    }

    /// Translates `tests["name"] = value`, the older form of a test. It does not throw if it fails.
    fn translate_legacy_test(&mut self, name: &JsValue, value: &JsValue) -> Option<()> {
        let condition = value.truthy_condition()?;
        self.check_required_paths()?;
        let name = name.as_literal()?;

        // In Postman, a second result for a name replaces the first, but the test checks both.
        let result = JsValue::Boolean(condition.clone());
        let is_repeated = self.locals.insert(legacy_test_local(name), Some(result)).is_some();
        if is_repeated {
            self.is_exact = false;
        }
        self.add_check(Some(name.to_owned()), &condition)
    }

    /// Translates a call that changes one of Postman's variables, or a header of the request.
    fn translate_mutating_call(&mut self, function: &str, call: &CallExpression<'_>) -> Option<()> {
        let Some(accessor) = Accessor::parse(function) else {
            return self.translate_header_call(function, call);
        };

        match accessor.kind {
            AccessKind::Set => self.translate_set_call(function, accessor, call),
            AccessKind::Unset => self.translate_unset_call(accessor, call),
            AccessKind::Get => None,
        }
    }

    fn translate_header_call(&mut self, function: &str, call: &CallExpression<'_>) -> Option<()> {
        // A step has a fixed list of headers, which cannot depend on a condition.
        if self.phase != Phase::BeforeRequest || !self.branch_conditions.is_empty() {
            return None;
        }

        match function.strip_prefix("pm.request.headers.")? {
            "remove" => {
                let name = self.evaluate_argument(call, 0)?;
                self.output.request.remove_header(name.as_literal()?);
                Some(())
            }
            method @ ("add" | "upsert") => {
                let (name, value) = self.evaluate_header(argument(call, 0)?)?;
                if method == "upsert" {
                    self.output.request.remove_header(&name);
                }
                self.output.request.add_header(&name, value).ok()
            }
            _ => None,
        }
    }

    /// Returns the name and the value of a header that is written as `{ key: …, value: … }`.
    fn evaluate_header(&mut self, header: &Expression<'_>) -> Option<(String, Text)> {
        let Expression::ObjectExpression(object) = header else { return None };
        let name = self.evaluate_property(object, "key")?;
        let value = self.evaluate_property(object, "value")?.to_text()?;
        let name = name.as_literal()?.to_owned();

        // Postman resolves the `{{variables}}` in the header when it sends the request.
        Some((name, value.map_literals(|literal| self.resolve_template(literal))))
    }

    fn evaluate_property(&mut self, object: &ObjectExpression<'_>, name: &str) -> Option<JsValue> {
        object.properties.iter().find_map(|property| match property {
            ObjectPropertyKind::ObjectProperty(property)
                if property.key.is_specific_static_name(name) =>
            {
                self.evaluate(&property.value)
            }
            _ => None,
        })
    }
}
