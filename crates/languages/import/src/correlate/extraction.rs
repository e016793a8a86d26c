//! A way to get a value from a response. It can be tried on one, and written into a test.

use hyperscale_plan::CaptureFrom;

use super::response::Response;
use crate::expression::string_literal;
use crate::text::percent_decoded;

/// Which of several matches is the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    At(usize),
    Last,
}

/// A step from the match to the value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Cut {
    /// One of the parts between a separator.
    Part(String, usize),
    /// `url_decode` or `html_decode`.
    Decode(&'static str),
    Prefix(String),
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Extraction {
    pub(super) from: CaptureFrom,
    pub(super) position: Position,
    pub(super) cuts: Vec<Cut>,
    /// Suggested name of the capture.
    pub(super) name: String,
    pub(super) is_number: bool,
    /// Set if the recording alone is evidence enough that the server issues the value.
    pub(super) is_likely: bool,
    /// Set if even a new value in a replay proves nothing, because a match by chance is common.
    pub(super) is_doubtful: bool,
}

impl Extraction {
    /// For the first match.
    pub(super) fn new(from: CaptureFrom, name: &str, is_likely: bool) -> Self {
        let (position, cuts) = (Position::At(0), Vec::new());
        Self {
            from,
            position,
            cuts,
            name: name.to_owned(),
            is_number: false,
            is_likely,
            is_doubtful: false,
        }
    }

    fn cut(&self, found: &str) -> Option<String> {
        self.cuts.iter().try_fold(found.to_owned(), |text, cut| match cut {
            Cut::Part(separator, at) => text.split(separator.as_str()).nth(*at).map(str::to_owned),
            Cut::Decode("url_decode") => percent_decoded(&text),
            Cut::Decode(_) => {
                Some(text.replace("&#43;", "+").replace("&#61;", "=").replace("&#x2F;", "/"))
            }
            Cut::Prefix(start) => Some(format!("{start}{text}")),
        })
    }

    /// The values of all matches.
    pub(super) fn values(&self, response: &Response<'_>) -> Vec<Option<String>> {
        response.matches(&self.from).iter().map(|it| self.cut(it)).collect()
    }

    pub(super) fn value(&self, response: &Response<'_>) -> Option<String> {
        let all = response.matches(&self.from);
        self.cut(match self.position {
            Position::At(at) => all.get(at),
            Position::Last => all.last(),
        }?)
    }

    /// With the position of a value among its matches, if it is one.
    pub(super) fn located(self, response: &Response<'_>, value: &str) -> Option<Self> {
        let all = self.values(response);
        let position = match all.iter().position(|it| it.as_deref() == Some(value))? {
            0 => Position::At(0),
            _ if all.last()?.as_deref() == Some(value) => Position::Last,
            at => Position::At(at),
        };
        Some(Self { position, ..self })
    }

    pub(super) fn is_first(&self) -> bool {
        self.position == Position::At(0)
    }

    /// If it takes the value by its position in a list: the same for all elements.
    pub(super) fn of_list(&self) -> Option<Self> {
        let CaptureFrom::Json(path) = &self.from else {
            return (!self.is_first()).then(|| self.clone());
        };
        let is_index =
            |(at, _): &(usize, _)| path[at + 1..].starts_with(|c: char| c.is_ascii_digit());
        let (list, rest) = path.split_at(path.match_indices('[').find(is_index)?.0);
        Some(Self {
            from: CaptureFrom::Json(format!("{list}[*]{}", rest.split_once(']')?.1)),
            ..self.clone()
        })
    }

    /// The expression for the value, given that for the capture.
    pub(super) fn expression(&self, captured: &str) -> String {
        let found = match self.position {
            Position::At(0) => captured.to_owned(),
            Position::At(at) => format!("{captured}[{at}]"),
            Position::Last => format!("{captured}[size({captured}) - 1]"),
        };
        self.cuts.iter().fold(found, |expr, cut| match cut {
            Cut::Part(separator, at) => {
                format!("{expr}.split({})[{at}]", string_literal(separator))
            }
            Cut::Decode(function) => format!("{function}({expr})"),
            Cut::Prefix(start) => format!("{} + {expr}", string_literal(start)),
        })
    }

    /// Its source, for a message.
    pub(super) fn words(&self) -> String {
        match &self.from {
            CaptureFrom::Json(it) => format!("json: {it}"),
            CaptureFrom::Css(it) => format!("css: {it}"),
            CaptureFrom::Regex(it) => format!("regex: {it}"),
            CaptureFrom::Header(it) => format!("header: {it}"),
            _ => "url: true".to_owned(),
        }
    }
}
