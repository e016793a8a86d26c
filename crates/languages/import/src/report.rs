//! What an import has translated, and what it has left out.
//!
//! The report has one note for each distinct message. A note lists its *places*: the locations in
//! the input that it applies to, such as "line 3". An empty place means the input as a whole.

use std::fmt;

use crate::Format;
use crate::excerpt::excerpt;
use crate::masking::masked;

/// Maximum number of places listed per note.
const PLACES_MAX: usize = 50;
/// Maximum number of places per note in [`Report::brief_sections`].
const BRIEF_PLACES_MAX: usize = 5;
/// Maximum number of distinct notes. Further ones are merged under [`OVERFLOW_MESSAGE`].
const NOTES_MAX: usize = 500;
const OVERFLOW_MESSAGE: &str = "more is not translated";

/// Summary of an import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// Detected input format.
    pub format: Format,
    /// Requests found and translated.
    pub requests: Count,
    /// Other elements with an effect: script statements, options, controllers, and so on.
    pub elements: Count,
    /// Number of values that the test captures from responses.
    pub captures: usize,
    /// The values that a replay has shown to need a capture, which the test now has.
    pub confirmed_captures: Vec<String>,
    /// What the last replay did differently than it should have.
    pub replay_failures: Vec<String>,
    /// Values for which the replays do not show whether they need a capture.
    pub inconclusive_values: Vec<String>,
    /// The places of the writes that the server refused during the recording.
    pub refused_writes: Vec<String>,
    notes: Vec<Note>,
}

impl Report {
    pub(crate) fn new(format: Format) -> Self {
        Self {
            format,
            requests: Count::default(),
            elements: Count::default(),
            captures: 0,
            confirmed_captures: Vec::new(),
            replay_failures: Vec::new(),
            inconclusive_values: Vec::new(),
            refused_writes: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Notes that the test's requests or verdict may differ from the original's.
    pub(crate) fn note_difference(&mut self, place: &str, message: &str) {
        self.add_note(Severity::Difference, place, message);
    }

    /// Notes a difference in the hosts that get the load.
    pub(crate) fn note_target(&mut self, place: &str, message: &str) {
        self.add_note(Severity::Target, place, message);
    }

    /// Notes something that changes neither target, requests, nor verdict.
    pub(crate) fn remark(&mut self, place: &str, message: &str) {
        self.add_note(Severity::Remark, place, message);
    }

    /// Counts an element by the result of its translation. An error is noted as a difference.
    pub(crate) fn count_element(&mut self, place: &str, result: Result<(), impl fmt::Display>) {
        match result {
            Ok(()) => self.elements.add(true),
            Err(error) => self.count_untranslated_element(place, &error.to_string()),
        }
    }

    /// Counts an element that is not translated, and notes that as a difference.
    pub(crate) fn count_untranslated_element(&mut self, place: &str, message: &str) {
        self.elements.add(false);
        self.note_difference(place, message);
    }

    /// Counts a request that cannot be translated, and notes that as a difference.
    pub(crate) fn leave_out_request(&mut self, place: &str, reason: &str) {
        self.requests.add(false);
        self.note_difference(place, &format!("left out: {reason}"));
    }

    /// Counts a request that is left out on purpose, such as a CORS preflight. The remark gives the
    /// number of such requests instead of their places.
    pub(crate) fn skip_request(&mut self, reason: &str) {
        self.requests.add(false);

        let message = excerpt(&format!("left out: {reason}"));
        self.remark("", &message);
        if let Some(index) = self.note_index(&message) {
            self.notes[index].unlisted += 1;
        }
    }

    /// Where the test differs from the original: one line for each cause, with its places. Those
    /// about the target come first.
    #[must_use]
    pub fn differences(&self) -> Vec<String> {
        self.lines(Severity::Target).chain(self.lines(Severity::Difference)).collect()
    }

    /// The notes that are not differences.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        self.lines(Severity::Remark).collect()
    }

    /// The differences and the remarks, each with a heading. An empty list is omitted.
    #[must_use]
    pub fn sections(&self) -> Vec<(&'static str, Vec<String>)> {
        let sections =
            [("Differs from the original", self.differences()), ("Notes", self.remarks())];
        sections.into_iter().filter(|(_, lines)| !lines.is_empty()).collect()
    }

    /// Like [`Self::sections`], for a terminal: each note has a few places, and counts the others.
    #[must_use]
    pub fn brief_sections(&self) -> Vec<(&'static str, Vec<String>)> {
        let mut brief = self.clone();
        for note in &mut brief.notes {
            note.unlisted += note.places.len().saturating_sub(BRIEF_PLACES_MAX);
            note.places.truncate(BRIEF_PLACES_MAX);
        }
        brief.sections()
    }

    fn add_note(&mut self, severity: Severity, place: &str, message: &str) {
        // A log repeats the same few messages for thousands of lines, which then need no excerpt.
        let index = self.note_index(message).unwrap_or_else(|| self.find_or_add(severity, message));

        let note = &mut self.notes[index];
        note.severity = note.severity.max(severity);
        note.add_place(place);
    }

    /// Returns the index of the note for a message.
    fn find_or_add(&mut self, severity: Severity, message: &str) -> usize {
        let mut message = excerpt(message);
        if self.notes.len() >= NOTES_MAX && self.note_index(&message).is_none() {
            message = OVERFLOW_MESSAGE.to_owned();
        }

        self.note_index(&message).unwrap_or_else(|| {
            self.notes.push(Note { severity, message, places: Vec::new(), unlisted: 0 });
            self.notes.len() - 1
        })
    }

    fn note_index(&self, message: &str) -> Option<usize> {
        self.notes.iter().position(|note| note.message == message)
    }

    fn lines(&self, severity: Severity) -> impl Iterator<Item = String> {
        self.notes.iter().filter(move |note| note.severity == severity).map(Note::to_string)
    }
}

/// Numbers of items found and translated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Count {
    /// Items in the input.
    pub found: usize,
    /// Items that reached the test.
    pub translated: usize,
}

impl Count {
    pub(crate) fn add(&mut self, is_translated: bool) {
        self.found += 1;
        self.translated += usize::from(is_translated);
    }
}

/// What a note means for the test, from least to most severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Remark,
    /// Requests or the verdict may differ from the original's.
    Difference,
    /// Load may reach a different host than it did, or than the user wants.
    Target,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Note {
    severity: Severity,
    message: String,
    places: Vec<String>,
    /// Number of places beyond [`PLACES_MAX`] or, in a note without places, of skipped requests.
    unlisted: usize,
}

impl Note {
    fn add_place(&mut self, place: &str) {
        if self.places.len() == PLACES_MAX {
            self.unlisted += 1;
            return;
        }

        let place = excerpt(&masked(place));
        if !place.is_empty() && !self.places.contains(&place) {
            self.places.push(place);
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = &self.message;
        match (self.places.join("; ").as_str(), self.unlisted) {
            ("", 0) => f.write_str(message),
            ("", 1) => write!(f, "{message} (1 request)"),
            ("", requests) => write!(f, "{message} ({requests} requests)"),
            (places, 0) => write!(f, "{message} ({places})"),
            (places, unlisted) => write!(f, "{message} ({places}; and {unlisted} more)"),
        }
    }
}
