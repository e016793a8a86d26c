//! Splits a JSONPath into segments and selectors.
//!
//! `serde_json_path` has already accepted the path, so nothing here reports syntax errors.

use hyperscale_document::json::unescape;

use crate::long_numbers::{self, Syntax};

/// One step of a path, such as `.name`, `..name` or `[0, 2]`.
#[derive(Debug)]
pub(super) struct Segment {
    /// Whether the segment begins with `..`, and so also applies to all descendants.
    pub(super) descends: bool,
    pub(super) selectors: Vec<Selector>,
}

#[derive(Debug)]
pub(super) enum Selector {
    Name(String),
    All,
    Index(i64),
    Slice(Slice),
    Filter(Filter),
}

impl Selector {
    /// Parses one of the comma-separated selectors in brackets.
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        Some(match text.chars().next()? {
            '*' => Self::All,
            '"' | '\'' => Self::Name(unescape(text.get(1..text.len() - 1)?).into_owned()),
            '?' => Self::Filter(Filter::parse(text)?),
            _ if text.contains(':') => Self::Slice(Slice::parse(text)),
            _ => Self::Index(text.parse().ok()?),
        })
    }
}

/// `start:end:step`, in which each part can be omitted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slice {
    start: Option<i64>,
    end: Option<i64>,
    step: i64,
}

impl Slice {
    fn parse(text: &str) -> Self {
        let mut parts = text.split(':').map(|part| part.trim().parse().ok());
        Self {
            start: parts.next().flatten(),
            end: parts.next().flatten(),
            step: parts.next().flatten().unwrap_or(1),
        }
    }

    /// Returns the selected indexes of a list (RFC 9535, section 2.3.4.2.2).
    pub(super) fn indexes(self, length: usize) -> impl Iterator<Item = usize> {
        let length = i64::try_from(length).unwrap_or(i64::MAX);
        let step = self.step;

        // The end is exclusive, so a backward slice can end at -1.
        let (low, high) = if step < 0 { (-1, length - 1) } else { (0, length) };
        let normalize =
            |index: i64| if index < 0 { index + length } else { index }.clamp(low, high);
        let start = self.start.map_or(if step < 0 { high } else { low }, normalize);
        let end = self.end.map_or(if step < 0 { low } else { high }, normalize);

        std::iter::successors(Some(start), move |index| index.checked_add(step))
            .take_while(move |index| step.signum() * (end - index) > 0)
            .filter_map(|index| usize::try_from(index).ok())
    }
}

/// A filter such as `?@.price < $.limit`, rewritten so that the library can test a single value
/// without a tree of the whole document. Its input is the list `[root, [value], long literals]`.
#[derive(Debug)]
pub(super) struct Filter {
    /// Has a match in the input if the value passes the filter.
    pub(super) path: serde_json_path::JsonPath,
    /// Whether the filter uses `$`. If not, the input can omit the root.
    pub(super) reads_root: bool,
    /// The number of `..` in the filter.
    pub(super) descents: usize,
    /// The numbers in the filter that are too long for floating point. They are part of the input,
    /// because their exact substitutes (ranks) depend on the document.
    pub(super) long_literals: Vec<String>,
    /// Whether both sides of a comparison can be long numbers.
    pub(super) needs_ranks: bool,
}

impl Filter {
    // The positions in the input.
    pub(super) const ROOT: usize = 0;
    pub(super) const VALUE: usize = 1;
    pub(super) const LITERALS: usize = 2;

