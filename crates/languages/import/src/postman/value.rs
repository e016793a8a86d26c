//! Translates expressions of Postman's scripts into those of a test file.

use oxc::ast::ast::{
    Argument, BinaryOperator, CallExpression, Expression, LogicalOperator, UnaryOperator,
};

use super::scope::{Access, scope_of};
use super::script::Script;
use super::template::template;
use crate::expression::{negated, optional_variable, string_literal, stringified};
use crate::json_template::member_path;
use crate::text::{Piece, Text};

/// Maximum length of an expression after inlining the script's variables.
const EXPR_BYTES_MAX: usize = 2_000;

/// Symbolic value of a script expression.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    /// A part of the response's JSON, by its path.
    Json(String),
    /// A header of the response.
    Header(String),
    Text(Text),
    /// A condition.
    Truth(String),
    Number(String),
    Null,
    Undefined,
    /// A value of a type that is not known here.
    Other(String),
    /// An object or function of Postman or JavaScript, by its dotted name.
    Builtin(String),
}

impl Value {
    pub(super) fn expr(&self) -> Option<String> {
        let expr = match self {
            Self::Json(path) => format!("json({})", string_literal(path)),
            Self::Header(name) => format!("header({})", string_literal(name)),
            Self::Text(text) => match text.pieces() {
                [Piece::Placeholder(expr)] => stringified(expr),
                _ => text.expression(),
            },
            Self::Truth(expr) | Self::Number(expr) | Self::Other(expr) => expr.clone(),
            Self::Null | Self::Undefined => "null".to_owned(),
            Self::Builtin(_) => return None,
        };
        (expr.len() <= EXPR_BYTES_MAX).then_some(expr)
    }

    /// A condition that the value is truthy.
    pub(super) fn truth(&self) -> Option<String> {
        let expr = self.expr()?;
        Some(match self {
            Self::Truth(_) => expr,
            Self::Number(_) => format!("({expr} != 0)"),
            Self::Text(_) => format!("({expr} != \"\")"),
            _ => format!("!({expr} in [null, false, 0, \"\"])"),
        })
    }

    pub(super) fn text(&self) -> Option<Text> {
        match self {
            Self::Text(text) => Some(text.clone()),
            other => other.expr().map(Text::placeholder),
        }
    }

    pub(super) fn fixed(&self) -> Option<&str> {
        if let Self::Text(text) = self { text.as_literal() } else { None }
    }

    /// A condition that it has a type, by its name in JavaScript.
    pub(super) fn is_of_type(&self, name: &str) -> Option<String> {
        let pattern = match name {
            "string" => "^\"",
            "number" => "^-?[0-9]",
            "integer" => "^-?[0-9]+$",
            "boolean" => "^(true|false)$",
            "array" => "^\\[",
            "string or array" => "^[\"\\[]",
            "object" => "^\\{",
            _ => return None,
        };
        Some(format!("json_encode({}).matches({})", self.expr()?, string_literal(pattern)))
    }

    pub(super) fn is_variable(&self) -> bool {
        matches!(self, Self::Other(expr) if expr.starts_with(crate::expression::VARIABLE_START))
    }

    /// A condition that it is `null` or `undefined`.
    pub(super) fn is_nullish(&self) -> Option<String> {
        let expr = self.expr()?;
        Some(if let Some((_, exists)) = self.holder().filter(|it| it.0 != "$") {
            // Fails if the parent is missing, where JavaScript throws.
            format!("(!{exists} || {expr} == null)")
        } else {
            format!("({expr} == null)")
        })
    }

    /// For a JSON value: the path of its parent, and a condition that the parent contains it.
    pub(super) fn holder(&self) -> Option<(&str, String)> {
        let Self::Json(path) = self else { return None };
        let (holder, key) = match path.strip_suffix(']') {
            Some(open) if open.ends_with('"') => {
                open.rsplit_once("[\"").map(|(of, key)| (of, format!("\"{key}")))?
            }
            Some(open) => {
                let (of, at) = open.rsplit_once('[')?;
                return Some((of, format!("(size(json({})) > {at})", string_literal(of))));
            }
            None => path.rsplit_once('.').map(|(of, key)| (of, string_literal(key)))?,
        };
        Some((holder, format!("({key} in json({}))", string_literal(holder))))
    }

