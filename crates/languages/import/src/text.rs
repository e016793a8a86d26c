//! Template strings that keep literal input text and expressions strictly apart.
//!
//! The input may itself contain `${`, which must never become an expression by accident. So a
//! [`Text`] stays a list of pieces, and is escaped only when it is written into the test file.

use crate::expression::{string_literal, stringified, without_parentheses};

/// A string with placeholders, such as `/cart/${id}`.
///
/// Literal pieces are never empty and never adjacent, so equal strings have equal pieces.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Text(Vec<Piece>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Piece {
    Literal(String),
    /// An expression, whose value is inserted when the test runs.
    Placeholder(String),
}

/// The part of a request that contains a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Slot {
    /// The URL, in its percent-encoded form.
    Url,
    /// The decoded value of a query parameter.
    Query,
    /// The value of a header, or a setting for authentication or for a database connection.
    Header,
    /// The decoded value of a form field, or a text part of a multipart body.
    Form,
    /// A string in a JSON value.
    JsonText,
    /// A number in a JSON value, or an expression in its place.
    JsonNumber,
    /// A whole body or message.
    Body,
}

/// Called with each text that a step sends, its slot, and the name of its field. The name is empty
/// for a URL or a whole body.
pub(crate) type TextVisitor<'a> = dyn FnMut(Slot, &str, &mut Text) + 'a;

impl From<&str> for Text {
    fn from(literal: &str) -> Self {
        Self::from_iter([Piece::Literal(literal.to_owned())])
    }
}

impl FromIterator<Piece> for Text {
    fn from_iter<I: IntoIterator<Item = Piece>>(pieces: I) -> Self {
        let mut text = Self::default();
        for piece in pieces {
            text.push(piece);
        }
        text
    }
}

impl Text {
    /// Returns a text that consists of one placeholder.
    pub(crate) fn placeholder(expr: String) -> Self {
        Self(vec![Piece::Placeholder(expr)])
    }

    /// Concatenates texts, with a separator between them.
    pub(crate) fn joined(texts: impl IntoIterator<Item = Self>, separator: &str) -> Self {
        texts.into_iter().reduce(|joined, next| joined.and(separator).and(next)).unwrap_or_default()
    }

    pub(crate) fn push(&mut self, piece: Piece) {
        match (self.0.last_mut(), piece) {
            (_, Piece::Literal(new)) if new.is_empty() => {}
            (Some(Piece::Literal(last)), Piece::Literal(new)) => last.push_str(&new),
            (_, piece) => self.0.push(piece),
        }
    }

    pub(crate) fn push_str(&mut self, literal: &str) {
        match self.0.last_mut() {
            Some(Piece::Literal(last)) => last.push_str(literal),
            _ => self.push(Piece::Literal(literal.to_owned())),
        }
    }

    pub(crate) fn push_char(&mut self, c: char) {
        self.push_str(c.encode_utf8(&mut [0; 4]));
    }

    /// Returns this text followed by another.
    pub(crate) fn and(mut self, other: impl Into<Self>) -> Self {
        for piece in other.into().0 {
            self.push(piece);
        }
        self
    }

    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.0
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the text if it has no placeholders.
    pub(crate) fn as_literal(&self) -> Option<&str> {
        match self.pieces() {
            [] => Some(""),
            [Piece::Literal(literal)] => Some(literal),
            _ => None,
        }
    }

    /// Returns the literal text before the first placeholder.
    pub(crate) fn literal_prefix(&self) -> &str {
        if let Some(Piece::Literal(literal)) = self.0.first() { literal } else { "" }
    }

    /// Whether a literal piece contains one of the characters.
    pub(crate) fn has_any_of(&self, characters: &[char]) -> bool {
        self.literals().any(|literal| literal.contains(characters))
    }

