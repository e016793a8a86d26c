//! Translates assertions into conditions of a test file. `None` means that one is not supported.
//!
//! Postman uses the Chai library, where an assertion is a chain of words. In
//! `pm.expect(id).to.not.equal(7)`, the *subject* is `id`, the *modifiers* are `to` and `not`, and
//! the *matcher* is `equal`. A matcher without arguments, such as `exist`, is not called.

use oxc::ast::ast::{CallExpression, Expression};

use super::Translator;
use super::call::{argument, regex_condition};
use super::comparison::{comparable_type_guard, numeric_comparison, strictly_equal};
use super::value::{JSON_ROOT, JsValue, json_is_not_null};
use crate::expression::{negated, stringified};

/// Modifiers that change what the matcher applies to, as in `.to.have.length.above(1)`.
const UNSUPPORTED_MODIFIERS: [&str; 5] = ["nested", "length", "lengthOf", "include", "contain"];

/// An assertion, taken apart.
struct Chain<'e, 'a> {
    /// What precedes the words: `pm.expect(…)`, or the `pm` of `pm.response.to…`.
    root: &'e Expression<'a>,
    modifiers: Vec<&'e str>,
    matcher: &'e str,
    /// The call of the matcher.
    call: Option<&'e CallExpression<'a>>,
    /// An argument is `None` if it is missing or cannot be evaluated.
    first_argument: Option<JsValue>,
    second_argument: Option<JsValue>,
}

impl Chain<'_, '_> {
    fn has_word(&self, word: &str) -> bool {
        self.matcher == word || self.modifiers.contains(&word)
    }

    fn is_negated(&self) -> bool {
        self.has_word("not")
    }

    fn has_one_argument(&self) -> bool {
        self.call.is_some_and(|call| call.arguments.len() == 1)
    }

    /// Returns the same name for all aliases of a matcher.
    fn canonical_matcher(&self) -> &str {
        match self.matcher {
            "eql" | "eq" | "equals" => "equal",
            "gt" | "greaterThan" => "above",
            "lt" | "lessThan" => "below",
            "gte" => "least",
            "lte" => "most",
            "an" => "a",
            "includes" | "contain" | "contains" => "include",
            "length" => "lengthOf",
            other => other,
        }
    }
}

impl Translator<'_, '_> {
    /// Returns the condition under which `pm.expect(…).to…` or `pm.response.to…` passes.
    pub(super) fn assertion_condition(&mut self, assertion: &Expression<'_>) -> Option<String> {
        let chain = self.parse_chain(assertion)?;
        if chain.modifiers.iter().any(|modifier| UNSUPPORTED_MODIFIERS.contains(modifier)) {
            return None;
        }

        match chain.root {
            Expression::CallExpression(root)
                if self.evaluate(&root.callee)?.is_builtin("pm.expect") =>
            {
                let subject = self.evaluate_argument(root, 0)?;
                self.expect_condition(&subject, &chain)
            }
            Expression::Identifier(root)
                if root.name == "pm" && chain.modifiers.starts_with(&["response", "to"]) =>
            {
                response_condition(&chain)
            }
            _ => None,
        }
    }

    fn parse_chain<'e, 'a>(&mut self, assertion: &'e Expression<'a>) -> Option<Chain<'e, 'a>> {
        let call = match assertion {
            Expression::CallExpression(call) => Some(&**call),
            _ => None,
        };
        let first_argument = call.and_then(|call| self.evaluate_argument(call, 0));
        let second_argument = call.and_then(|call| self.evaluate_argument(call, 1));

        // The syntax tree has the last word at the top.
        let mut root = call.map_or(assertion, |call| &call.callee);
        let mut words = Vec::new();
        while let Expression::StaticMemberExpression(member) = root {
            words.push(member.property.name.as_str());
            root = &member.object;
        }
        words.reverse();

        let matcher = words.pop()?;
        Some(Chain { root, modifiers: words, matcher, call, first_argument, second_argument })
    }

    /// Returns the whole condition for `pm.expect(subject)…`, including its `not`.
    fn expect_condition(&mut self, subject: &JsValue, chain: &Chain<'_, '_>) -> Option<String> {
        let mut condition = matcher_condition(subject, chain)?;
        if compares_lists_by_identity(chain) {
            self.is_exact = false;
        }

        if chain.is_negated() {
            // In a test, comparing a string with a number is an error, but here it must pass.
            if matches!(chain.canonical_matcher(), "equal" | "oneOf")
                && let Some(expected) = &chain.first_argument
                && let Some(guard) = comparable_type_guard(subject, expected)
            {
                condition = format!("({guard} && {condition})");
            }
            condition = negated(&condition);
        }

        if let Some(precondition) = precondition(subject, chain) {
            condition = format!("({precondition} && {condition})");
        }
        Some(condition)
    }
}

/// Without `eql` or `deep`, no list equals another in Chai, whereas a test compares their elements.
fn compares_lists_by_identity(chain: &Chain<'_, '_>) -> bool {
    let is_deep = chain.has_word("eql") || chain.has_word("deep");
    let expected = chain.first_argument.as_ref().and_then(JsValue::expression);
    let expects_list = expected.is_some_and(|expr| expr.starts_with('['));
    chain.canonical_matcher() == "equal" && expects_list && !is_deep
}

