//! The symbolic values that the expressions of a script evaluate to.
//!
//! An *expression* or a *condition* in this file is source text in the language of test files.

use crate::expression::{VARIABLE_START, optional_variable, string_literal, stringified};
use crate::json_template::member_path;
use crate::text::Text;

/// The JSONPath of the whole response body.
pub(super) const JSON_ROOT: &str = "$";
/// The expression for the response body as a string.
const BODY: &str = "body";
/// Maximum length of an expression. Inlining a script's variables can double it with each
/// statement.
const EXPRESSION_BYTES_MAX: usize = 2_000;

/// What is known about a JavaScript value before the test runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum JsValue {
    /// A part of the response's JSON, by its path.
    Json(String),
    /// A header of the response, by its name.
    Header(String),
    String(Text),
    /// A condition.
    Boolean(String),
    /// An expression that gives a number.
    Number(String),
    Null,
    Undefined,
    /// Any other expression, such as one of Postman's variables, a list, or the response body.
    Untyped(String),
    /// An object or a function of Postman or JavaScript, by its dotted name.
    Builtin(String),
}

/// The object or array that contains a part of the response's JSON.
pub(super) struct JsonParent<'v> {
    pub(super) path: &'v str,
    /// The condition that the parent has the member or element, even if its value is `null`.
    pub(super) has_child: String,
}

impl JsValue {
    pub(super) fn response_body() -> Self {
        Self::Untyped(BODY.to_owned())
    }

    /// The latency in milliseconds.
    pub(super) fn response_time() -> Self {
        Self::Number("(double(latency) * 1000)".to_owned())
    }

    /// The result of an expression that gives a string.
    pub(super) fn computed_string(expr: String) -> Self {
        Self::String(Text::placeholder(expr))
    }

    pub(super) fn is_response_body(&self) -> bool {
        matches!(self, Self::Untyped(expr) if expr == BODY)
    }

    pub(super) fn is_builtin(&self, name: &str) -> bool {
        matches!(self, Self::Builtin(own_name) if own_name == name)
    }

    /// Whether the value is read from a variable of the test, and so can have any type.
    pub(super) fn is_variable(&self) -> bool {
        matches!(self, Self::Untyped(expr) if expr.starts_with(VARIABLE_START))
    }

    pub(super) fn is_null_or_undefined(&self) -> bool {
        matches!(self, Self::Null | Self::Undefined)
    }

    /// Returns the content of a string that is known before the test runs.
    pub(super) fn as_literal(&self) -> Option<&str> {
        if let Self::String(text) = self { text.as_literal() } else { None }
    }

    /// Returns the expression for the value, or `None` if it is a builtin or too long.
    pub(super) fn expression(&self) -> Option<String> {
        let expr = match self {
            Self::Json(path) => json_expression(path),
            Self::Header(name) => format!("header({})", string_literal(name)),
            Self::String(text) => text.string_expression(),
            Self::Boolean(expr) | Self::Number(expr) | Self::Untyped(expr) => expr.clone(),
            Self::Null | Self::Undefined => "null".to_owned(),
            Self::Builtin(_) => return None,
        };
        (expr.len() <= EXPRESSION_BYTES_MAX).then_some(expr)
    }

    /// Returns the expression that converts the value to a string.
    pub(super) fn string_expression(&self) -> Option<String> {
        Some(stringified(&self.expression()?))
    }

    /// Returns the value as a template string.
    pub(super) fn to_text(&self) -> Option<Text> {
        match self {
            Self::String(text) => Some(text.clone()),
            other => other.expression().map(Text::placeholder),
        }
    }

    /// Returns the condition that JavaScript treats the value as true.
    pub(super) fn truthy_condition(&self) -> Option<String> {
        let expr = self.expression()?;
        Some(match self {
            Self::Boolean(_) => expr,
            Self::Number(_) => format!("({expr} != 0)"),
            Self::String(_) => format!("({expr} != \"\")"),
            _ => format!("!({expr} in [null, false, 0, \"\"])"),
        })
    }

    /// Returns the condition that the value has a type, which it tells from the value's JSON text.
    pub(super) fn type_condition(&self, type_name: &str) -> Option<String> {
        let pattern = match type_name {
            "string" => "^\"",
            "number" => "^-?[0-9]",
            "integer" => "^-?[0-9]+$",
            "boolean" => "^(true|false)$",
            "array" => "^\\[",
            "string or array" => "^[\"\\[]",
            "object" => "^\\{",
            _ => return None,
        };
        Some(format!("json_encode({}).matches({})", self.expression()?, string_literal(pattern)))
    }

    /// Returns the condition that the value is `null` or `undefined`.
    pub(super) fn nullish_condition(&self) -> Option<String> {
        let expr = self.expression()?;
        Some(match self.json_parent() {
            // If the parent is missing, JavaScript throws, and `has_child` fails likewise.
            Some(parent) if parent.path != JSON_ROOT => {
                format!("(!{} || {expr} == null)", parent.has_child)
            }
            _ => format!("({expr} == null)"),
        })
    }

    /// Returns the parent of a JSON value, whose path ends with `["key"]`, `[index]`, or `.key`.
    pub(super) fn json_parent(&self) -> Option<JsonParent<'_>> {
        let Self::Json(path) = self else { return None };

        if path.ends_with("\"]") {
            let (parent, key_and_quote) = path.strip_suffix(']')?.rsplit_once("[\"")?;
            let has_child = format!("(\"{key_and_quote} in {})", json_expression(parent));
            Some(JsonParent { path: parent, has_child })
        } else if let Some(without_bracket) = path.strip_suffix(']') {
            let (parent, index) = without_bracket.rsplit_once('[')?;
            let has_child = format!("(size({}) > {index})", json_expression(parent));
            Some(JsonParent { path: parent, has_child })
        } else {
            let (parent, key) = path.rsplit_once('.')?;
            let has_child = format!("({} in {})", string_literal(key), json_expression(parent));
            Some(JsonParent { path: parent, has_child })
        }
    }

    /// Returns the value of `self.name`, or `None` if that cannot be translated.
    pub(super) fn member(&self, name: &str) -> Option<Self> {
        match self {
            Self::Builtin(object) => Some(Self::builtin_member(object, name)),
            _ if name == "length" => Some(Self::Number(format!("size({})", self.expression()?))),
            Self::Json(path) => Some(Self::Json(member_path(path, name))),
            _ => None,
        }
    }

    fn builtin_member(object: &str, name: &str) -> Self {
        // The older API has variables as the members of these objects.
        if matches!(object, "environment" | "globals" | "data") {
            return Self::Untyped(optional_variable(name));
        }

        let dotted_name = format!("{object}.{name}");
        match dotted_name.as_str() {
            "pm.response.code" | "responseCode.code" => Self::Number("status".to_owned()),
            "pm.response.responseTime" => Self::response_time(),
            _ => Self::Builtin(dotted_name),
        }
    }
}

/// Returns the condition that the response has a value other than `null` at a path.
pub(super) fn json_is_not_null(path: &str) -> String {
    format!("{} != null", json_expression(path))
}

fn json_expression(path: &str) -> String {
    format!("json({})", string_literal(path))
}
