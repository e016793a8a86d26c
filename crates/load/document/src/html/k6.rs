//! What the selectors of k6 have beyond CSS, and their translation for the crate `selectors`.

use std::fmt::{self, Write as _};
use std::sync::LazyLock;

use cssparser::{CowRcStr, ParseError};
use regex::{Captures, Regex};
use selectors::SelectorList;
use selectors::parser::{self, ParseRelative, SelectorParseErrorKind};

use super::pseudo::{Html, Pattern, Pseudo};

/// Longer selectors are refused.
pub(super) const BYTES_MAX: usize = 4 << 10;
/// Parentheses and combinators of a selector. Each takes room on the stack.
const NESTING_MAX: usize = 8;
const PARTS_MAX: usize = 64;

/// The pseudo-classes with patterns that [`as_css`] took out; `:pattern(N)` stands for one.
struct Patterns(Vec<Pseudo>);

type Refusal = ParseError<SelectorParseErrorKind>;

fn unknown() -> Refusal {
    ParseError::custom(SelectorParseErrorKind::InvalidState)
}

impl<'i> parser::Parser<'i> for Patterns {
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

    fn parse_non_ts_pseudo_class(&self, name: CowRcStr<'i>) -> Result<Pseudo, Refusal> {
        Ok(match name.to_ascii_lowercase().as_str() {
            "visited" | "hover" | "active" | "focus" | "target" => Pseudo::Never,
            "input" => Pseudo::Input,
            "link" => Pseudo::Link,
            "checked" => Pseudo::Checked,
            "selected" => Pseudo::Selected,
            "enabled" => Pseudo::Enabled,
            "disabled" => Pseudo::Disabled,
            _ => return Err(unknown()),
        })
    }

    fn parse_non_ts_functional_pseudo_class(
        &self,
        name: CowRcStr<'i>,
        arguments: &mut cssparser::Parser<'i>,
        _after_part: bool,
    ) -> Result<Pseudo, Refusal> {
        let name = name.to_ascii_lowercase();
        if name == "pattern" {
            let place =
                usize::try_from(arguments.expect_integer()?).map_err(|_negative| unknown())?;
            return self.0.get(place).cloned().ok_or_else(unknown);
        }
        let text = arguments.expect_ident_or_string()?.to_lowercase();
        match name.as_str() {
            "lang" => Ok(Pseudo::Lang(text)),
            "contains" => Ok(Pseudo::Contains { text, is_own: false }),
            "containsown" => Ok(Pseudo::Contains { text, is_own: true }),
            _ => Err(unknown()),
        }
    }
}

/// Finds syntax that is not CSS, and strings and escapes, in which it must not be looked for.
static SPECIAL: LazyLock<Result<Regex, regex::Error>> = LazyLock::new(|| {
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

/// The pattern up to the bracket that closes it, and what follows that.
fn pattern(text: &str) -> Option<(Pattern, &str)> {
    let mut open = 0;
    let (end, _) = text.char_indices().find(|(_, char)| {
        open += i32::from("([".contains(*char)) - i32::from(")]".contains(*char));
        open < 0
    })?;
    Some((Pattern(Regex::new(text[..end].trim_start()).ok()?), &text[end + 1..]))
}

/// Writes the CSS for a match of [`SPECIAL`] that has no pattern.
fn translated(found: &Captures<'_>, css: &mut String) -> fmt::Result {
    let part = |name: &str| found.name(name).map(|part| part.as_str());
    let quoted = |bare: &str| format!("\"{}\"", bare.replace('"', "\\\""));
    if let (Some(name), Some(sign)) = (part("name"), part("sign")) {
        let value =
            part("quoted").map_or_else(|| quoted(part("bare").unwrap_or("")), str::to_owned);
        let flag = part("flag").map_or("", |_| " i");
        return match sign {
            "!=" => write!(css, ":not([{name}={value}{flag}])"),
            _ => write!(css, "[{name}{sign}{value}{flag}]"),
        };
    }
    if let (Some(start), Some(digit)) = (part("start"), part("digit")) {
        return write!(css, "{start}\\3{digit} ");
    }
    match (part("word").map(str::to_ascii_lowercase).as_deref(), part("text")) {
        (Some("haschild("), _) => css.write_str(":has(>"),
        (Some(word @ ("first" | "last")), _) => write!(css, ":{word}-child"),
        (_, Some(text)) => write!(css, ":contains({})", quoted(text)),
        _ => css.write_str(&found[0]),
    }
}

fn as_css(mut text: &str) -> Option<(String, Patterns)> {
    let (mut css, mut patterns) = (String::new(), Vec::new());
    while let Some(found) = SPECIAL.as_ref().ok()?.captures(text) {
        let whole = found.get(0)?;
        css.push_str(&text[..whole.start()]);
        text = &text[whole.end()..];
        let is_of_text = whole.as_str().to_ascii_lowercase().starts_with(":matches");
        if !is_of_text && found.name("pattern").is_none() {
            translated(&found, &mut css).ok()?;
            continue;
        }
        let pattern = pattern(text).map(|(pattern, rest)| {
            text = rest;
            pattern
        })?;
        write!(css, ":pattern({})", patterns.len()).ok()?;
        patterns.push(match found.name("name") {
            Some(name) => Pseudo::Attribute(name.as_str().to_ascii_lowercase(), pattern),
            None => Pseudo::Matches { pattern, is_own: found.name("own").is_some() },
        });
    }
    Some((css + text, Patterns(patterns)))
}

fn is_small(css: &str) -> bool {
    let mut depths = css.chars().scan(0_usize, |depth, char| {
        *depth = (*depth + usize::from(char == '(')).saturating_sub(usize::from(char == ')'));
        Some(*depth)
    });
    let parts =
        |one: &str| one.split([' ', '\t', '\n', '>', '+', '~']).filter(|it| !it.is_empty()).count();
    depths.all(|depth| depth <= NESTING_MAX) && css.split(',').all(|one| parts(one) <= PARTS_MAX)
}

/// False for what only other tools read: `[data-id=7]` without quotes, `:first`, `:last`,
/// `:selected`, `:is()`, `:where()`, `:has(> a)`.
pub(super) fn is_valid(text: &str) -> bool {
    let is_identifier = |value: &str| {
        let value = value.trim_start_matches('-');
        let is_letter = |char: char| char.is_ascii_alphabetic() || char == '_' || !char.is_ascii();
        let is_inner = |char: char| is_letter(char) || char.is_ascii_digit() || char == '-';
        value.contains('\\') || (value.starts_with(is_letter) && value.chars().all(is_inner))
    };
    SPECIAL.iter().flat_map(|special| special.captures_iter(text)).all(|found| {
        let part = |name: &str| found.name(name).map(|part| part.as_str().to_ascii_lowercase());
        part("bare").is_none_or(|value| is_identifier(&value))
            && part("word").is_none_or(|word| !word.starts_with("has("))
            && !matches!(
                part("word").as_deref(),
                Some("first" | "last" | "selected" | "is(" | "where(")
            )
    })
}

/// `None` if the selector is invalid.
pub(super) fn parse(text: &str) -> Option<SelectorList<Html>> {
    let (css, patterns) = as_css(Some(text).filter(|text| text.len() <= BYTES_MAX)?)?;
    let mut parser = cssparser::Parser::new(Some(css.as_str()).filter(|css| is_small(css))?);
    SelectorList::parse(&patterns, &mut parser, ParseRelative::No).ok()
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
