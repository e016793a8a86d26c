//! Evaluates calls of functions and methods symbolically. The resulting [`JsValue`] has an
//! equivalent expression for the test file, and `None` means that there is none.
//!
//! A `Json` value is a part of the response's JSON, and an `Untyped` value has a type that is known
//! only when the test runs. A statement is *inexact* if its translation can give another result
//! than JavaScript.

use hyperscale_plan::CaptureFrom;
use oxc::ast::ast::{Argument, CallExpression, Expression};

use super::Translator;
use super::value::{JSON_ROOT, JsValue};
use crate::capture::Capture;
use crate::expression::{optional_variable, string_literal};
use crate::postman::scope::{AccessKind, Accessor};
use crate::postman::template::parse_template;
use crate::text::Text;

/// The name of the builtin that `require("postman-collection")` evaluates to.
pub(super) const COLLECTION_MODULE: &str = "collection";
/// The characters that have a special meaning in a regular expression.
const REGEX_METACHARACTERS: &str = "\\^$.|?*+()[]{}";

impl Translator<'_, '_> {
    pub(super) fn evaluate_call(&mut self, call: &CallExpression<'_>) -> Option<JsValue> {
        if let Some(JsValue::Builtin(function)) = self.evaluate(&call.callee) {
            return self.call_builtin(&function, call);
        }

        let Expression::StaticMemberExpression(callee) = &call.callee else { return None };
        let method = callee.property.name.as_str();
        if method == "test" {
            let subject = self.evaluate_argument(call, 0)?;
            return regex_condition(&subject, &callee.object).map(JsValue::Boolean);
        }

        let object = self.evaluate(&callee.object)?;
        self.call_method(&object, method, call)
    }

    /// Returns `None` if the argument is missing or cannot be translated.
    pub(super) fn evaluate_argument(
        &mut self,
        call: &CallExpression<'_>,
        index: usize,
    ) -> Option<JsValue> {
        self.evaluate(argument(call, index)?)
    }

    /// Turns the `{{variables}}` of a string into placeholders.
    pub(super) fn resolve_template(&mut self, template: &str) -> Text {
        parse_template(template, &self.output.request.place, &mut self.test.report)
    }

    /// Evaluates a call of one of Postman's or JavaScript's functions, given its dotted name.
    fn call_builtin(&mut self, function: &str, call: &CallExpression<'_>) -> Option<JsValue> {
        let first = self.evaluate_argument(call, 0);
        // An accessor is a function for Postman's variables, such as `pm.environment.get`.
        if let Some(accessor) = Accessor::parse(function)
            && accessor.kind == AccessKind::Get
        {
            return Some(self.read_variable(function, accessor, first?.as_literal()?));
        }

        Some(match function {
            "pm.response.json" => self.parse_response_body(),
            "pm.response.text" => JsValue::response_body(),
            "pm.response.headers.get" | "postman.getResponseHeader" => {
                JsValue::Header(first?.as_literal()?.to_ascii_lowercase())
            }
            "pm.cookies.get" => JsValue::Untyped(format!("cookie({})", first?.expression()?)),
            "pm.variables.replaceIn" | "Property.replaceSubstitutions" => {
                JsValue::String(self.resolve_template(first?.as_literal()?))
            }
            // This value lets a script declare `const { Property } = require(…)` for the arm above.
            "require" if first.as_ref()?.as_literal() == Some("postman-collection") => {
                JsValue::Builtin(COLLECTION_MODULE.to_owned())
            }

            "Date.now" => JsValue::Number("now".to_owned()),
            // Further arguments would filter or indent the JSON.
            "JSON.stringify" if call.arguments.len() > 1 => return None,
            _ => self.call_conversion(function, &first?)?,
        })
    }

    /// Evaluates a JavaScript function that converts a value or tests its type.
    fn call_conversion(&mut self, function: &str, value: &JsValue) -> Option<JsValue> {
        let may_be_object = matches!(value, JsValue::Json(_) | JsValue::Untyped(_));

        Some(match function {
            "JSON.parse" if value.is_response_body() => self.parse_response_body(),
            // Only for simple values is the text certain to be the same as JavaScript's.
            "JSON.stringify" if !may_be_object => {
                JsValue::computed_string(format!("json_encode({})", value.expression()?))
            }

            // For invalid input, JavaScript gives `NaN` and the test gives an error. Only in an
            // assertion, which fails either way, is that the same.
            "parseInt" if self.is_in_assertion => {
                JsValue::Number(format!("int({})", value.expression()?))
            }
            "parseFloat" | "Number" if self.is_in_assertion => {
                JsValue::Number(format!("double({})", value.expression()?))
            }

            // Outside of an assertion, `coerce_to_string` marks the statement as inexact unless the
            // value is known to be a string, a number, or a boolean.
            "String" => JsValue::String(self.coerce_to_string(value)?),
            "btoa" => {
                let string = self.coerce_to_string(value)?.string_expression();
                JsValue::computed_string(format!("base64({string})"))
            }
            "Array.isArray" => JsValue::Boolean(value.type_condition("array")?),
            "Number.isInteger" => JsValue::Boolean(value.type_condition("integer")?),
            _ => return None,
        })
    }