    pub(super) fn member(self, name: &str) -> Option<Self> {
        Some(match (self, name) {
            (Self::Builtin(of), _) => match &*format!("{of}.{name}") {
                "pm.response.code" | "responseCode.code" => Self::Number("status".to_owned()),
                "pm.response.responseTime" => Self::Number("(double(latency) * 1000)".to_owned()),
                _ if ["environment", "globals", "data"].contains(&&*of) => {
                    Self::Other(optional_variable(name))
                }
                dotted => Self::Builtin(dotted.to_owned()),
            },
            (of, "length") => Self::Number(format!("size({})", of.expr()?)),
            (Self::Json(path), _) => Self::Json(member_path(&path, name)),
            _ => return None,
        })
    }
}

/// Translates a regular expression literal with its `ims` flags, if the engine supports it.
pub(super) fn pattern(expression: &Expression<'_>) -> Option<String> {
    let Expression::RegExpLiteral(literal) = expression.without_parentheses() else { return None };
    let flags: String =
        literal.regex.flags.to_string().chars().filter(|flag| "ims".contains(*flag)).collect();
    let pattern = literal.regex.pattern.text.replace("\\/", "/");
    let pattern = if flags.is_empty() { pattern } else { format!("(?{flags}){pattern}") };
    crate::capture::Capture::new("", hyperscale_plan::CaptureFrom::Regex(pattern.clone()))
        .ok()
        .map(|_| pattern)
}

pub(super) fn argument<'e, 'a>(
    call: &'e CallExpression<'a>,
    at: usize,
) -> Option<&'e Expression<'a>> {
    call.arguments.get(at).and_then(Argument::as_expression)
}

impl Script<'_, '_> {
    pub(super) fn argument(&mut self, call: &CallExpression<'_>, at: usize) -> Option<Value> {
        self.value(argument(call, at)?)
    }

    fn parsed_body(&mut self) -> Value {
        self.needs.push("$".to_owned());
        Value::Json("$".to_owned())
    }

    /// The text that JavaScript makes of a value. Only a script can tell that for one of any type.
    fn as_text(&mut self, value: &Value) -> Option<Text> {
        let is_known = match value {
            Value::Other(expr) => expr == "body" || self.is_text(expr),
            other => matches!(other, Value::Text(_) | Value::Number(_) | Value::Truth(_)),
        };
        self.is_exact &= is_known || self.is_lenient;
        value.text()
    }

    /// A member, which needs its object to exist.
    fn member(&mut self, of: Value, name: &str) -> Option<Value> {
        if let Value::Json(path) = &of {
            self.needs.push(path.clone());
        }
        self.is_exact &= name != "length" || self.is_lenient;
        of.member(name)
    }

    fn builtin_call(&mut self, name: &str, call: &CallExpression<'_>) -> Option<Value> {
        let first = self.argument(call, 0);
        Some(match name {
            _ if let Some(scope) = scope_of(name, Access::Get) => {
                let first = first?;
                self.accesses.push((first.fixed()?.to_owned(), Access::Get, scope));
                let value = optional_variable(first.fixed()?);
                match name.ends_with("has") {
                    true => Value::Truth(format!("({value} != null)")),
                    false => Value::Other(value),
                }
            }
            "pm.response.json" => self.parsed_body(),
            "pm.response.text" => Value::Other("body".to_owned()),
            "JSON.parse" if first == Some(Value::Other("body".to_owned())) => self.parsed_body(),
            "JSON.stringify"
                if call.arguments.len() == 1
                    && !matches!(first, Some(Value::Json(_) | Value::Other(_))) =>
            {
                Value::Text(Text::placeholder(format!("json_encode({})", first?.expr()?)))
            }
            "pm.response.headers.get" | "postman.getResponseHeader" => {
                Value::Header(first?.fixed()?.to_ascii_lowercase())
            }
            "pm.cookies.get" => Value::Other(format!("cookie({})", first?.expr()?)),
            "pm.variables.replaceIn" | "Property.replaceSubstitutions" => {
                Value::Text(template(first?.fixed()?, &self.request.place, &mut self.test.report))
            }
            "require" if first.as_ref()?.fixed()? == "postman-collection" => {
                Value::Builtin("collection".to_owned())
            }
            "parseInt" if self.is_lenient => Value::Number(format!("int({})", first?.expr()?)),
            "parseFloat" | "Number" if self.is_lenient => {
                Value::Number(format!("double({})", first?.expr()?))
            }
            "String" => Value::Text(self.as_text(&first?)?),
            "btoa" => Value::Text(Text::placeholder(format!(
                "base64({})",
                self.as_text(&first?)?.string_expression()
            ))),
            "Date.now" => Value::Number("now".to_owned()),
            "Array.isArray" => Value::Truth(first?.is_of_type("array")?),
            "Number.isInteger" => Value::Truth(first?.is_of_type("integer")?),
            _ => return None,
        })
    }

