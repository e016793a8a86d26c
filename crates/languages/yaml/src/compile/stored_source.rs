//! The copy of a test file that results keep, with a blank in the place of each credential.
//!
//! Credentials are sought in the parsed values, so quotes, escapes, and comments cannot mislead the
//! search. Filling the blanks gives back the same test.

use std::collections::BTreeMap;
use std::ops::Range;

use hyperscale_plan::blanks;
use hyperscale_plan::credentials::{Redactor, Syntax, mask_labeled};
use hyperscale_plan::expr::quote;

use crate::diagnostics::{Span, saturating_u32};
use crate::yaml::{self, Kind, Node, Scalar};

/// Keys whose values belong to the key above them, as in `PASSWORD: { default: … }`.
const CONTENT_KEYS: [&str; 3] = ["default", "text", "value"];

/// Masks the files of one test. Equal values share a blank, so that users enter each only once.
pub(super) struct SourceMasker<'a> {
    redactor: Redactor,
    /// The values that the compiler knows to be credentials as a whole.
    credentials: &'a [Span],
    /// The test file, which may have blanks already.
    test_file: &'a str,
    blanks: BTreeMap<String, String>,
}

impl<'a> SourceMasker<'a> {
    pub(super) const fn new(
        redactor: Redactor,
        credentials: &'a [Span],
        test_file: &'a str,
    ) -> Self {
        Self { redactor, credentials, test_file, blanks: BTreeMap::new() }
    }

    /// Returns the masked text of a file, unless it is not valid YAML.
    pub(super) fn mask(&mut self, source: u16, text: &str) -> Option<String> {
        let root = yaml::parse(source, text).ok()?;
        let mut scalars = Vec::new();
        collect_scalars(&root, "", &mut scalars);

        // An alias repeats the nodes of its anchor, perhaps under another key.
        let mut replacements: BTreeMap<Span, Option<String>> = BTreeMap::new();
        for Field { key, span, scalar } in scalars {
            let is_credential = self.credentials.contains(&span);
            let span =
                if is_block_content(scalar, span, text) { span } else { exact_span(span, text) };
            let replacement = replacements.entry(span).or_default();
            if replacement.is_none() {
                *replacement = self.replacement(Field { key, span, scalar }, is_credential, text);
            }
        }

        let mut masked = String::new();
        let mut copied = 0;
        for (span, replacement) in replacements {
            let Some(between) = text.get(copied..span.start as usize) else { continue };
            masked += &self.mask_comments(between);
            masked += replacement.as_deref().or_else(|| text.get(range_of(span)))?;
            copied = span.end as usize;
        }
        Some(masked + &self.mask_comments(text.get(copied..)?))
    }

    /// Returns the new source text of a scalar, if it has a credential.
    fn replacement(&mut self, field: Field<'_>, is_credential: bool, text: &str) -> Option<String> {
        let Field { key, span, scalar } = field;
        let value: &str = &scalar.text;
        let mut found = self.redactor.find_in_test(key, value);
        if is_credential && (key != "url" || found.is_empty()) {
            found = vec![Range { start: 0, end: value.len() }];
        }
        found.retain(|range| !range.is_empty() && !blanks::occur_in(&value[range.clone()]));
        if found.is_empty() {
            return None;
        }

        let mut masked = String::new();
        let mut copied = 0;
        for range in found {
            masked += &value[copied..range.start];
            masked += &self.blank_for(
                &format!("{key} {}", &value[copied..range.start]),
                &value[range.clone()],
            );
            copied = range.end;
        }
        masked += &value[copied..];

        // A plain value stays plain, so that a number is a number again when its blank is filled.
        let written = text.get(range_of(span))?;
        if scalar.is_plain && written == value {
            return Some(masked);
        }
        if is_block_content(scalar, span, text) {
            let before = &text[..span.start as usize];
            let indent = &before[before.rfind('\n').map_or(0, |at| at + 1)..];
            // In a folded block, a line break of the value is written as an empty line.
            let is_folded = written.lines().count() != value.trim_end().lines().count();
            let line_break = if is_folded { "\n\n" } else { "\n" };
            return Some(masked.trim_end().replace('\n', &[line_break, indent].concat()));
        }

        let mut quoted = String::new();
        quote(&masked, &mut quoted);
        Some(quoted)
    }

    fn blank_for(&mut self, label: &str, value: &str) -> String {
        if let Some(blank) = self.blanks.get(value) {
            return blank.clone();
        }
        let is_taken = |blank: &str| {
            self.test_file.contains(blank) || self.blanks.values().any(|known| known == blank)
        };
        let blank = blanks::numbered(label, is_taken);
        self.blanks.insert(value.to_owned(), blank.clone());
        blank
    }