    pub(crate) fn literals(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Literal(literal) => Some(literal.as_str()),
            Piece::Placeholder(_) => None,
        })
    }

    /// Returns the expressions of the placeholders.
    pub(crate) fn placeholders(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Placeholder(expr) => Some(expr.as_str()),
            Piece::Literal(_) => None,
        })
    }

    pub(crate) fn placeholders_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.0.iter_mut().filter_map(|piece| match piece {
            Piece::Placeholder(expr) => Some(expr),
            Piece::Literal(_) => None,
        })
    }

    /// Returns a copy without the first `count` bytes, which must lie within the literal prefix.
    pub(crate) fn skip_bytes(&self, count: usize) -> Self {
        let prefix = self.literal_prefix();
        let after_prefix = if prefix.is_empty() { self.pieces() } else { &self.0[1..] };
        Self::from(&prefix[count..]).and(Self(after_prefix.to_vec()))
    }

    /// Returns a copy without leading and trailing white space.
    pub(crate) fn trimmed(&self) -> Self {
        let prefix = self.literal_prefix();
        let Self(mut pieces) = self.skip_bytes(prefix.len() - prefix.trim_start().len());
        if let Some(Piece::Literal(last)) = pieces.last_mut() {
            last.truncate(last.trim_end().len());
        }

        // Collecting drops the last piece if it has become empty.
        pieces.into_iter().collect()
    }

    /// Returns a copy in which each literal piece is replaced.
    pub(crate) fn map_literals(&self, mut replace: impl FnMut(&str) -> Self) -> Self {
        let pieces = self.0.iter().flat_map(|piece| match piece {
            Piece::Literal(literal) => replace(literal).0,
            Piece::Placeholder(_) => vec![piece.clone()],
        });
        pieces.collect()
    }

    /// Encodes the text for a query or a form. Placeholders are encoded when the test runs.
    pub(crate) fn encoded(&self) -> Self {
        let pieces = self.0.iter().map(|piece| match piece {
            Piece::Literal(literal) => {
                Piece::Literal(url::form_urlencoded::byte_serialize(literal.as_bytes()).collect())
            }
            Piece::Placeholder(expr) => Piece::Placeholder(format!("url_encode({expr})")),
        });
        pieces.collect()
    }

    /// The inverse of [`Self::encoded`]. Returns `None` if a placeholder is not a call of
    /// `url_encode`, or if the decoded bytes are not UTF-8.
    pub(crate) fn decoded(&self) -> Option<Self> {
        let pieces = self.0.iter().map(|piece| match piece {
            Piece::Literal(literal) => {
                percent_decoded(&literal.replace('+', " ")).map(Piece::Literal)
            }
            Piece::Placeholder(expr) => {
                let after_name = expr.strip_prefix("url_encode")?;
                let argument = without_parentheses(after_name);
                let is_single_call = argument != after_name;
                is_single_call.then(|| Piece::Placeholder(argument.to_owned()))
            }
        });
        pieces.collect()
    }

    /// Splits the text into at most `parts_max` parts. Only separators in literal pieces count.
    pub(crate) fn split(&self, separator: char, parts_max: usize) -> Vec<Self> {
        let mut parts = Vec::new();
        let mut current = Self::default();

        for piece in &self.0 {
            let Piece::Literal(literal) = piece else {
                current.push(piece.clone());
                continue;
            };
            for (index, segment) in literal.splitn(parts_max - parts.len(), separator).enumerate() {
                if index > 0 {
                    parts.push(std::mem::take(&mut current));
                }
                current.push_str(segment);
            }
        }

        parts.push(current);
        parts
    }

    /// Returns the text before the first separator and, if there is a separator, the text after it.
    pub(crate) fn split_once(&self, separator: char) -> (Self, Option<Self>) {
        let mut parts = self.split(separator, 2).into_iter();
        (parts.next().unwrap_or_default(), parts.next())
    }

    /// Returns the text as a template string of a test file, where `$${` is a literal `${`.
    pub(crate) fn to_template(&self) -> String {
        let mut template = String::new();
        for (index, piece) in self.0.iter().enumerate() {
            match piece {
                Piece::Placeholder(expr) => template.extend(["${", expr, "}"]),
                Piece::Literal(literal) => {
                    // A `$` directly before a placeholder would escape the placeholder, so it is
                    // written as `${"$"}`.
                    let is_last = index + 1 == self.0.len();
                    let plain = if is_last { literal } else { literal.trim_end_matches('$') };
                    let dollars = &literal[plain.len()..];

                    template.push_str(&plain.replace("${", "$${"));
                    if !dollars.is_empty() {
                        template.extend(["${\"", dollars, "\"}"]);
                    }
                }
            }
        }
        template
    }

    /// Returns the text as one expression. A lone placeholder keeps the type of its value.
    pub(crate) fn expression(&self) -> String {
        match self.pieces() {
            [Piece::Placeholder(expr)] => expr.clone(),
            _ => self.string_expression(),
        }
    }

    /// Returns the text as one expression whose value is always a string.
    pub(crate) fn string_expression(&self) -> String {
        match self.pieces() {
            [] => string_literal(""),
            [piece] => piece.string_expression(),
            pieces => {
                let operands: Vec<String> = pieces.iter().map(Piece::string_expression).collect();
                format!("({})", operands.join(" + "))
            }
        }
    }
}

impl Piece {
    fn string_expression(&self) -> String {
        match self {
            Self::Literal(literal) => string_literal(literal),
            Self::Placeholder(expr) => stringified(expr),
        }
    }
}

/// Decodes `%XX` escapes. Returns `None` if the result is not UTF-8.
pub(crate) fn percent_decoded(text: &str) -> Option<String> {
    percent_encoding::percent_decode_str(text).decode_utf8().ok().map(Into::into)
}
