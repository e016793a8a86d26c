//! Parses the selectors of `k6/html`, which have extensions beyond CSS.
//!
//! The crate `selectors` cannot tokenize some of them, such as `[a!=b]` and regular expressions, so
//! a selector is first translated to CSS syntax.

use std::fmt::{self, Write as _};
use std::sync::LazyLock;

use cssparser::ParseError;
use regex::{Captures, Regex};
use selectors::SelectorList;
use selectors::parser::{self, ParseRelative, SelectorParseErrorKind};

use super::pseudo::{Html, Pattern, PseudoClass, TextScope};

/// Longer selectors are refused.
pub(super) const BYTES_MAX: usize = 4 << 10;
/// Maximum depth of parentheses. Parsing and matching recurse at each level.
const NESTING_MAX: usize = 8;
/// Maximum parts between the combinators of a selector. Matching recurses for each part.
const PARTS_MAX: usize = 64;

/// A selector in CSS syntax.
struct Translation {
    css: String,
    /// The conditions with regular expressions. In `css`, `:pattern(N)` refers to the Nth.
    patterns: Vec<PseudoClass>,
}

/// Parses the pseudo-classes of a [`Translation`].
struct K6Parser {
    patterns: Vec<PseudoClass>,
}

type SyntaxError = ParseError<SelectorParseErrorKind>;

fn unknown_pseudo_class() -> SyntaxError {
    ParseError::custom(SelectorParseErrorKind::InvalidState)
}

impl<'i> parser::Parser<'i> for K6Parser {
    type Impl = Html;
    type Error = SelectorParseErrorKind;

    fn parse_is_and_where(&self) -> bool {
        true
    }

    fn parse_has(&self) -> bool {
        true
    }

    fn allow_forgiving_selectors(&self) -> bool {
        false
    }

    fn parse_non_ts_pseudo_class(&self, name: &str) -> Result<PseudoClass, SyntaxError> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "visited" | "hover" | "active" | "focus" | "target" => PseudoClass::Never,
            "input" => PseudoClass::Input,
            "link" => PseudoClass::Link,
            "checked" => PseudoClass::Checked,
            "selected" => PseudoClass::Selected,
            "enabled" => PseudoClass::Enabled,
            "disabled" => PseudoClass::Disabled,
            _ => return Err(unknown_pseudo_class()),
        })
    }

    fn parse_non_ts_functional_pseudo_class(
        &self,
        name: &str,
        arguments: &mut cssparser::Parser<'i>,
        _after_part: bool,
    ) -> Result<PseudoClass, SyntaxError> {
        let name = name.to_ascii_lowercase();
        if name == "pattern" {
            let index = usize::try_from(arguments.expect_integer()?)
                .map_err(|_negative| unknown_pseudo_class())?;
            return self.patterns.get(index).cloned().ok_or_else(unknown_pseudo_class);
        }

        let text = arguments.expect_ident_or_string()?.to_lowercase();
        match name.as_str() {
            "lang" => Ok(PseudoClass::Lang(text)),
            "contains" => Ok(PseudoClass::Contains { text, scope: TextScope::Descendants }),
            "containsown" => Ok(PseudoClass::Contains { text, scope: TextScope::Own }),
            _ => Err(unknown_pseudo_class()),
        }
    }
}