    /// Masks the text between two scalars, in which only a comment can have a credential.
    fn mask_comments(&self, between: &str) -> String {
        match between.split_once('#') {
            Some((syntax, comments)) => {
                let comments = self.redactor.known().mask(comments);
                format!("{syntax}#{}", mask_labeled(&comments, Syntax::TestFile))
            }
            None => between.to_owned(),
        }
    }
}

/// A scalar, with the key under which it is sent. That is empty for a key itself.
#[derive(Clone, Copy)]
struct Field<'n> {
    key: &'n str,
    span: Span,
    scalar: &'n Scalar,
}

fn collect_scalars<'n>(node: &'n Node, key: &'n str, fields: &mut Vec<Field<'n>>) {
    match &node.kind {
        Kind::Scalar(scalar) => fields.push(Field { key, span: node.span, scalar }),
        Kind::List(items) => items.iter().for_each(|item| collect_scalars(item, key, fields)),
        Kind::Map(entries) => {
            // As in `{ type: password, value: … }`, a sibling can name the content.
            let is_label = |name: &Node| matches!(name.as_text(), Some("name" | "type"));
            let sibling = entries.iter().find(|(name, _)| is_label(name));
            let sibling = sibling.and_then(|(_, label)| label.as_text());

            for (name, value) in entries {
                collect_scalars(name, "", fields);
                let own_key = match name.as_text().unwrap_or_default() {
                    "value" => sibling.unwrap_or(key),
                    name if CONTENT_KEYS.contains(&name) => key,
                    name => name,
                };
                collect_scalars(value, own_key, fields);
            }
        }
    }
}

/// Whether a span has only the lines of a block. After an anchor, it includes the `|` or `>`.
fn is_block_content(scalar: &Scalar, span: Span, text: &str) -> bool {
    let written = text.get(range_of(span)).unwrap_or_default();
    scalar.is_block && written.split_whitespace().next() == scalar.text.split_whitespace().next()
}

/// The parser's span of a scalar can begin with an anchor, and go on after the closing quote.
fn exact_span(span: Span, text: &str) -> Span {
    let mut written = text.get(range_of(span)).unwrap_or_default();
    let mut start = span.start as usize;
    if written.starts_with('&') {
        let value = written.trim_start_matches(|c: char| !c.is_whitespace()).trim_start();
        start += written.len() - value.len();
        written = value;
    }

    let length = quoted_length(written).unwrap_or(written.len());
    Span { start: saturating_u32(start), end: saturating_u32(start + length), ..span }
}

/// The length of the quoted scalar with which a text begins, including its quotes.
fn quoted_length(text: &str) -> Option<usize> {
    let quote = text.bytes().next().filter(|byte| b"\"'".contains(byte))?;
    let mut bytes = text.bytes().enumerate().skip(1).peekable();
    while let Some((at, byte)) = bytes.next() {
        let is_doubled = byte == b'\'' && bytes.peek().is_some_and(|(_, next)| *next == b'\'');
        if (quote == b'"' && byte == b'\\') || (quote == b'\'' && is_doubled) {
            bytes.next();
        } else if byte == quote {
            return Some(at + 1);
        }
    }
    None
}

const fn range_of(span: Span) -> Range<usize> {
    span.start as usize..span.end as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values_of(text: &str) -> Vec<String> {
        let root = yaml::parse(0, text).unwrap();
        let mut fields = Vec::new();
        collect_scalars(&root, "", &mut fields);
        fields.iter().map(|field| field.scalar.text.to_string()).collect()
    }

    #[test]
    fn filling_the_blanks_gives_back_the_same_values() {
        let files = [
            "password: 'it''s-me-22' # *** Checkout ***\ntext: '***bold***'\n",
            "a: { password: \"it\\u0027s-me-22\", b: é }\n",
            "password: &shared me-22 \nother: *shared\npin: 1234\n",
            "text: &body |\n  \"password\": \"me-22\"\nnext: 1\n",
            "env: { PASSWORD: { default: me-22 } }\n",
            "text: |\n  {\n    \"password\": \"me-22\"\n  }\n\nnext: 1\n",
            "- text: >-\n    user=ann\n    password=me-22\n\n    end\n",
            "password: me-22\n  continued\nurl: http://ann:me-22@db/?key=me-22\n",
        ];

        for text in files {
            let mut masker = SourceMasker::new(Redactor::default(), &[], text);
            let masked = masker.mask(0, text).unwrap();

            let value_of = |blank: &str| {
                masker
                    .blanks
                    .iter()
                    .find(|(_, known)| *known == blank)
                    .map(|(value, _)| value.clone())
            };
            let filled =
                values_of(&masked).into_iter().map(|value| blanks::fill(&value, &value_of));
            assert!(!masked.contains("me-22"), "{masked}");
            assert_eq!(filled.collect::<Result<Vec<_>, _>>(), Ok(values_of(text)), "{masked}");
            assert_eq!(masked.contains("# *** Checkout ***"), text.contains("Checkout"));
        }
    }
}
