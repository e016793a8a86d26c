//! Finds the fields of a recording that the user typed. [`crate::typed_values`] makes variables of
//! them, once the login and the secrets have been taken out.

use std::collections::{BTreeMap, BTreeSet};

use aho_corasick::AhoCorasick;

use crate::decoding::each_reading;
use crate::model::{Test, TypedField};
use crate::names::{looks_random, words};
use crate::recording::exchange::Exchange;
use crate::request::Request;
use crate::text::Slot;

/// The names of the fields in which even a single word is free text. Elsewhere, a single word is
/// more often a constant of the page's script, as in `action=edit`.
const TEXT_FIELDS: [&str; 11] = [
    "body",
    "comment",
    "content",
    "description",
    "message",
    "name",
    "note",
    "subject",
    "summary",
    "text",
    "title",
];
/// A longer value is searched for by its beginning, which bounds the memory of the search.
const NEEDLE_BYTES_MAX: usize = 1_024;

/// A field that the user may have typed.
struct Candidate {
    request_index: usize,
    field: String,
    needle: String,
}

/// Fills [`Test::typed_fields`]. `requests` and `exchanges` correspond by index.
pub(super) fn mark(exchanges: &[Exchange<'_>], requests: &mut [Request], test: &mut Test<'_>) {
    let candidates = find_candidates(exchanges, requests);
    let first_responses = first_responses(exchanges, &candidates);

    for Candidate { request_index, field, needle } in &candidates {
        let request = &requests[*request_index];
        let is_new =
            first_responses.get(needle.as_str()).is_none_or(|first| first >= request_index);
        if is_new || request.submit.is_some() {
            let fields = test.typed_fields.entry(request.place.clone()).or_default();
            fields.entry(field.clone()).or_insert(TypedField { is_new }).is_new &= is_new;
        }
    }
}

fn find_candidates(exchanges: &[Exchange<'_>], requests: &mut [Request]) -> Vec<Candidate> {
    let mut candidates = Vec::new();
    for (request_index, request) in requests.iter_mut().enumerate() {
        let submission = request.submit.clone();
        request.visit_texts(&mut |slot, field, text| {
            let value = text.as_literal().unwrap_or_default();
            if value.trim().is_empty() || !matches!(slot, Slot::Form | Slot::JsonText) {
                return;
            }

            let may_be_typed = match &submission {
                Some(submission) => submission.is_typed(field),
                None => exchanges[request_index].is_mutation() && is_free_text(field, value),
            };
            if may_be_typed {
                let needle = value[..value.floor_char_boundary(NEEDLE_BYTES_MAX)].to_owned();
                candidates.push(Candidate { request_index, field: field.to_owned(), needle });
            }
        });
    }
    candidates
}

fn is_free_text(field: &str, value: &str) -> bool {
    let is_text_field = TEXT_FIELDS.contains(&words(field).concat().as_str());
    // Braces suggest nested JSON or a GraphQL query.
    let is_prose = value.contains(char::is_whitespace) && !value.contains('{');
    (is_text_field || is_prose) && value.contains(char::is_alphabetic) && !looks_random(value)
}

/// Returns, for each needle, the index of the first response that has it in its URL or its body.
fn first_responses<'c>(
    exchanges: &[Exchange<'_>],
    candidates: &'c [Candidate],
) -> BTreeMap<&'c str, usize> {
    let needles: BTreeSet<&str> = candidates.iter().map(|found| found.needle.as_str()).collect();
    let needles: Vec<&str> = needles.into_iter().collect();
    let mut first_responses = BTreeMap::new();
    // Building the automaton fails only beyond billions of states.
    let Ok(searcher) = AhoCorasick::new(&needles) else { return first_responses };

    let last_request = candidates.last().map_or(0, |candidate| candidate.request_index);
    for (response_index, exchange) in exchanges[..last_request].iter().enumerate() {
        for text in [exchange.url(), &*exchange.text] {
            each_reading(text, |reading| {
                for found in searcher.find_overlapping_iter(reading.text) {
                    first_responses.entry(needles[found.pattern()]).or_insert(response_index);
                }
            });
        }
    }
    first_responses
}
