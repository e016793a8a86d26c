//! Collects the captures that correlation adds to a test, within the test's limits on patterns.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::CaptureFrom;
use hyperscale_plan::limits::{JSON_PATHS_MAX, REGEXES_MAX};

use super::extraction::{Extraction, Source};
use super::value::RequestValue;
use crate::capture::{self, Capture, Otherwise};
use crate::expression::{stringified, variable};
use crate::names::{UsedNames, identifier};
use crate::request::Request;
use crate::text::Slot;

/// Number of patterns of each kind that are left for the checks of the test.
const PATTERNS_SPARE: usize = 100;

#[derive(Default)]
pub(super) struct Captures {
    /// The captures, by the index of the request whose response they read.
    by_request: BTreeMap<usize, Vec<Capture>>,
    regexes: BTreeSet<String>,
    other_patterns: BTreeSet<String>,
    names: UsedNames,
}

impl Captures {
    /// Captures from a source, or reuses an equal capture of the same response. Returns `None` if
    /// the test has too many patterns.
    pub(super) fn add(&mut self, source: &Source) -> Option<Replacement> {
        let extraction = &source.extraction;
        if !self.reserve_pattern(extraction) {
            return None;
        }

        // For a later match, the variable holds all matches, and the expression picks one.
        let index = if extraction.is_first_match() { None } else { Some("all") };
        let from = capture::Source::Response(extraction.from.clone());
        let captures = self.by_request.entry(source.response_index).or_default();
        let name = match captures.iter().find(|known| known.from == from && known.index == index) {
            Some(known) => known.name.clone(),
            None => {
                let name = self.names.unique(&identifier(&extraction.name), '_');
                let capture = Capture::unchecked(&name, from, Otherwise::Fail);
                captures.push(Capture { index, ..capture });
                name
            }
        };

        let expression = extraction.expression(&variable(&name));
        Some(Replacement { expression, is_number: extraction.is_number })
    }

    /// Counts a pattern against its limit, and returns whether it fits. Equal patterns count once.
    fn reserve_pattern(&mut self, extraction: &Extraction) -> bool {
        let (patterns, limit) = match extraction.from {
            CaptureFrom::Regex(_) => (&mut self.regexes, REGEXES_MAX),
            _ => (&mut self.other_patterns, JSON_PATHS_MAX),
        };

        let pattern = extraction.description();
        if !patterns.contains(&pattern) && patterns.len() + PATTERNS_SPARE >= limit {
            return false;
        }
        patterns.insert(pattern);
        true
    }

    pub(super) fn add_to(self, requests: &mut [Request]) {
        for (request_index, captures) in self.by_request {
            requests[request_index].captures.extend(captures);
        }
    }
}

/// What a test sends in place of a recorded value.
#[derive(Clone)]
pub(super) struct Replacement {
    pub(super) expression: String,
    /// Whether the expression gives a number, rather than a string.
    pub(super) is_number: bool,
}

impl Replacement {
    /// Returns the expression, converted to the type and the encoding of the value it replaces.
    pub(super) fn expression_for(&self, replaced: &RequestValue) -> String {
        let expression = &self.expression;
        match replaced.slot {
            Slot::JsonNumber if !self.is_number => format!("int({expression})"),
            Slot::JsonText if self.is_number => stringified(expression),
            _ if replaced.is_encoded => format!("url_encode({expression})"),
            _ => expression.clone(),
        }
    }
}
