//! Evaluates JavaScript expressions symbolically. The resulting [`JsValue`] has an equivalent
//! expression for the test file, and `None` means that there is none.
//!
//! Evaluation also updates two fields for the current statement. It clears `is_exact` if the
//! translation can give another result than JavaScript. And it adds to `required_paths` each part
//! of the response's JSON whose members are read, because JavaScript throws if that part is
//! missing.
//!
//! A script with an inexact statement runs as JavaScript instead, if the sandbox supports it.

use oxc::ast::ast::{
    ArrayExpression, BinaryExpression, BinaryOperator, ComputedMemberExpression, Expression,
    LogicalExpression, LogicalOperator, TemplateLiteral, UnaryOperator,
};

use super::Translator;
use super::comparison::comparison;
use super::value::{JSON_ROOT, JsValue};
use crate::expression::{negated, variables_in};
use crate::names::is_number;
use crate::text::Text;

/// Below this limit, JavaScript's floating-point numbers represent every integer exactly.
const NUMBER_MAX: f64 = 1e15;

/// Returns the name under which the result of `tests["name"] = …` is kept among the script's local
/// variables. It cannot collide with a JavaScript identifier.
pub(super) fn legacy_test_local(name: &str) -> String {
    format!("tests[{name}]")
}

impl Translator<'_, '_> {
    pub(super) fn evaluate(&mut self, expression: &Expression<'_>) -> Option<JsValue> {
        match expression.without_parentheses() {
            Expression::StringLiteral(string) => {
                Some(JsValue::String(string.value.as_str()?.into()))
            }
            Expression::NumericLiteral(number) if number.value.abs() < NUMBER_MAX => {
                Some(JsValue::Number(number.value.to_string()))
            }
            Expression::BooleanLiteral(boolean) => {
                Some(JsValue::Boolean(boolean.value.to_string()))
            }
            Expression::NullLiteral(_) => Some(JsValue::Null),
            Expression::TemplateLiteral(template) => self.evaluate_template_literal(template),
            Expression::ArrayExpression(array) => self.evaluate_array(array),

            Expression::Identifier(identifier) => self.evaluate_name(identifier.name.as_str()),
            Expression::StaticMemberExpression(member) => {
                let object = self.evaluate(&member.object)?;
                self.read_member(&object, member.property.name.as_str())
            }
            Expression::ComputedMemberExpression(member) => self.evaluate_subscript(member),
            Expression::CallExpression(call) => self.evaluate_call(call),

            Expression::UnaryExpression(unary) if unary.operator == UnaryOperator::LogicalNot => {
                let condition = self.evaluate(&unary.argument)?.truthy_condition()?;
                Some(JsValue::Boolean(negated(&condition)))
            }
            Expression::BinaryExpression(binary) => self.evaluate_binary(binary),
            Expression::LogicalExpression(logical) => self.evaluate_logical(logical),
            _ => None,
        }
    }

    /// Converts a value to a string, as JavaScript does when it concatenates.
    pub(super) fn coerce_to_string(&mut self, value: &JsValue) -> Option<Text> {
        self.expect_primitive(value);
        value.to_text()
    }

    /// Marks the statement as inexact unless the value is certainly a string, a number, or a
    /// boolean. JavaScript has its own strings for other values, such as `[object Object]` and
    /// `undefined`.
    pub(super) fn expect_primitive(&mut self, value: &JsValue) {
        let is_primitive = match value {
            JsValue::String(_) | JsValue::Number(_) | JsValue::Boolean(_) => true,
            JsValue::Untyped(expr) if value.is_variable() => {
                variables_in(expr).next().is_some_and(|name| self.is_constant(&name))
            }
            _ => value.is_response_body(),
        };

        if !is_primitive && !self.is_in_assertion {
            self.is_exact = false;
        }
    }

    /// Whether one of Postman's variables has an initial value that no script changes.
    fn is_constant(&self, name: &str) -> bool {
        self.test.variables.contains_key(name) && !self.changed_variables.contains(name)
    }

    fn evaluate_template_literal(&mut self, template: &TemplateLiteral<'_>) -> Option<JsValue> {
        // The `quasis` are the literal parts. An expression follows each but the last.
        let mut text = Text::default();
        for (index, literal) in template.quasis.iter().enumerate() {
            text.push_str(literal.value.cooked?.as_str()?);
            if let Some(expression) = template.expressions.get(index) {
                let value = self.evaluate(expression)?;
                text = text.and(self.coerce_to_string(&value)?);
            }
        }
        Some(JsValue::String(text))
    }

