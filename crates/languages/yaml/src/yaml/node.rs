//! The tree of a parsed YAML document.

use std::sync::Arc;

use hyperscale_plan::units::shorten;

use crate::diagnostics::Span;

/// A value with its source span.
#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) span: Span,
    pub(crate) kind: Kind,
}

#[derive(Debug, Clone)]
pub(crate) enum Kind {
    Scalar(Scalar),
    List(Vec<Node>),
    /// Keys with their values, in the written order. Every key is a scalar.
    Map(Vec<(Node, Node)>),
}

/// A scalar as it was written.
#[derive(Debug, Clone)]
pub(crate) struct Scalar {
    pub(crate) text: Arc<str>,
    /// Unquoted, so it may be a number, a boolean, or null.
    pub(crate) is_plain: bool,
    /// Written on the lines below a `|` or `>`.
    pub(crate) is_block: bool,
    /// The byte offset of the text in the source, which lets an error point into the text. It is
    /// `None` if the source differs from the text, for example because of escape sequences.
    pub(crate) verbatim: Option<u32>,
}

/// The value of a plain scalar under the YAML 1.2 core schema.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Plain<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(&'a str),
}

impl Scalar {
    /// Interprets the scalar. A quoted or block scalar is always a string.
    pub(crate) fn typed_value(&self) -> Plain<'_> {
        let text: &str = &self.text;
        if !self.is_plain {
            return Plain::Text(text);
        }

        match text {
            "" | "~" | "null" | "Null" | "NULL" => Plain::Null,
            "true" | "True" | "TRUE" => Plain::Bool(true),
            "false" | "False" | "FALSE" => Plain::Bool(false),
            _ => parse_number(text).unwrap_or(Plain::Text(text)),
        }
    }
}

fn parse_number(text: &str) -> Option<Plain<'static>> {
    if let Ok(integer) = text.parse::<i64>() {
        return Some(Plain::Int(integer));
    }
    if let Some(hex_digits) = text.strip_prefix("0x") {
        return i64::from_str_radix(hex_digits, 16).ok().map(Plain::Int);
    }

    // Rust also parses the words `inf` and `nan`, which are strings in YAML.
    text.parse::<f64>().ok().filter(|number| number.is_finite()).map(Plain::Float)
}

impl Node {
    /// Creates a string that is not written in the source. Errors about it point at `span`.
    pub(crate) fn text(text: &str, span: Span) -> Self {
        let scalar = Scalar { text: text.into(), is_plain: false, is_block: false, verbatim: None };
        Self { span, kind: Kind::Scalar(scalar) }
    }

    /// Returns the text of any scalar, including a number, a boolean, or null.
    pub(crate) fn as_text(&self) -> Option<&str> {
        match &self.kind {
            Kind::Scalar(scalar) => Some(&scalar.text),
            Kind::List(_) | Kind::Map(_) => None,
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(&self.kind, Kind::Scalar(scalar) if scalar.typed_value() == Plain::Null)
    }

    /// Whether nothing is written after its key, not even `null`.
    pub(crate) fn is_absent(&self) -> bool {
        let Kind::Scalar(scalar) = &self.kind else { return false };
        let is_written = scalar.verbatim.is_some() && !scalar.text.is_empty();
        self.is_null() && !is_written
    }

    /// Describes the node for error messages.
    pub(crate) fn describe(&self) -> String {
        match &self.kind {
            Kind::List(_) => "a list".to_owned(),
            Kind::Map(_) => "a mapping".to_owned(),
            Kind::Scalar(_) if self.is_null() => "nothing".to_owned(),
            Kind::Scalar(scalar) if scalar.text.is_empty() => "an empty string".to_owned(),
            Kind::Scalar(scalar) => format!("`{}`", shorten(&scalar.text)),
        }
    }
}
