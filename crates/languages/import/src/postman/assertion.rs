//! The assertions of Postman's scripts, as conditions.

use oxc::ast::ast::Expression;

use super::script::Script;
use super::value::{Value, argument, compared, pattern, same_type};
use crate::expression::{negated, string_literal, stringified};

/// Chai modifiers that change the subject of an assertion, which is not supported.
const UNKNOWN: [&str; 5] = ["nested", "length", "lengthOf", "include", "contain"];

/// Precondition without which an assertion throws, with or without `not`.
fn premise(of: &Value, word: &str, is_negated: bool) -> Option<String> {
    if !matches!(of, Value::Json(_) | Value::Header(_)) && !of.is_variable() {
        return None;
    }
    match word {
        "above" | "gt" | "greaterThan" | "below" | "lt" | "lessThan" | "least" | "gte" | "most"
        | "lte" => of.is_of_type("number"),
        "lengthOf" | "length" | "include" | "includes" | "contain" | "contains" => {
            of.is_of_type("string or array")
        }
        "empty" | "property" => Some(format!("{} != null", of.expr()?)),
        _ => of
            .holder()
            .filter(|it| is_negated && it.0 != "$")
            .map(|it| format!("json({}) != null", string_literal(it.0))),
    }
}

impl Script<'_, '_> {
    /// The condition of `pm.expect(…).to.…` or `pm.response.to.…`.
    pub(super) fn assertion(&mut self, whole: &Expression<'_>) -> Option<String> {
        let (call, mut link) = if let Expression::CallExpression(call) = whole {
            (Some(&**call), &call.callee)
        } else {
            (None, whole)
        };
        let mut words = Vec::new();
        while let Expression::StaticMemberExpression(member) = link {
            words.insert(0, member.property.name.as_str());
            link = &member.object;
        }
        let (first, second) =
            (call.and_then(|it| self.argument(it, 0)), call.and_then(|it| self.argument(it, 1)));
        let count = call.map_or(0, |call| call.arguments.len());
        if words.split_last()?.1.iter().any(|word| UNKNOWN.contains(word)) {
            return None;
        }
        let (is_negated, mut needed, mut guard) = (words.contains(&"not"), None, None);
        let condition = match link {
            Expression::CallExpression(expect)
                if self.value(&expect.callee)? == Value::Builtin("pm.expect".to_owned()) =>
            {
                let of = self.argument(expect, 0)?;
                let expr = of.expr()?;
                needed = premise(&of, words.last()?, is_negated);
                if is_negated && ["eql", "equal", "eq", "equals", "oneOf"].contains(words.last()?) {
                    guard = first.as_ref().and_then(|wanted| same_type(&of, wanted));
                }
                match (*words.last()?, first) {
                    ("eql" | "equal" | "eq" | "equals", Some(wanted)) => {
                        // Without `deep`, no list equals another.
                        let is_deep = words.contains(&"eql") || words.contains(&"deep");
                        self.is_exact &= is_deep || !wanted.expr()?.starts_with('[');
                        compared(&of, "==", &wanted)?
                    }
                    ("above" | "gt" | "greaterThan", Some(limit)) => compared(&of, ">", &limit)?,
                    ("below" | "lt" | "lessThan", Some(limit)) => compared(&of, "<", &limit)?,
                    ("least" | "gte", Some(limit)) => compared(&of, ">=", &limit)?,
                    ("most" | "lte", Some(limit)) => compared(&of, "<=", &limit)?,
                    ("oneOf", Some(all)) if let Some((_, exists)) = of.holder() => {
                        format!("({exists} && {expr} in {})", all.expr()?)
                    }
                    ("oneOf", Some(all)) => format!("({expr} in {})", all.expr()?),
                    ("a" | "an", Some(kind)) => of.is_of_type(&kind.fixed()?.to_lowercase())?,
                    ("include" | "includes" | "contain" | "contains", Some(Value::Text(part))) => {
                        let part = Value::Text(part).expr()?;
                        let within = format!("{}.contains({part})", stringified(&expr));
                        match &of {
                            Value::Other(list) if list.starts_with('[') => {
                                format!("({part} in {expr})")
                            }
                            Value::Json(_) => format!(
                                "({} ? {part} in {expr} : {within})",
                                of.is_of_type("array")?
                            ),
                            _ => within,
                        }
                    }
                    ("lengthOf" | "length", Some(size)) => {
                        format!("(size({expr}) == {})", size.expr()?)
                    }
                    ("property", Some(name)) if count == 1 && is_negated => {
                        format!("({} && {} in {expr})", of.is_of_type("object")?, name.expr()?)
                    }
                    ("property", Some(name)) if count == 1 => {
                        format!("({} in {expr})", name.expr()?)
                    }
                    ("property", Some(name)) => {
                        compared(&of.member(name.fixed()?)?, "==", &second?)?
                    }
                    ("match", _) => format!(
                        "{}.matches({})",
                        stringified(&expr),
                        string_literal(&pattern(argument(call?, 0)?)?)
                    ),
                    (word @ ("true" | "false"), None) => format!("({expr} == {word})"),
                    ("null", None) => compared(&of, "==", &Value::Null)?,
                    ("undefined", None) => compared(&of, "==", &Value::Undefined)?,
                    ("exist", None) => negated(&of.is_nullish()?),
                    ("empty", None) => format!("(size({expr}) == 0)"),
                    ("ok", None) => of.truth()?,
                    _ => return None,
                }
            }
            Expression::Identifier(pm)
                if pm.name == "pm" && words.starts_with(&["response", "to"]) =>
            {
                match (*words.last()?, first) {
                    ("status", Some(Value::Number(status))) => format!("(status == {status})"),
                    ("ok", None) => "(status == 200)".to_owned(),
                    ("success", None) => "(status in 200..299)".to_owned(),
                    ("json", None) if !is_negated => "(json(\"$\") != null)".to_owned(),
                    ("header", Some(name)) if count == 1 => {
                        format!("(header({}) != null)", name.expr()?)
                    }
                    ("header", Some(name)) => {
                        format!("(header({}) == {})", name.expr()?, second?.expr()?)
                    }
                    ("body", Some(body @ Value::Text(_))) => format!("(body == {})", body.expr()?),
                    _ => return None,
                }
            }
            _ => return None,
        };
        let condition =
            guard.map_or_else(|| condition.clone(), |it| format!("({it} && {condition})"));
        let condition = if is_negated { negated(&condition) } else { condition };
        Some(
            needed.map_or_else(|| condition.clone(), |needed| format!("({needed} && {condition})")),
        )
    }
}
