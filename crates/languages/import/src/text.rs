//! Template strings that keep literal input text and expressions strictly apart.

use std::fmt::Write as _;

/// Delimits the name of an input variable in an expression until `variables.rs` resolves it. These
/// characters occur nowhere else in an expression: [`quoted`] escapes them.
pub(crate) const OPEN: char = '\u{1}';
pub(crate) const CLOSE: char = '\u{2}';

/// The expression for a variable of the input.
pub(crate) fn variable(name: &str) -> String {
    format!("{OPEN}{}{CLOSE}", name.replace([OPEN, CLOSE], ""))
}

/// Whether an expression reads a variable of the input.
pub(crate) fn reads(expr: &str, name: &str) -> bool {
    expr.contains(&variable(name)) || expr.contains(&variable(&format!("?{name}")))
}

/// The names of the input's variables in an expression.
pub(crate) fn variables_in(expr: &str) -> impl Iterator<Item = String> {
    expr.split([OPEN, CLOSE]).skip(1).step_by(2).map(|it| it.trim_start_matches('?').to_owned())
}

/// An expression without the parentheses around all of it.
pub(crate) fn bare(expr: &str) -> &str {
    let is_one = |inner: &&str| {
        let mut depths = inner.chars().scan(0, |depth: &mut i32, c| {
            *depth += i32::from(c == '(') - i32::from(c == ')');
            Some(*depth)
        });
        depths.all(|depth| depth >= 0)
    };
    expr.strip_prefix('(').and_then(|it| it.strip_suffix(')')).filter(is_one).unwrap_or(expr)
}

/// The opposite of a condition, without a double negation.
pub(crate) fn negated(condition: &str) -> String {
    match bare(condition).strip_prefix('!') {
        Some(inner) if bare(inner).len() < inner.len() => inner.to_owned(),
        _ => format!("!({})", bare(condition)),
    }
}

/// Whether a condition reads the status of the response.
pub(crate) fn reads_status(expr: &str) -> bool {
    let code: String = expr.replace("\\\\", "").replace("\\\"", "").split('"').step_by(2).collect();
    let code: String = code.split([OPEN, CLOSE]).step_by(2).collect();
    code.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|word| word == "status")
}

/// Quotes text as a string literal for expressions, which refuse a plain `${`.
pub(crate) fn quoted(text: &str) -> String {
    match in_quotes(text) {
        literal if literal.contains("${") => format!("({})", literal.replace("${", "$\" + \"{")),
        literal => literal,
    }
}

/// Quotes text for YAML or JSON.
pub(crate) fn in_quotes(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            c if c.is_control()
                || ['\u{2028}', '\u{2029}', '\u{feff}', '\u{fffe}', '\u{ffff}'].contains(&c) =>
            {
                write!(out, "\\u{:04x}", u32::from(c)).unwrap_or_default();
            }
            c => out.push(c),
        }
    }
    out + "\""
}

/// Wraps an expression in `string()`, unless it is known to return a string.
pub(crate) fn as_text(expr: &str) -> String {
    let is_call =
        ["uuid(", "fake(", "string(", "random_string("].iter().any(|it| expr.starts_with(it));
    if is_call && expr.matches('(').count() == 1 {
        expr.to_owned()
    } else {
        format!("string({expr})")
    }
}

pub(crate) fn percent_decoded(text: &str) -> Option<String> {
    percent_encoding::percent_decode_str(text).decode_utf8().ok().map(Into::into)
}

/// The part of a request that contains a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Slot {
    /// The URL, as it is encoded.
    Url,
    Query,
    Header,
    Form,
    JsonText,
    JsonNumber,
    /// A whole body or message.
    Body,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Piece {
    Fixed(String),
    /// An expression.
    Value(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Text(Vec<Piece>);

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self::from_iter([Piece::Fixed(text.to_owned())])
    }
}

impl FromIterator<Piece> for Text {
    fn from_iter<I: IntoIterator<Item = Piece>>(pieces: I) -> Self {
        let mut text = Self::default();
        pieces.into_iter().for_each(|piece| text.push(piece));
        text
    }
}

impl Text {
    pub(crate) fn value(expr: String) -> Self {
        Self(vec![Piece::Value(expr)])
    }

    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.0
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn push(&mut self, piece: Piece) {
        match (self.0.last_mut(), piece) {
            (_, Piece::Fixed(new)) if new.is_empty() => {}
            (Some(Piece::Fixed(last)), Piece::Fixed(new)) => last.push_str(&new),
            (_, piece) => self.0.push(piece),
        }
    }

    pub(crate) fn push_str(&mut self, text: &str) {
        match self.0.last_mut() {
            Some(Piece::Fixed(last)) => last.push_str(text),
            _ => self.push(Piece::Fixed(text.to_owned())),
        }
    }

    pub(crate) fn push_char(&mut self, c: char) {
        self.push_str(c.encode_utf8(&mut [0; 4]));
    }

    /// The texts with a separator between them.
    pub(crate) fn joined(all: impl IntoIterator<Item = Self>, between: &str) -> Self {
        all.into_iter().reduce(|all, next| all.and(between).and(next)).unwrap_or_default()
    }

