//! Finds the *mentions* of values in a request: their occurrences as whole words, in any letter
//! case, and with or without percent-encoding.

use std::sync::LazyLock;

use aho_corasick::{AhoCorasick, MatchKind};
use regex::{Captures, Regex};

use crate::decoding::{Decoded, Encoding};
use crate::expression::string_literal;
use crate::request::Request;
use crate::text::{Piece, Slot, Text};

/// The prefixes of the headers that describe the client or the message, and not the user's data.
const TECHNICAL_HEADERS: [&str; 7] =
    ["accept", "content-type", "host", "origin", "sec-", "user-agent", "x-requested-with"];

/// Matches the part of a check that compares the URL with a string literal.
static URL_CONDITION: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r#"\burl\.(?<method>matches|contains)\((?<literal>"(?:[^"\\]|\\.)*")\)"#).ok()
});

/// Returns the expression to send in place of a mention, or `None` to keep the mention.
type Choose<'c> = &'c mut dyn FnMut(&Mention<'_>) -> Option<String>;

/// An occurrence of a value. Its texts are decoded, except that a `+` may stand for a space.
pub(crate) struct Mention<'a> {
    /// The name of the field, which is empty for a URL or a whole body.
    pub(crate) field: &'a str,
    pub(crate) before: &'a str,
    pub(crate) text: &'a str,
    pub(crate) after: &'a str,
}

impl Mention<'_> {
    pub(crate) const fn is_whole_field(&self) -> bool {
        self.before.is_empty() && self.after.is_empty()
    }

    /// Whether punctuation joins the mention to another word, as in `site-admin` or `admin.php`.
    pub(crate) fn is_in_compound(&self) -> bool {
        const JOINERS: [char; 4] = ['-', '_', '.', '@'];

        let before = self.before.strip_suffix(JOINERS).unwrap_or_default();
        let after = self.after.strip_prefix(JOINERS).unwrap_or_default();
        before.ends_with(char::is_alphanumeric) || after.starts_with(char::is_alphanumeric)
    }

    fn is_whole_word(&self) -> bool {
        !self.before.ends_with(char::is_alphanumeric)
            && !self.after.starts_with(char::is_alphanumeric)
    }
}

pub(crate) struct MentionFinder(AhoCorasick);

impl MentionFinder {
    /// Returns `None` only if the values are so large that the search needs billions of states.
    pub(crate) fn new<'v>(values: impl IntoIterator<Item = &'v str>) -> Option<Self> {
        // URLs often have one of these characters in place of a space.
        let spellings = values
            .into_iter()
            .flat_map(|value| [" ", "+", "_", "-"].map(|space| value.replace(' ', space)));

        let mut builder = AhoCorasick::builder();
        builder.ascii_case_insensitive(true).match_kind(MatchKind::LeftmostLongest);
        builder.build(spellings).ok().map(Self)
    }

    /// Whether a text has a mention that is not a part of a longer name.
    pub(crate) fn is_mentioned_in(&self, text: &str) -> bool {
        let mut is_mentioned = false;
        self.replace(text, Slot::Body, "", &mut |mention| {
            is_mentioned |= !mention.is_in_compound();
            None
        });
        is_mentioned
    }

    /// Replaces the chosen mentions in what a request sends.
    pub(crate) fn replace_in_request(&self, request: &mut Request, choose: Choose<'_>) {
        request.visit_texts(&mut |slot, field, text| {
            let is_technical = slot == Slot::Header
                && TECHNICAL_HEADERS.iter().any(|prefix| field.starts_with(prefix));
            // A placeholder would turn a number into a string.
            if !is_technical && slot != Slot::JsonNumber {
                *text = text.map_literals(|literal| self.replace(literal, slot, field, choose));
            }
        });
    }

    /// Makes the checks of a request's final URL accept other values for the chosen mentions.
    pub(crate) fn replace_in_checks(&self, request: &mut Request, choose: Choose<'_>) {
        let Some(regex) = URL_CONDITION.as_ref() else { return };
        for check in &mut request.checks {
            let condition = regex.replace_all(&check.condition, |found: &Captures<'_>| {
                self.url_condition(found, choose).unwrap_or_else(|| found[0].to_owned())
            });
            check.condition = condition.into_owned();
        }
    }

    /// Returns the replacement for a match of [`URL_CONDITION`], if it has a chosen mention.
    fn url_condition(&self, found: &Captures<'_>, choose: Choose<'_>) -> Option<String> {
        let argument: String = serde_json::from_str(&found["literal"]).ok()?;

        if &found["method"] == "contains" {
            // The server decides which characters it encodes, so both sides are decoded.
            let decoded = Decoded::new(&argument.replace('+', " "), Encoding::Url).text;
            let part = self.replace(&decoded, Slot::Query, "", choose);
            let url = r#"url_decode(url.replace("+", " "))"#;
            let is_changed = part.as_literal().is_none();
            return is_changed.then(|| format!("{url}.contains({})", part.string_expression()));
        }

        // A pattern is a constant, so it gets a wildcard. Escaped dots would hide a mention.
        let path = self.replace(&argument.replace("\\.", "."), Slot::Url, "", choose);
        let pieces = path.pieces().iter().map(|piece| match piece {
            Piece::Literal(literal) => literal.as_str(),
            Piece::Placeholder(_) => "[^/]+",
        });
        let pattern: String = pieces.collect();
        path.as_literal().is_none().then(|| format!("url.matches({})", string_literal(&pattern)))
    }

    fn replace(&self, literal: &str, slot: Slot, field: &str, choose: Choose<'_>) -> Text {
        let decoded = Decoded::new(literal, Encoding::Url);
        let mut result = Text::default();
        let mut copied_until = 0;

        for found in self.0.find_iter(&decoded.text) {
            let mention = Mention {
                field,
                before: &decoded.text[..found.start()],
                text: &decoded.text[found.range()],
                after: &decoded.text[found.end()..],
            };
            let is_host = mention.before.ends_with("://");
            if is_host || !mention.is_whole_word() {
                continue;
            }
            let Some(mut expression) = choose(&mention) else { continue };

            let range = decoded.original_range(found.range());
            let written = &literal[range.clone()];
            // Encoding the slashes of a value would merge segments of the path.
            if written != mention.text || (slot == Slot::Url && !written.contains(['/', '+'])) {
                expression = format!("url_encode({expression})");
            }

            result.push_str(&literal[copied_until..range.start]);
            result.push(Piece::Placeholder(expression));
            copied_until = range.end;
        }
        result.and(&literal[copied_until..])
    }
}

/// Given the expression for a value, returns one that writes spaces as the mention does. Returns
/// `None` if the mention differs from the value in any other way.
pub(crate) fn spelled_like(mention: &Mention<'_>, value: &str, expression: &str) -> Option<String> {
    if mention.text == value {
        return Some(expression.to_owned());
    }
    let space =
        ["+", "_", "-"].into_iter().find(|space| value.replace(' ', space) == mention.text)?;
    Some(format!("{expression}.replace(\" \", \"{space}\")"))
}

/// Whether a value is likely to occur in requests with another meaning.
pub(crate) fn is_commonplace(value: &str) -> bool {
    const ROLES: [&str; 9] =
        ["admin", "administrator", "api", "demo", "editor", "guest", "root", "test", "user"];
    const UNUSUAL_BYTES_MIN: usize = 3;

    value.len() < UNUSUAL_BYTES_MIN
        || !value.contains(char::is_alphabetic)
        || ROLES.contains(&value)
}
