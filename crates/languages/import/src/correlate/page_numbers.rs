//! The numbers in the current page, which a script may have copied into a request under any name.
//!
//! A short number equals many others by chance, so the index knows it only together with its name.
//! But few numbers of one page change between sessions, so a replay makes a match meaningful.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::CaptureFrom;

use super::extraction::{Extraction, Source};
use super::index::{hidden_fields, labeled_numbers};
use super::response::Response;
use super::sources::hidden_field;
use super::value::RequestValue;
use crate::names::{is_number, words};

/// Maximum number of hidden fields, and of labels, that are tried for one number.
const NAMES_MAX: usize = 16;
/// A shorter word, such as `id`, is a part of too many names.
const SHARED_WORD_BYTES_MIN: usize = 3;
const VISIBLE_FIELD_NAMES: &str =
    "//select/@name | //textarea/@name | //input[not(@type='hidden')]/@name";

pub(super) struct PageNumbers {
    response_index: usize,
    /// For each number, the names of the hidden fields that hold it.
    hidden_fields: BTreeMap<String, BTreeSet<String>>,
    /// For each number, the names to which scripts and attributes assign it, with their patterns.
    labels: BTreeMap<String, BTreeMap<String, String>>,
    /// The names of the fields whose values the user chooses.
    visible_fields: BTreeSet<String>,
}

impl PageNumbers {
    pub(super) fn new(response_index: usize, page: &Response<'_>) -> Self {
        let visible = page.matches(&CaptureFrom::Xpath(VISIBLE_FIELD_NAMES.to_owned()));
        let mut numbers = Self {
            response_index,
            hidden_fields: BTreeMap::new(),
            labels: BTreeMap::new(),
            visible_fields: visible.iter().cloned().collect(),
        };

        for (name, number) in hidden_fields(&page.text).filter(|(_, value)| is_number(value)) {
            numbers.hidden_fields.entry(number.to_owned()).or_default().insert(name.to_owned());
        }
        for (label, number) in labeled_numbers(&page.text, is_number) {
            // The attribute `value` does not say which field it belongs to.
            if label.separator.contains([':', '=']) && label.name != "value" {
                let pattern = label.number_pattern();
                numbers.labels.entry(number.to_owned()).or_default().insert(label.name, pattern);
            }
        }
        numbers
    }

    /// Returns the places in the page that have a number, hidden fields first. A source is doubtful
    /// unless its name shares a word with the name under which the number is sent.
    pub(super) fn sources(&self, wanted: &RequestValue, responses: &[Response<'_>]) -> Vec<Source> {
        if self.visible_fields.contains(&wanted.name) {
            return Vec::new();
        }
        let page = &responses[self.response_index];
        let number = &wanted.value;

        let fields = self.hidden_fields.get(number).into_iter().flatten().take(NAMES_MAX);
        let in_fields = fields.filter_map(|name| hidden_field(page, name, number));
        let labels = self.labels.get(number).into_iter().flatten().take(NAMES_MAX);
        let after_labels = labels.filter_map(|(name, pattern)| {
            Extraction::new(CaptureFrom::Regex(pattern.clone()), name).positioned_at(page, number)
        });

        let sources = in_fields.chain(after_labels).map(|found| {
            let is_related =
                has_word_of(&wanted.name, &found.name) || has_word_of(&found.name, &wanted.name);
            let extraction = Extraction { is_likely: false, is_doubtful: !is_related, ..found };
            Source { response_index: self.response_index, extraction }
        });
        sources.collect()
    }
}

/// Whether a name contains a word of another name, as `basedocid` contains `doc` of `editDocId`.
fn has_word_of(name: &str, other: &str) -> bool {
    let name = name.to_lowercase();
    words(other).iter().any(|word| word.len() >= SHARED_WORD_BYTES_MIN && name.contains(&**word))
}