/// Finds syntax that differs between k6, CSS, and jQuery. The alternatives are, in order:
///
/// - escapes and strings, which are matched only so that their content is skipped;
/// - the start of `:matches(` or `:matchesOwn(`;
/// - the start of `[name#=`, or a whole comparison such as `[name!=value i]`;
/// - an ID or class that starts with a digit;
/// - pseudo-classes that need translation, or that k6 rejects;
/// - `:contains()` with unquoted text.
static EXTENSIONS: LazyLock<Result<Regex, regex::Error>> = LazyLock::new(|| {
    Regex::new(
        r#"(?xis)
          \\. | "(?:[^"\\]|\\.)*" | '(?:[^'\\]|\\.)*'
        | :matches(?<own>own)?\(
        | \[ \s* (?<name>(?:[^\s\]=~|^$*!\#\\]|\\.)+) \s* (?:
            (?<pattern>\#=)
          | (?<sign>[~|^$*!]?=) \s*
            (?: (?<quoted>"(?:[^"\\]|\\.)*" | '(?:[^'\\]|\\.)*') | (?<bare>(?:[^\]\\]|\\.)*?) ) (?<flag>\s+i)? \s* \] )
        | (?<start>[\#.]) (?<digit>\d)
        | :(?<word>haschild\( | has\(\s*[>+~] | is\( | where\( | first\b-? | last\b-? | selected\b)
        | :contains\( \s* (?<text>[^"')][^)]*?) \s* \)"#,
    )
});

/// Compiles the regular expression before the first unmatched `)` or `]`. Also returns the text
/// after that bracket.
fn split_pattern(text: &str) -> Option<(Pattern, &str)> {
    let mut depth = 0;
    for (offset, char) in text.char_indices() {
        match char {
            '(' | '[' => depth += 1,
            ')' | ']' if depth > 0 => depth -= 1,
            ')' | ']' => {
                let regex = Regex::new(text[..offset].trim_start()).ok()?;
                return Some((Pattern(regex), &text[offset + 1..]));
            }
            _ => {}
        }
    }
    None
}

fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('"', "\\\""))
}

/// Writes the CSS for a match of [`EXTENSIONS`] that does not start a regular expression.
fn write_as_css(found: &Captures<'_>, css: &mut String) -> fmt::Result {
    let group = |name: &str| found.name(name).map(|group| group.as_str());

    // CSS has no `!=`, and needs quotes around values that are not identifiers.
    if let (Some(name), Some(sign)) = (group("name"), group("sign")) {
        let value = match group("quoted") {
            Some(quoted) => quoted.to_owned(),
            None => quote(group("bare").unwrap_or("")),
        };
        let flag = if group("flag").is_some() { " i" } else { "" };
        return match sign {
            "!=" => write!(css, ":not([{name}={value}{flag}])"),
            _ => write!(css, "[{name}{sign}{value}{flag}]"),
        };
    }

    // CSS needs a leading digit escaped as its hexadecimal code, so `#7` becomes `#\37 `.
    if let (Some(start), Some(digit)) = (group("start"), group("digit")) {
        return write!(css, "{start}\\3{digit} ");
    }

    match (group("word").map(str::to_ascii_lowercase).as_deref(), group("text")) {
        (Some("haschild("), _) => css.write_str(":has(>"),
        // k6 does not support `:first` and `:last`, so `Selector::k6` rejects them in strict mode.
        (Some(word @ ("first" | "last")), _) => write!(css, ":{word}-child"),
        (_, Some(text)) => write!(css, ":contains({})", quote(text)),
        // The remaining matches need no translation, such as strings, `:is(`, and `:first-`.
        _ => css.write_str(&found[0]),
    }
}

/// Rewrites all extensions. Returns `None` if a regular expression is invalid or not closed.
fn translate(mut text: &str) -> Option<Translation> {
    let mut css = String::new();
    let mut patterns = Vec::new();
    while let Some(found) = EXTENSIONS.as_ref().ok()?.captures(text) {
        let whole = found.get(0)?;
        css.push_str(&text[..whole.start()]);
        text = &text[whole.end()..];

        let starts_pattern = whole.as_str().to_ascii_lowercase().starts_with(":matches")
            || found.name("pattern").is_some();
        if starts_pattern {
            let (pattern, rest) = split_pattern(text)?;
            text = rest;
            write!(css, ":pattern({})", patterns.len()).ok()?;
            patterns.push(pattern_condition(&found, pattern));
        } else {
            write_as_css(&found, &mut css).ok()?;
        }
    }

    css.push_str(text);
    Some(Translation { css, patterns })
}

/// The condition for a pattern that follows `[name#=`, `:matches(`, or `:matchesOwn(`.
fn pattern_condition(found: &Captures<'_>, pattern: Pattern) -> PseudoClass {
    if let Some(name) = found.name("name") {
        return PseudoClass::Attribute(name.as_str().to_ascii_lowercase(), pattern);
    }
    let scope = if found.name("own").is_some() { TextScope::Own } else { TextScope::Descendants };
    PseudoClass::Matches { pattern, scope }
}

fn is_within_limits(css: &str) -> bool {
    let mut depth = 0_usize;
    for char in css.chars() {
        match char {
            '(' if depth == NESTING_MAX => return false,
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }

    css.split(',').all(|selector| {
        let parts = selector.split([' ', '\t', '\n', '>', '+', '~']);
        parts.filter(|part| !part.is_empty()).count() <= PARTS_MAX
    })
}

/// Whether k6 also accepts a selector that [`parse`] accepts. k6 rejects `[data-id=7]` without
/// quotes, `:first`, `:last`, `:selected`, `:is()`, `:where()`, and `:has(> a)`.
pub(super) fn is_valid(text: &str) -> bool {
    let mut extensions = EXTENSIONS.iter().flat_map(|regex| regex.captures_iter(text));
    !extensions.any(|found| is_rejected_by_k6(&found))
}

fn is_rejected_by_k6(found: &Captures<'_>) -> bool {
    if let Some(value) = found.name("bare") {
        return !is_identifier(value.as_str());
    }

    let Some(word) = found.name("word") else { return false };
    let word = word.as_str().to_ascii_lowercase();
    word.starts_with("has(") || matches!(&*word, "first" | "last" | "selected" | "is(" | "where(")
}

/// Whether a value needs no quotes. A value with an escape is accepted without further checks.
fn is_identifier(value: &str) -> bool {
    let value = value.trim_start_matches('-');
    let is_letter = |char: char| char.is_ascii_alphabetic() || char == '_' || !char.is_ascii();
    let is_name_char = |char: char| is_letter(char) || char.is_ascii_digit() || char == '-';
    value.contains('\\') || (value.starts_with(is_letter) && value.chars().all(is_name_char))
}

/// Parses a selector. Returns `None` if it is invalid or exceeds a limit.
pub(super) fn parse(text: &str) -> Option<SelectorList<Html>> {
    if text.len() > BYTES_MAX {
        return None;
    }
    let Translation { css, patterns } = translate(text)?;
    if !is_within_limits(&css) {
        return None;
    }

    let mut input = cssparser::Parser::new(css.as_str());
    SelectorList::parse(&K6Parser { patterns }, &mut input, ParseRelative::No).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_tools_know_selected() {
        assert!(parse("option:selected").is_some() && !is_valid("option:selected"));
        assert!(is_valid("option:checked") && is_valid("option[selected]"));
    }

    #[test]
    fn only_other_tools_begin_has_with_a_combinator() {
        for selector in ["div:has(> em)", "div:has( + p)", "div:HAS(~p)"] {
            assert!(parse(selector).is_some() && !is_valid(selector), "{selector}");
        }
        assert!(is_valid("div:has(p > em)") && is_valid("div:haschild(em)"));
    }
}