/// Returns the condition that the subject satisfies the matcher, before any `not` is applied.
fn matcher_condition(subject: &JsValue, chain: &Chain<'_, '_>) -> Option<String> {
    // This is the subject as code in the expression language of test files.
    let expr = subject.expression()?;

    match (chain.canonical_matcher(), &chain.first_argument) {
        ("equal", Some(expected)) => strictly_equal(subject, expected),
        ("above", Some(limit)) => numeric_comparison(subject, ">", limit),
        ("below", Some(limit)) => numeric_comparison(subject, "<", limit),
        ("least", Some(limit)) => numeric_comparison(subject, ">=", limit),
        ("most", Some(limit)) => numeric_comparison(subject, "<=", limit),

        ("oneOf", Some(list)) => one_of_condition(subject, list),
        ("a", Some(type_name)) => subject.type_condition(&type_name.as_literal()?.to_lowercase()),
        ("include", Some(part @ JsValue::String(_))) => include_condition(subject, part),
        ("lengthOf", Some(length)) => Some(format!("(size({expr}) == {})", length.expression()?)),
        ("property", Some(name)) => property_condition(subject, name, chain),
        // A regular expression has no `JsValue`, so it is read from the syntax tree.
        ("match", _) => regex_condition(subject, argument(chain.call?, 0)?),

        (boolean @ ("true" | "false"), None) => Some(format!("({expr} == {boolean})")),
        ("null", None) => strictly_equal(subject, &JsValue::Null),
        ("undefined", None) => strictly_equal(subject, &JsValue::Undefined),
        ("exist", None) => Some(negated(&subject.nullish_condition()?)),
        ("empty", None) => Some(format!("(size({expr}) == 0)")),
        ("ok", None) => subject.truthy_condition(),
        _ => None,
    }
}

fn one_of_condition(subject: &JsValue, list: &JsValue) -> Option<String> {
    let is_listed = format!("{} in {}", subject.expression()?, list.expression()?);
    Some(match subject.json_parent() {
        // A missing member must not match a `null` in the list.
        Some(parent) => format!("({} && {is_listed})", parent.has_child),
        None => format!("({is_listed})"),
    })
}

/// `include` looks for an element in an array, and for a substring in a string.
fn include_condition(subject: &JsValue, part: &JsValue) -> Option<String> {
    let expr = subject.expression()?;
    let part = part.expression()?;
    let has_element = format!("{part} in {expr}");
    let has_substring = format!("{}.contains({part})", stringified(&expr));

    Some(match subject {
        JsValue::Untyped(list) if list.starts_with('[') => format!("({has_element})"),
        JsValue::Json(_) => {
            format!("({} ? {has_element} : {has_substring})", subject.type_condition("array")?)
        }
        _ => has_substring,
    })
}

/// Returns the condition for `property(name)` or `property(name, value)`.
fn property_condition(subject: &JsValue, name: &JsValue, chain: &Chain<'_, '_>) -> Option<String> {
    if !chain.has_one_argument() {
        let member = subject.member(name.as_literal()?)?;
        return strictly_equal(&member, chain.second_argument.as_ref()?);
    }

    let has_key = format!("{} in {}", name.expression()?, subject.expression()?);
    if chain.is_negated() {
        // A value such as a number lacks the property, so `in` must not cause an error for it.
        Some(format!("({} && {has_key})", subject.type_condition("object")?))
    } else {
        Some(format!("({has_key})"))
    }
}

/// Returns the condition without which the assertion throws, even with `not`. Here, `None` means
/// that it needs no such condition.
fn precondition(subject: &JsValue, chain: &Chain<'_, '_>) -> Option<String> {
    let has_unknown_type =
        matches!(subject, JsValue::Json(_) | JsValue::Header(_)) || subject.is_variable();
    if !has_unknown_type {
        return None;
    }

    match chain.canonical_matcher() {
        "above" | "below" | "least" | "most" => subject.type_condition("number"),
        "lengthOf" | "include" => subject.type_condition("string or array"),
        "empty" | "property" => Some(format!("{} != null", subject.expression()?)),
        // Reading a member of a missing object throws. `not` must not turn that into a pass.
        _ if chain.is_negated() => {
            let parent = subject.json_parent()?;
            (parent.path != JSON_ROOT).then(|| json_is_not_null(parent.path))
        }
        _ => None,
    }
}

/// Returns the whole condition for `pm.response.to…`, including its `not`.
fn response_condition(chain: &Chain<'_, '_>) -> Option<String> {
    let condition = match (chain.matcher, &chain.first_argument) {
        ("status", Some(JsValue::Number(status))) => format!("(status == {status})"),
        ("ok", None) => "(status == 200)".to_owned(),
        ("success", None) => "(status in 200..299)".to_owned(),
        ("json", None) if !chain.is_negated() => format!("({})", json_is_not_null(JSON_ROOT)),
        ("header", Some(name)) if chain.has_one_argument() => {
            format!("(header({}) != null)", name.expression()?)
        }
        ("header", Some(name)) => {
            let expected = chain.second_argument.as_ref()?;
            format!("(header({}) == {})", name.expression()?, expected.expression()?)
        }
        ("body", Some(body @ JsValue::String(_))) => format!("(body == {})", body.expression()?),
        _ => return None,
    };

    Some(if chain.is_negated() { negated(&condition) } else { condition })
}
