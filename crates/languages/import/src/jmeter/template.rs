//! Text with JMeter's `${variables}` and `${__functions()}`.

use super::Reader;
use super::tree::Element;
use crate::expression::{VARIABLE_END, VARIABLE_START};
use crate::model::UNKNOWN_VALUE;
use crate::text::{Piece, Text};

/// Maximum nesting of functions and variables that is resolved.
const DEPTH_MAX: usize = 8;

/// The arguments of a function, and the text after its `)`.
fn arguments(text: &str) -> Option<(Vec<&str>, &str)> {
    let (mut all, mut start, mut chars) = (Vec::new(), 0, text.char_indices());
    let (mut functions, mut brackets) = (0usize, 0usize);
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => _ = chars.next(),
            '{' if text[..at].ends_with('$') => functions += 1,
            '}' => functions = functions.saturating_sub(1),
            _ if functions > 0 => {}
            '(' => brackets += 1,
            ')' if brackets > 0 => brackets -= 1,
            ',' | ')' => {
                all.push(&text[start..at]);
                start = at + 1;
                if c == ')' {
                    return Some((all, &text[start..]));
                }
            }
            _ => {}
        }
    }
    None
}

/// The name and the arguments of the function with which a text begins, and the text after it.
pub(super) fn call(text: &str) -> Option<(&str, Vec<&str>, &str)> {
    let inner = text.strip_prefix("${").filter(|it| it.trim_start().starts_with("__"))?;
    let (name, rest) = inner.split_at(inner.find(['(', '}'])?);
    let (arguments, rest) = rest.strip_prefix('(').map_or(Some((Vec::new(), rest)), arguments)?;
    Some((name.trim(), arguments, rest.trim_start().strip_prefix('}')?))
        .filter(|it| !it.0.starts_with("__jm"))
}

impl Reader<'_, '_, '_> {
    pub(super) fn nested(&mut self, mut rest: &str, element: &Element, depth: usize) -> Text {
        let mut text = Text::default();
        while let Some(at) = rest.find(['\\', '$']).filter(|_| depth < DEPTH_MAX) {
            text.push_str(&rest[..at]);
            rest = &rest[at..];
            if let Some((name, written, after)) = call(rest) {
                let given: Vec<Text> =
                    written.iter().map(|it| self.nested(it, element, depth + 1)).collect();
                let known = self.function(name, &given, element);
                text = text.and(known.unwrap_or_else(|| {
                    let what = "is not translated; `CHANGE-ME` stands for its value";
                    self.note(element, &format!("the function `{name}` {what}"));
                    UNKNOWN_VALUE.into()
                }));
                rest = after;
            } else if let Some((name, after)) =
                rest.strip_prefix("${").and_then(|it| it.split_once('}'))
            {
                text.push(Piece::Placeholder(self.variable(name)));
                rest = after;
            } else {
                let is_escape = rest.starts_with('\\') && rest[1..].starts_with(['\\', '$', ',']);
                rest = &rest[usize::from(is_escape)..];
                text.push_str(&rest[..1]);
                rest = &rest[1..];
            }
        }
        text.and(rest)
    }

    /// A backslash escapes only in a property that has a variable or a function.
    pub(super) fn text(&mut self, written: &str, element: &Element) -> Text {
        if !written.contains("${") {
            return written.into();
        }
        let text = self.nested(written, element, 0);
        if text.as_literal().is_some() && !written.contains("${__") { written.into() } else { text }
    }

    pub(super) fn property(&mut self, element: &Element, name: &str) -> Text {
        self.text(element.text(name), element)
    }

    fn value_within(&self, text: &Text, left: &mut usize) -> Option<String> {
        let piece = |piece: &Piece| {
            *left = left.checked_sub(1)?;
            let expr = match piece {
                Piece::Literal(fixed) => return Some(fixed.clone()),
                Piece::Placeholder(expr) => expr,
            };
            if let Some(name) = expr.strip_prefix("env.") {
                return self.test.env_default(name).map(str::to_owned);
            }
            let name = expr.strip_prefix(VARIABLE_START)?.strip_suffix(VARIABLE_END)?;
            let value = self.test.variables.get(name).filter(|_| !self.assigned.contains(name))?;
            self.value_within(value, left)
        };
        text.pieces()
            .iter()
            .map(piece)
            .collect::<Option<String>>()
            .filter(|it| !it.contains(UNKNOWN_VALUE))
    }

    /// The value of text whose variables are constants, or properties with defaults.
    pub(super) fn value_of(&self, text: &Text) -> Option<String> {
        self.value_within(text, &mut 100)
    }

    /// A property that must be known before the test runs.
    pub(super) fn constant(&mut self, element: &Element, name: &str) -> Result<String, String> {
        let text = self.property(element, name);
        if text.expression().contains("env.") {
            self.test.report.remark(&element.place(), "a property counts with its default");
        }
        self.value_of(&text).ok_or_else(|| format!("`{name}` is not known before the test runs"))
    }

    /// A property that is a whole number; 0 if it is empty.
    pub(super) fn number(&mut self, element: &Element, name: &str) -> Result<i64, String> {
        let value = self.constant(element, name)?;
        let digits = value.trim().split('.').next().filter(|it| !it.is_empty()).unwrap_or("0");
        digits.parse().map_err(|_kind| format!("`{name}` is not a number"))
    }

    /// Like [`Self::number`], for an amount. A negative one counts as 0.
    pub(super) fn amount(&mut self, element: &Element, name: &str) -> Result<u64, String> {
        self.number(element, name).map(|it| it.clamp(0, i32::MAX.into()).unsigned_abs())
    }

    /// An expression for a whole number. JMeter reads other text as 0.
    pub(super) fn whole(&self, text: &Text) -> String {
        if let Some(value) = self.value_of(text) {
            return value.trim().parse::<i64>().unwrap_or(0).to_string();
        }
        match text.pieces() {
            [Piece::Placeholder(expr)]
                if ["random_int(", "size(", "vu."].iter().any(|it| expr.starts_with(it)) =>
            {
                expr.clone()
            }
            _ => format!(
                "({it}.matches(\"^-?[0-9]+$\") ? int({it}) : 0)",
                it = text.string_expression()
            ),
        }
    }
}