    /// A copy without white space at its start and its end.
    pub(crate) fn trimmed(&self) -> Self {
        let mut pieces = self.after(self.start().len() - self.start().trim_start().len()).0;
        if let Some(Piece::Fixed(last)) = pieces.last_mut() {
            last.truncate(last.trim_end().len());
        }
        pieces.into_iter().collect()
    }

    /// As one expression whose value is text.
    pub(crate) fn as_string(&self) -> String {
        match &self.0[..] {
            [Piece::Value(expr)] => as_text(expr),
            _ => self.expression(),
        }
    }

    pub(crate) fn and(mut self, other: impl Into<Self>) -> Self {
        other.into().0.into_iter().for_each(|piece| self.push(piece));
        self
    }

    /// The text, if it has no placeholders.
    pub(crate) fn as_fixed(&self) -> Option<&str> {
        match &self.0[..] {
            [] => Some(""),
            [Piece::Fixed(text)] => Some(text),
            _ => None,
        }
    }

    /// The literal text before the first placeholder.
    pub(crate) fn start(&self) -> &str {
        if let Some(Piece::Fixed(text)) = self.0.first() { text } else { "" }
    }

    /// A copy without the first `bytes` bytes of its [`start`](Self::start).
    pub(crate) fn after(&self, bytes: usize) -> Self {
        let rest = self.0.iter().skip(usize::from(!self.start().is_empty())).cloned();
        std::iter::once(Piece::Fixed(self.start()[bytes..].to_owned())).chain(rest).collect()
    }

    /// A copy with each literal piece replaced.
    pub(crate) fn map_fixed(&self, mut replace: impl FnMut(&str) -> Self) -> Self {
        let pieces = self.0.iter().flat_map(|piece| match piece {
            Piece::Fixed(text) => replace(text).0,
            value @ Piece::Value(_) => vec![value.clone()],
        });
        pieces.collect()
    }

    /// Encoded for a query or a form.
    pub(crate) fn encoded(&self) -> Self {
        let pieces = self.0.iter().map(|piece| match piece {
            Piece::Fixed(text) => {
                Piece::Fixed(url::form_urlencoded::byte_serialize(text.as_bytes()).collect())
            }
            Piece::Value(expr) => Piece::Value(format!("url_encode({expr})")),
        });
        pieces.collect()
    }

    /// The inverse of [`Self::encoded`]. `None` if a placeholder is not URL-encoded.
    pub(crate) fn decoded(&self) -> Option<Self> {
        let pieces = self.0.iter().map(|piece| match piece {
            Piece::Fixed(text) => percent_decoded(&text.replace('+', " ")).map(Piece::Fixed),
            Piece::Value(expr) => {
                let argument = expr.strip_prefix("url_encode").filter(|it| bare(it) != *it)?;
                Some(Piece::Value(bare(argument).to_owned()))
            }
        });
        pieces.collect()
    }

    pub(crate) fn has_any_of(&self, characters: &[char]) -> bool {
        self.0.iter().any(|piece| matches!(piece, Piece::Fixed(it) if it.contains(characters)))
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.0.iter_mut().filter_map(|piece| match piece {
            Piece::Value(expr) => Some(expr),
            Piece::Fixed(_) => None,
        })
    }

    /// Splits at a character in the literal pieces, into at most `most` parts.
    pub(crate) fn split(&self, at: char, most: usize) -> Vec<Self> {
        let (mut done, mut last) = (Vec::new(), Self::default());
        for piece in &self.0 {
            let Piece::Fixed(text) = piece else {
                last.push(piece.clone());
                continue;
            };
            for (index, part) in text.splitn(most - done.len(), at).enumerate() {
                if index > 0 {
                    done.push(std::mem::take(&mut last));
                }
                last.push_str(part);
            }
        }
        done.push(last);
        done
    }

    pub(crate) fn split_once(&self, at: char) -> (Self, Option<Self>) {
        let mut parts = self.split(at, 2).into_iter();
        (parts.next().unwrap_or_default(), parts.next())
    }

    /// As a template string of a test file.
    pub(crate) fn written(&self) -> String {
        let mut out = String::new();
        for (at, piece) in self.0.iter().enumerate() {
            match piece {
                Piece::Value(expr) => out.extend(["${", expr, "}"]),
                Piece::Fixed(text) => {
                    // A `$` before a placeholder would escape it.
                    let kept =
                        if at + 1 < self.0.len() { text.trim_end_matches('$') } else { text };
                    out.push_str(&kept.replace("${", "$${"));
                    if kept.len() < text.len() {
                        out.extend(["${\"", &text[kept.len()..], "\"}"]);
                    }
                }
            }
        }
        out
    }

    /// As one expression.
    pub(crate) fn expression(&self) -> String {
        let part = |piece: &Piece| match piece {
            Piece::Fixed(text) => quoted(text),
            Piece::Value(expr) => as_text(expr),
        };
        match &self.0[..] {
            [] => quoted(""),
            [Piece::Value(expr)] => expr.clone(),
            [fixed] => part(fixed),
            all => format!("({})", all.iter().map(part).collect::<Vec<_>>().join(" + ")),
        }
    }
}