    fn call(&mut self, call: &CallExpression<'_>) -> Option<Value> {
        if let Some(Value::Builtin(name)) = self.value(&call.callee) {
            return self.builtin_call(&name, call);
        }
        let Expression::StaticMemberExpression(method) = &call.callee else { return None };
        let name = method.property.name.as_str();
        if name == "test" {
            return Some(Value::Truth(format!(
                "{}.matches({})",
                stringified(&self.argument(call, 0)?.expr()?),
                string_literal(&pattern(&method.object)?)
            )));
        }
        let of = self.value(&method.object)?;
        let (expr, text) = (of.expr()?, stringified(&of.expr()?));
        match &of {
            Value::Json(path) if name == "hasOwnProperty" => self.needs.push(path.clone()),
            _ => drop(self.as_text(&of)),
        }
        let mut given = |at| self.argument(call, at)?.expr();
        Some(match name {
            "hasOwnProperty" => Value::Truth(format!("({} in {expr})", given(0)?)),
            "has" if expr == "body" => Value::Truth(format!("body.contains({})", given(0)?)),
            "includes" if !matches!(of, Value::Json(_)) => {
                Value::Truth(format!("{text}.contains({})", stringified(&given(0)?)))
            }
            "startsWith" | "endsWith" => {
                Value::Truth(format!("{text}.{name}({})", stringified(&given(0)?)))
            }
            "toString" => Value::Text(of.text()?),
            "toLowerCase" => Value::Text(Text::placeholder(format!("{text}.lower()"))),
            "toUpperCase" => Value::Text(Text::placeholder(format!("{text}.upper()"))),
            "replace" => {
                let Expression::RegExpLiteral(old) = argument(call, 0)? else { return None };
                let literal = old.regex.pattern.text.as_str();
                let is_plain = old.regex.flags.to_string() == "g"
                    && !literal.contains(|c| "\\^$.|?*+()[]{}".contains(c));
                Value::Text(Text::placeholder(format!(
                    "{text}.replace({}, {})",
                    string_literal(literal),
                    given(1).filter(|_| is_plain)?
                )))
            }
            _ => return None,
        })
    }

    fn binary(&mut self, left: &Value, operator: BinaryOperator, right: &Value) -> Option<Value> {
        let are_numbers = matches!((left, right), (Value::Number(_), Value::Number(_)));
        let has_text = matches!(left, Value::Text(_)) || matches!(right, Value::Text(_));
        let (a, b, sign) = (left.expr()?, right.expr()?, operator.as_str());
        Some(match operator {
            BinaryOperator::Addition if has_text => {
                Value::Text(self.as_text(left)?.and(self.as_text(right)?))
            }
            BinaryOperator::Addition
            | BinaryOperator::Subtraction
            | BinaryOperator::Multiplication
                if are_numbers =>
            {
                Value::Number(format!("({a} {sign} {b})"))
            }
            BinaryOperator::StrictInequality if let Some(guard) = same_type(left, right) => {
                Value::Truth(negated(&format!("({guard} && {})", compared(left, "==", right)?)))
            }
            BinaryOperator::StrictEquality | BinaryOperator::StrictInequality => {
                Value::Truth(compared(left, &sign[..2], right)?)
            }
            BinaryOperator::Equality | BinaryOperator::Inequality
                if matches!(right, Value::Null | Value::Undefined) =>
            {
                let is = left.is_nullish()?;
                Value::Truth(if sign == "==" { is } else { negated(&is) })
            }
            BinaryOperator::Equality | BinaryOperator::Inequality => {
                Value::Truth(format!("({} {sign} {})", stringified(&a), stringified(&b)))
            }
            _ if operator.is_compare() => Value::Truth(compared(left, sign, right)?),
            _ => return None,
        })
    }