    /// Evaluates a call such as `pm.environment.get(name)` or `pm.environment.has(name)`.
    fn read_variable(&mut self, function: &str, accessor: Accessor, name: &str) -> JsValue {
        self.output.accesses.push(accessor.access_to(name));

        let value = optional_variable(name);
        if function.ends_with("has") {
            JsValue::Boolean(format!("({value} != null)"))
        } else {
            JsValue::Untyped(value)
        }
    }

    /// JavaScript throws if the body is not JSON, so the statement requires its root.
    fn parse_response_body(&mut self) -> JsValue {
        self.required_paths.push(JSON_ROOT.to_owned());
        JsValue::Json(JSON_ROOT.to_owned())
    }

    fn call_method(
        &mut self,
        object: &JsValue,
        method: &str,
        call: &CallExpression<'_>,
    ) -> Option<JsValue> {
        if method != "hasOwnProperty" {
            return self.call_string_method(object, method, call);
        }

        let object_expr = object.expression()?;
        match object {
            // JavaScript throws if the response lacks the object.
            JsValue::Json(path) => self.required_paths.push(path.clone()),
            _ => self.expect_primitive(object),
        }

        let key = self.evaluate_argument(call, 0)?.expression()?;
        Some(JsValue::Boolean(format!("({key} in {object_expr})")))
    }

    /// Evaluates a method of strings. If the object could also be something else, such as an array,
    /// the statement is marked as inexact. Assertions (`pm.expect` and `pm.response.to`) are
    /// exempt, although the test converts a number to a string where JavaScript would throw.
    fn call_string_method(
        &mut self,
        object: &JsValue,
        method: &str,
        call: &CallExpression<'_>,
    ) -> Option<JsValue> {
        let string = object.string_expression()?;
        self.expect_primitive(object);

        Some(match method {
            // `responseBody.has` belongs to Postman's older API.
            "has" if object.is_response_body() => {
                let part = self.evaluate_argument(call, 0)?.expression()?;
                JsValue::Boolean(format!("body.contains({part})"))
            }
            // A JSON value may be an array, whose `includes` compares whole elements.
            "includes" if !matches!(object, JsValue::Json(_)) => {
                let part = self.evaluate_argument(call, 0)?.string_expression()?;
                JsValue::Boolean(format!("{string}.contains({part})"))
            }
            "startsWith" | "endsWith" => {
                let part = self.evaluate_argument(call, 0)?.string_expression()?;
                JsValue::Boolean(format!("{string}.{method}({part})"))
            }

            "toString" => JsValue::String(object.to_text()?),
            "toLowerCase" => JsValue::computed_string(format!("{string}.lower()")),
            "toUpperCase" => JsValue::computed_string(format!("{string}.upper()")),
            "replace" => self.call_replace(&string, call)?,
            _ => return None,
        })
    }

    /// In a test file, `replace` replaces all occurrences of a plain string. So the only form that
    /// can be translated is `replace(/plain text/g, replacement)`.
    fn call_replace(&mut self, string: &str, call: &CallExpression<'_>) -> Option<JsValue> {
        let Expression::RegExpLiteral(literal) = argument(call, 0)? else { return None };
        let replacement = self.evaluate_argument(call, 1)?.expression()?;

        let pattern = literal.regex.pattern.text.as_str();
        let is_plain_text = !pattern.contains(|c| REGEX_METACHARACTERS.contains(c));
        if !is_plain_text || literal.regex.flags.to_string() != "g" {
            return None;
        }

        let pattern = string_literal(pattern);
        Some(JsValue::computed_string(format!("{string}.replace({pattern}, {replacement})")))
    }
}

/// Returns an argument of a call, unless it is missing or a spread (`...list`).
pub(super) fn argument<'e, 'a>(
    call: &'e CallExpression<'a>,
    index: usize,
) -> Option<&'e Expression<'a>> {
    call.arguments.get(index).and_then(Argument::as_expression)
}

/// Returns the condition that a value matches a regular expression literal, with its flags `i`,
/// `m`, and `s`.
pub(super) fn regex_condition(subject: &JsValue, regex: &Expression<'_>) -> Option<String> {
    let subject = subject.string_expression()?;
    let Expression::RegExpLiteral(literal) = regex.without_parentheses() else { return None };

    let mut flags = literal.regex.flags.to_string();
    flags.retain(|flag| "ims".contains(flag));
    let pattern = literal.regex.pattern.text.replace("\\/", "/");
    let pattern = if flags.is_empty() { pattern } else { format!("(?{flags}){pattern}") };

    // Creating a capture compiles the pattern, which shows whether the engine supports its syntax.
    let is_supported = Capture::new("", CaptureFrom::Regex(pattern.clone())).is_ok();
    is_supported.then(|| format!("{subject}.matches({})", string_literal(&pattern)))
}