    fn parse(text: &str) -> Option<Self> {
        // Point each `$` at the root in the input. Going backward keeps the other offsets valid.
        let roots: Vec<_> = unquoted(text).filter(|found| found.character == '$').collect();
        let mut rewritten = text.to_owned();
        for root in roots.iter().rev() {
            rewritten.insert_str(root.offset + 1, &format!("[{}]", Self::ROOT));
        }

        // The library compares numbers as `f64`, which confuses neighboring IDs from 2^53 on. The
        // search therefore replaces such numbers with ranks: exact substitutes in the same order.
        let mut long_literals = Vec::new();
        let rewritten = long_numbers::replace(&rewritten, Syntax::Json, |number| {
            long_literals.push(number.to_owned());
            format!("$[{}][{}]", Self::LITERALS, long_literals.len() - 1)
        });
        let path = format!("$[{}][{rewritten}]", Self::VALUE);

        let bare = without_strings(text);
        let compares_fields = bare.split(['&', '|']).any(|term| term.matches('@').count() > 1);
        let reads_root = !roots.is_empty();
        Some(Self {
            path: serde_json_path::JsonPath::parse(&path).ok()?,
            reads_root,
            // The search charges repeated `..` against its time limit.
            descents: bare.matches("..").count(),
            needs_ranks: compares_fields || reads_root || !long_literals.is_empty(),
            long_literals,
        })
    }
}

/// Parses the text after the leading `$`. Returns `None` if a selector is not supported.
pub(super) fn parse_segments(mut rest: &str) -> Option<Vec<Segment>> {
    let mut segments = Vec::new();
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Some(segments);
        }

        let descends = rest.starts_with("..");
        rest = rest.trim_start_matches('.').trim_ascii_start();
        let selectors = if rest.starts_with('[') {
            take_bracketed(&mut rest)?
        } else {
            vec![take_shorthand(&mut rest)]
        };
        segments.push(Segment { descends, selectors });
    }
}

/// Consumes `[…]`, and splits it at the commas that are not in nested brackets or strings.
fn take_bracketed(rest: &mut &str) -> Option<Vec<Selector>> {
    let text = *rest;
    let mut selectors = Vec::new();
    let mut start = "[".len();

    for Unquoted { offset, character, depth } in unquoted(text) {
        let is_end = character == ']' && depth == 0;
        if is_end || (character == ',' && depth == 1) {
            selectors.push(Selector::parse(&text[start..offset])?);
            start = offset + 1;
        }
        if is_end {
            break;
        }
    }

    *rest = &text[start..];
    Some(selectors)
}

/// Consumes the name or the `*` after a dot.
fn take_shorthand(rest: &mut &str) -> Selector {
    let end = rest.find(|c: char| matches!(c, '.' | '[') || c.is_ascii_whitespace());
    let (name, after) = rest.split_at(end.unwrap_or(rest.len()));
    *rest = after;
    if name == "*" { Selector::All } else { Selector::Name(name.into()) }
}

/// Removes the quoted strings from a path, so that all remaining punctuation is syntax.
pub(super) fn without_strings(text: &str) -> String {
    unquoted(text).map(|found| found.character).collect()
}

/// A character of a path that is outside of quotes.
struct Unquoted {
    offset: usize,
    character: char,
    /// The number of brackets and parentheses around it. A bracket is outside of its own pair.
    depth: usize,
}

/// Yields the characters outside of string literals, without the quotes themselves.
/// The text can be malformed, because `JsonPath::new` checks a path's cost before its syntax.
fn unquoted(text: &str) -> impl Iterator<Item = Unquoted> {
    let mut open_quote = None;
    let mut is_escaped = false;
    let mut depth = 0usize;

    text.char_indices().filter_map(move |(offset, character)| {
        match (open_quote, character) {
            (Some(_), _) if is_escaped => is_escaped = false,
            (Some(_), '\\') => is_escaped = true,
            (Some(quote), _) if character == quote => open_quote = None,
            (Some(_), _) => {}

            (None, '"' | '\'') => open_quote = Some(character),
            (None, '[' | '(') => {
                depth += 1;
                return Some(Unquoted { offset, character, depth: depth - 1 });
            }
            (None, ']' | ')') => {
                depth = depth.saturating_sub(1);
                return Some(Unquoted { offset, character, depth });
            }
            (None, _) => return Some(Unquoted { offset, character, depth }),
        }
        None
    })
}