    fn evaluate_array(&mut self, array: &ArrayExpression<'_>) -> Option<JsValue> {
        let mut elements = Vec::new();
        for element in &array.elements {
            elements.push(self.evaluate(element.as_expression()?)?.expression()?);
        }
        Some(JsValue::Untyped(format!("[{}]", elements.join(", "))))
    }

    /// Looks up a name among the script's variables. Any other name is taken for a global.
    fn evaluate_name(&self, name: &str) -> Option<JsValue> {
        if let Some(value) = self.locals.get(name) {
            return value.clone();
        }

        Some(match name {
            "undefined" => JsValue::Undefined,
            "responseBody" => JsValue::response_body(),
            "responseTime" => JsValue::response_time(),
            _ => JsValue::Builtin(name.to_owned()),
        })
    }

    /// Evaluates `object[key]`, whose key must be a literal index or string.
    fn evaluate_subscript(&mut self, member: &ComputedMemberExpression<'_>) -> Option<JsValue> {
        let object = self.evaluate(&member.object)?;
        let key = self.evaluate(&member.expression)?;

        if let (JsValue::Json(path), JsValue::Number(index)) = (&object, &key)
            && is_number(index)
        {
            self.required_paths.push(path.clone());
            return Some(JsValue::Json(format!("{path}[{index}]")));
        }

        let name = key.as_literal()?;
        if object.is_builtin("tests") {
            return self.locals.get(&legacy_test_local(name))?.clone();
        }
        self.read_member(&object, name)
    }

    fn read_member(&mut self, object: &JsValue, name: &str) -> Option<JsValue> {
        if let JsValue::Json(path) = object {
            self.required_paths.push(path.clone());
        }
        // `length` becomes `size(…)`, which agrees with it only for strings and arrays.
        if name == "length" && !self.is_in_assertion {
            self.is_exact = false;
        }
        object.member(name)
    }

    /// Evaluates a concatenation, arithmetic on numbers, or a comparison.
    fn evaluate_binary(&mut self, binary: &BinaryExpression<'_>) -> Option<JsValue> {
        use BinaryOperator::{Addition, Multiplication, Subtraction};

        let left = self.evaluate(&binary.left)?;
        let right = self.evaluate(&binary.right)?;
        let left_expr = left.expression()?;
        let right_expr = right.expression()?;

        match (&left, binary.operator, &right) {
            (JsValue::String(_), Addition, _) | (_, Addition, JsValue::String(_)) => {
                let text = self.coerce_to_string(&left)?.and(self.coerce_to_string(&right)?);
                Some(JsValue::String(text))
            }
            // Division is missing because a test file, unlike JavaScript, has integer division.
            (JsValue::Number(_), Addition | Subtraction | Multiplication, JsValue::Number(_)) => {
                let operator = binary.operator.as_str();
                Some(JsValue::Number(format!("({left_expr} {operator} {right_expr})")))
            }
            _ => comparison(&left, binary.operator, &right).map(JsValue::Boolean),
        }
    }

    /// Evaluates `&&` and `||` after a condition, and the idiom `json.member || {}`.
    fn evaluate_logical(&mut self, logical: &LogicalExpression<'_>) -> Option<JsValue> {
        let left = self.evaluate(&logical.left)?;

        // The fallback is dropped, which makes a difference if the member is missing or falsy.
        if let (JsValue::Json(_), Expression::ObjectExpression(fallback)) = (&left, &logical.right)
            && fallback.properties.is_empty()
            && logical.operator != LogicalOperator::And
        {
            self.is_exact = false;
            return Some(left);
        }

        let JsValue::Boolean(left) = left else { return None };
        if logical.operator == LogicalOperator::Coalesce {
            return None;
        }

        // JavaScript may skip the right operand, so the paths that it reads are not required. The
        // translation then misses the exception for a missing path. It also always gives a boolean,
        // where JavaScript gives the operand itself.
        let required_count = self.required_paths.len();
        let right = self.evaluate(&logical.right)?;
        let paths_of_right = self.required_paths.split_off(required_count);
        // `JSON_ROOT` is the whole body. If a script has parsed the body in an earlier statement,
        // that statement already requires the root.
        let reads_nested_member = paths_of_right.iter().any(|path| path != JSON_ROOT);
        if reads_nested_member || !matches!(right, JsValue::Boolean(_)) {
            self.is_exact = false;
        }

        let operator = logical.operator.as_str();
        Some(JsValue::Boolean(format!("({left} {operator} {})", right.truthy_condition()?)))
    }
}
