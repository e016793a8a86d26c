//! Recognizes the values that other VUs will not share with the recorded user.

use std::collections::BTreeSet;

use crate::names::is_secret;
use crate::recording::exchange::Exchange;
use crate::request::Request;
use crate::text::{Slot, percent_decoded};

/// Number of words that are read from a value. A slug is made from the first few.
const WORDS_MAX: usize = 16;
/// Fields that name an operation. Responses and URLs repeat that name for all VUs.
const OPERATION_FIELDS: [&str; 6] = ["action", "cmd", "do", "method", "op", "operationName"];

/// What the user has entered so far, including the account, and what the test captures for paths.
///
/// Servers change case and punctuation when they put a value into a URL, so only words count.
#[derive(Default)]
pub(super) struct VaryingValues {
    /// Each value, as its words without separators.
    values: BTreeSet<String>,
    words: BTreeSet<String>,
}

impl VaryingValues {
    /// Adds the values of a request, which is not changed.
    pub(super) fn learn(&mut self, request: &mut Request, exchange: &Exchange<'_>) {
        request.visit_texts(&mut |slot, name, text| {
            let is_in_body = matches!(slot, Slot::Form | Slot::JsonText);
            if (is_in_body && !OPERATION_FIELDS.contains(&name)) || is_secret(name) {
                // A field such as `next` names the destination, which is the same for all VUs.
                for value in text.literals().filter(|value| is_secret(name) || !is_link(value)) {
                    self.insert(value);
                }
            }
        });

        if request.url.as_literal().is_none() {
            let kept: BTreeSet<&str> =
                request.url.literals().flat_map(|literal| literal.split(['/', '?'])).collect();
            let recorded = exchange.first_url().split('?').next().unwrap_or_default();
            for segment in recorded.split('/').filter(|segment| !kept.contains(segment)) {
                self.insert(segment);
            }
        }
    }

    /// Whether a text is one of the values.
    pub(super) fn has_value(&self, text: &str) -> bool {
        self.values.contains(&words_of(text).concat())
    }

    /// Whether a text contains one of the values.
    pub(super) fn has_value_within(&self, text: &str) -> bool {
        let words = words_of(text);
        let mut runs = (1..=words.len()).flat_map(|length| words.windows(length));
        runs.any(|run| self.values.contains(&run.concat()))
    }

    /// Whether a part of a URL contains one of the values, or may be a shortened slug of one.
    pub(super) fn occur_in(&self, part: &str) -> bool {
        let words = words_of(part);
        let known_words = words.iter().filter(|word| self.words.contains(*word)).count();
        (known_words > 0 && known_words * 2 >= words.len()) || self.has_value_within(part)
    }

    fn insert(&mut self, value: &str) {
        let words = words_of(value);
        self.values.insert(words.concat());
        self.words.extend(words);
    }
}

fn is_link(value: &str) -> bool {
    ["/", "http://", "https://"].iter().any(|start| value.starts_with(start))
}

fn words_of(text: &str) -> Vec<String> {
    let decoded = percent_decoded(text);
    let words = decoded.as_deref().unwrap_or(text).split(|c: char| !c.is_alphanumeric());
    words.filter(|word| !word.is_empty()).take(WORDS_MAX).map(str::to_lowercase).collect()
}
