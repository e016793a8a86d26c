//! Builds and inspects the source text of expressions, the language inside `${…}` in a test file.
//!
//! A reader cannot know what a variable of the input will become in the test: a VU variable, a
//! constant, a secret, and so on. So it writes a *reference*, which is the variable's original name
//! between two control characters. [`crate::variables`] replaces all references at the end.

/// Starts a reference to a variable of the input. The two delimiters occur nowhere else in an
/// expression, because [`string_literal`] escapes control characters.
pub(crate) const VARIABLE_START: char = '\u{1}';
/// Ends a reference to a variable of the input.
pub(crate) const VARIABLE_END: char = '\u{2}';
const DELIMITERS: [char; 2] = [VARIABLE_START, VARIABLE_END];

/// Precedes the name in a reference from [`optional_variable`].
pub(crate) const OPTIONAL_PREFIX: char = '?';
/// Precedes the name in a reference from [`variable_name`].
pub(crate) const NAME_ONLY_PREFIX: char = '=';

/// Returns a reference to the value of a variable of the input.
pub(crate) fn variable(name: &str) -> String {
    format!("{VARIABLE_START}{}{VARIABLE_END}", name.replace(DELIMITERS, ""))
}

/// Like [`variable`], but the expression is `null` while the variable has no value.
pub(crate) fn optional_variable(name: &str) -> String {
    variable(&format!("{OPTIONAL_PREFIX}{name}"))
}

/// Returns a reference that is replaced with the variable's name in the test, and nothing else.
pub(crate) fn variable_name(name: &str) -> String {
    variable(&format!("{NAME_ONLY_PREFIX}{name}"))
}

/// Whether an expression reads the given variable of the input.
pub(crate) fn reads_variable(expr: &str, name: &str) -> bool {
    expr.contains(&variable(name)) || expr.contains(&optional_variable(name))
}

/// Returns the names of the input's variables in an expression.
pub(crate) fn variables_in(expr: &str) -> impl Iterator<Item = String> {
    // Code and references alternate.
    let references = expr.split(DELIMITERS).skip(1).step_by(2);
    references.map(|reference| reference.trim_start_matches(OPTIONAL_PREFIX).to_owned())
}

/// Removes one pair of parentheses that encloses the whole expression.
pub(crate) fn without_parentheses(expr: &str) -> &str {
    let Some(inner) = expr.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) else {
        return expr;
    };

    let mut depth = 0_usize;
    for c in inner.chars() {
        match c {
            '(' => depth += 1,
            // The first parenthesis closes before the end, as in `(a) + (b)`.
            ')' if depth == 0 => return expr,
            ')' => depth -= 1,
            _ => {}
        }
    }
    inner
}

/// Returns the opposite of a condition, without a double negation.
pub(crate) fn negated(condition: &str) -> String {
    let condition = without_parentheses(condition);
    match condition.strip_prefix('!') {
        // Without parentheses, the `!` may apply to a part only, as in `!a && b`.
        Some(operand) if without_parentheses(operand) != operand => operand.to_owned(),
        _ => format!("!({condition})"),
    }
}

/// Whether a condition reads the status of the response.
pub(crate) fn reads_status(expr: &str) -> bool {
    let without_escapes = expr.replace("\\\\", "").replace("\\\"", "");
    let without_strings: String = without_escapes.split('"').step_by(2).collect();
    let without_variables: String = without_strings.split(DELIMITERS).step_by(2).collect();

    let mut words = without_variables.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.any(|word| word == "status")
}

/// Returns an expression whose value is the given text.
pub(crate) fn string_literal(text: &str) -> String {
    let literal = double_quoted(text);
    if literal.contains("${") {
        // Expressions reject `${` inside a string, so it is written as `"$" + "{"`.
        format!("({})", literal.replace("${", "$\" + \"{"))
    } else {
        literal
    }
}

/// Puts text in double quotes, with escapes that both YAML and JSON accept.
pub(crate) fn double_quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\n' => quoted.push_str("\\n"),
            c if is_unprintable(c) => quoted.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted + "\""
}

/// Whether a character is written as an escape: a control character, a line or paragraph
/// separator, a byte order mark, or one of the two noncharacters that YAML forbids.
pub(crate) fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Wraps an expression in `string()`, unless it is known to return a string.
pub(crate) fn stringified(expr: &str) -> String {
    const STRING_CALLS: [&str; 4] = ["uuid(", "fake(", "string(", "random_string("];

    let starts_with_string_call = STRING_CALLS.iter().any(|call| expr.starts_with(call));
    if starts_with_string_call && expr.matches('(').count() == 1 {
        expr.to_owned()
    } else {
        format!("string({expr})")
    }
}
