//! A way to get a value from a response, which can be tried at once and written into a test.

use std::collections::BTreeMap;

use hyperscale_plan::CaptureFrom;

use super::response::Response;
use crate::decoding::Encoding;
use crate::expression::string_literal;

/// A recorded response that contains a value, with a way to extract that value.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) response_index: usize,
    pub(super) extraction: Extraction,
}

/// Finds the matches of `from`, picks the one at `position`, and applies `transforms` to it.
#[derive(Debug, Clone)]
pub(super) struct Extraction {
    pub(super) from: CaptureFrom,
    pub(super) position: Position,
    pub(super) transforms: Vec<Transform>,
    /// Suggested name of the capture.
    pub(super) name: String,
    /// Whether the value is a JSON number, rather than a string.
    pub(super) is_number: bool,
    /// Set if the recording alone is evidence enough that the server issues the value.
    pub(super) is_likely: bool,
    /// Set if even a new value in a replay proves nothing, because a match by chance is common.
    pub(super) is_doubtful: bool,
}

/// Which of several matches is the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    At(usize),
    Last,
}

impl Extraction {
    /// Returns an extraction of the first match, which is neither likely nor doubtful.
    pub(super) fn new(from: CaptureFrom, name: &str) -> Self {
        Self {
            from,
            position: Position::At(0),
            transforms: Vec::new(),
            name: name.to_owned(),
            is_number: false,
            is_likely: false,
            is_doubtful: false,
        }
    }

    /// Returns the value of each match, or `None` for a match on which a transform fails.
    pub(super) fn values(&self, response: &Response<'_>) -> Vec<Option<String>> {
        response.matches(&self.from).iter().map(|matched| self.transformed(matched)).collect()
    }

    /// Returns the value that a test would get from a response.
    pub(super) fn value(&self, response: &Response<'_>) -> Option<String> {
        let matches = response.matches(&self.from);
        let matched = match self.position {
            Position::At(index) => matches.get(index)?,
            Position::Last => matches.last()?,
        };
        self.transformed(matched)
    }

    fn transformed(&self, matched: &str) -> Option<String> {
        let mut text = matched.to_owned();
        for transform in &self.transforms {
            text = transform.apply(&text)?;
        }
        Some(text)
    }

    /// Sets the position to a match that gives `value`. Returns `None` if no match does.
    pub(super) fn positioned_at(self, response: &Response<'_>, value: &str) -> Option<Self> {
        let position = match self.first_index_of(response, value)? {
            0 => Position::At(0),
            // An item that was just appended is the last one however long the list becomes.
            _ if self.last_value(response).as_deref() == Some(value) => Position::Last,
            index => Position::At(index),
        };
        Some(Self { position, ..self })
    }

    fn last_value(&self, response: &Response<'_>) -> Option<String> {
        self.transformed(response.matches(&self.from).last()?)
    }

    /// Returns the index of the first match that gives `value`. A session may use each item of a
    /// long list, so the list is read only once.
    pub(super) fn first_index_of(&self, response: &Response<'_>, value: &str) -> Option<usize> {
        let key = format!("{:?} {:?}", self.from, self.transforms);
        response.cached_index_of(key, value, || {
            let mut indexes = BTreeMap::new();
            for (index, found) in self.values(response).into_iter().enumerate() {
                if let Some(found) = found {
                    indexes.entry(found).or_insert(index);
                }
            }
            indexes
        })
    }

    pub(super) fn is_first_match(&self) -> bool {
        self.position == Position::At(0)
    }

    /// If the value is picked from a list by its position, returns an extraction whose
    /// [`values`](Self::values) are the whole list: `$.items[*].id` for `$.items[2].id`.
    pub(super) fn whole_list(&self) -> Option<Self> {
        let CaptureFrom::Json(path) = &self.from else {
            return if self.is_first_match() { None } else { Some(self.clone()) };
        };

        // Brackets can also contain a quoted key.
        let (bracket, _) = path
            .match_indices('[')
            .find(|(offset, _)| path[offset + 1..].starts_with(|c: char| c.is_ascii_digit()))?;
        let (list, rest) = path.split_at(bracket);
        let (_index, member) = rest.split_once(']')?;
        Some(Self { from: CaptureFrom::Json(format!("{list}[*]{member}")), ..self.clone() })
    }

    /// Returns the expression for the value. The variable `captured` holds the first match if that
    /// is the value, and otherwise the list of all matches.
    pub(super) fn expression(&self, captured: &str) -> String {
        let mut expression = match self.position {
            Position::At(0) => captured.to_owned(),
            Position::At(index) => format!("{captured}[{index}]"),
            Position::Last => format!("{captured}[size({captured}) - 1]"),
        };
        for transform in &self.transforms {
            expression = transform.expression(&expression);
        }
        expression
    }

    /// Returns the capture in the notation of a test file, for messages.
    pub(super) fn description(&self) -> String {
        match &self.from {
            CaptureFrom::Json(path) => format!("json: {path}"),
            CaptureFrom::Css(selector) => format!("css: {selector}"),
            CaptureFrom::Regex(pattern) => format!("regex: {pattern}"),
            CaptureFrom::Header(name) => format!("header: {name}"),
            _ => "url: true".to_owned(),
        }
    }
}

/// A step from the matched text to the value.
#[derive(Debug, Clone)]
pub(super) enum Transform {
    /// Splits the text, and keeps the part with this index.
    Split {
        separator: String,
        index: usize,
    },
    Replace {
        old: &'static str,
        new: &'static str,
    },
    Decode(Encoding),
    Prepend(String),
}

impl Transform {
    pub(super) fn before(separator: &str) -> Self {
        Self::Split { separator: separator.to_owned(), index: 0 }
    }

    pub(super) fn after(separator: &str) -> Self {
        Self::Split { separator: separator.to_owned(), index: 1 }
    }

    fn apply(&self, text: &str) -> Option<String> {
        match self {
            Self::Split { separator, index } => {
                text.split(separator.as_str()).nth(*index).map(str::to_owned)
            }
            Self::Replace { old, new } => Some(text.replace(*old, new)),
            Self::Decode(encoding) => encoding.decode(text),
            Self::Prepend(prefix) => Some(format!("{prefix}{text}")),
        }
    }

    /// Returns an expression that does in a test what [`Self::apply`] does here.
    fn expression(&self, input: &str) -> String {
        match self {
            Self::Split { separator, index } => {
                format!("{input}.split({})[{index}]", string_literal(separator))
            }
            Self::Replace { old, new } => {
                format!("{input}.replace({}, {})", string_literal(old), string_literal(new))
            }
            Self::Decode(Encoding::Json) => format!(r#"json_decode("\"" + {input} + "\"")"#),
            Self::Decode(Encoding::Url) => format!("url_decode({input})"),
            Self::Decode(Encoding::Html) => format!("html_decode({input})"),
            Self::Prepend(prefix) => format!("{} + {input}", string_literal(prefix)),
        }
    }
}