    /// `None` if it cannot be translated.
    pub(super) fn value(&mut self, expression: &Expression<'_>) -> Option<Value> {
        Some(match expression.without_parentheses() {
            Expression::StringLiteral(it) => Value::Text(it.value.as_str().into()),
            Expression::NumericLiteral(it) if it.value.abs() < 1e15 => {
                Value::Number(it.value.to_string())
            }
            Expression::BooleanLiteral(it) => Value::Truth(it.value.to_string()),
            Expression::NullLiteral(_) => Value::Null,
            Expression::TemplateLiteral(it) => {
                let mut text = Text::default();
                for (at, fixed) in it.quasis.iter().enumerate() {
                    text.push_str(fixed.value.cooked.as_ref()?.as_str());
                    if let Some(inner) = it.expressions.get(at) {
                        let inner = self.value(inner)?;
                        text = text.and(self.as_text(&inner)?);
                    }
                }
                Value::Text(text)
            }
            Expression::ArrayExpression(it) => {
                let items =
                    it.elements.iter().map(|item| self.value(item.as_expression()?)?.expr());
                Value::Other(format!("[{}]", items.collect::<Option<Vec<_>>>()?.join(", ")))
            }
            Expression::Identifier(it) => match it.name.as_str() {
                name if self.bound.contains_key(name) => self.bound[name].clone()?,
                "undefined" => Value::Undefined,
                "responseBody" => Value::Other("body".to_owned()),
                "responseTime" => {
                    Value::Builtin("pm.response".to_owned()).member("responseTime")?
                }
                name => Value::Builtin(name.to_owned()),
            },
            Expression::StaticMemberExpression(it) => {
                let of = self.value(&it.object)?;
                self.member(of, it.property.name.as_str())?
            }
            Expression::ComputedMemberExpression(it) => {
                match (self.value(&it.object)?, self.value(&it.expression)?) {
                    (Value::Json(path), Value::Number(at)) if crate::names::is_number(&at) => {
                        self.needs.push(path.clone());
                        Value::Json(format!("{path}[{at}]"))
                    }
                    (Value::Builtin(tests), name) if tests == "tests" => {
                        self.bound.get(&format!("tests[{}]", name.fixed()?))?.clone()?
                    }
                    (of, name) => self.member(of, name.fixed()?)?,
                }
            }
            Expression::CallExpression(it) => self.call(it)?,
            Expression::UnaryExpression(it) if it.operator == UnaryOperator::LogicalNot => {
                Value::Truth(negated(&self.value(&it.argument)?.truth()?))
            }
            Expression::BinaryExpression(it) => {
                let (left, right) = (self.value(&it.left)?, self.value(&it.right)?);
                self.binary(&left, it.operator, &right)?
            }
            Expression::LogicalExpression(it) => match (self.value(&it.left)?, &it.right) {
                (json @ Value::Json(_), Expression::ObjectExpression(empty))
                    if empty.properties.is_empty() =>
                {
                    self.is_exact = false;
                    json
                }
                (Value::Truth(left), right) if it.operator != LogicalOperator::Coalesce => {
                    let known = self.needs.len();
                    let right = self.value(right)?;
                    // The right side may not run, and gives its own value.
                    self.is_exact &= self.needs[known..].iter().all(|it| it == "$")
                        && matches!(right, Value::Truth(_));
                    self.needs.truncate(known);
                    Value::Truth(format!("({left} {} {})", it.operator.as_str(), right.truth()?))
                }
                _ => return None,
            },
            _ => return None,
        })
    }
}

/// A comparison. A variable can hold any type, so it is compared as JSON.
pub(super) fn compared(left: &Value, sign: &str, right: &Value) -> Option<String> {
    // `null` in a test file covers both `null` and `undefined`.
    if let (of, none @ (Value::Null | Value::Undefined))
    | (none @ (Value::Null | Value::Undefined), of) = (left, right)
        && let Some((_, exists)) = of.holder().filter(|_| !sign.contains(['<', '>']))
    {
        let is = if *none == Value::Null {
            format!("({exists} && {} == null)", of.expr()?)
        } else {
            negated(&exists)
        };
        return Some(if sign == "==" { is } else { negated(&is) });
    }
    let side = |it: &Value| match it {
        Value::Number(expr) if sign.contains(['<', '>']) => Some(expr.clone()),
        _ if sign.contains(['<', '>']) => Some(format!("double({})", it.expr()?)),
        _ if left.is_variable() || right.is_variable() => {
            Some(format!("json_encode({})", it.expr()?))
        }
        _ => it.expr(),
    };
    Some(format!("({} {sign} {})", side(left)?, side(right)?))
}

/// A condition that a value of the response is not a number where text is wanted, or the reverse.
/// In JavaScript, `"7"` differs from `7`; a test file refuses to compare them.
pub(super) fn same_type(of: &Value, wanted: &Value) -> Option<String> {
    let Value::Json(_) = of else { return None };
    let (is_text, is_number) = match wanted {
        Value::Other(list) => {
            let all: Vec<serde_json::Value> = serde_json::from_str(list).ok()?;
            (all.iter().any(|it| it.is_string()), all.iter().any(|it| it.is_number()))
        }
        _ => (matches!(wanted, Value::Text(_)), matches!(wanted, Value::Number(_))),
    };
    let other = (is_text != is_number).then_some(if is_text { "number" } else { "string" })?;
    Some(format!("!{}", of.is_of_type(other)?))
}
