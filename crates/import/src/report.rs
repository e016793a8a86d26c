//! What an import has translated, and what it has left out.

use crate::Format;

/// Places that are named for each kind of loss.
const PLACES_MAX: usize = 50;
/// Kinds of loss that are named.
const NOTES_MAX: usize = 500;

/// How many there were, and how many of them are in the test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Count {
    /// In the input.
    pub found: usize,
    /// In the test.
    pub translated: usize,
}

impl Count {
    pub(crate) fn add(&mut self, is_translated: bool) {
        self.found += 1;
        self.translated += usize::from(is_translated);
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Note {
    what: String,
    places: Vec<String>,
    more: usize,
}

/// The account of an import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The kind of the input.
    pub format: Format,
    /// Requests.
    pub requests: Count,
    /// Everything else that acts: statements of scripts, options, controllers, and so on.
    pub elements: Count,
    /// Values that the test takes from responses.
    pub captures: usize,
    notes: Vec<Note>,
}

/// Text of the input as part of one line.
pub(crate) fn shown(text: &str) -> String {
    let is_break = |c: char| {
        c.is_control() || c.is_whitespace() || ['\u{feff}', '\u{fffe}', '\u{ffff}'].contains(&c)
    };
    let words: Vec<&str> = text.split(is_break).filter(|word| !word.is_empty()).take(100).collect();
    words.join(" ").chars().take(180).collect()
}

impl Report {
    pub(crate) fn new(format: Format) -> Self {
        let none = Count::default();
        Self { format, requests: none, elements: none, captures: 0, notes: Vec::new() }
    }

    /// Notes what the user has to know about a place of the input.
    pub(crate) fn note(&mut self, place: &str, what: &str) {
        let what = match shown(what) {
            what if self.notes.len() < NOTES_MAX || self.notes.iter().any(|it| it.what == what) => {
                what
            }
            _ => "more is not translated".to_owned(),
        };
        if self.notes.iter().all(|note| note.what != what) {
            self.notes.push(Note { what: what.clone(), places: Vec::new(), more: 0 });
        }
        let Some(note) = self.notes.iter_mut().find(|note| note.what == what) else { return };
        if note.places.len() == PLACES_MAX {
            note.more += 1;
            return;
        }
        let place = shown(&crate::secrets::masked(place));
        if !place.is_empty() && !note.places.contains(&place) {
            note.places.push(place);
        }
    }

    /// Counts an element, and notes why it is not translated, if so.
    pub(crate) fn element(&mut self, place: &str, result: Result<(), String>) {
        self.elements.add(result.is_ok());
        if let Err(why) = result {
            self.note(place, &why);
        }
    }

    /// Counts a request that is left out.
    pub(crate) fn leave_out(&mut self, place: &str, why: &str) {
        self.requests.add(false);
        self.note(place, &format!("left out: {why}"));
    }

    /// One line for each kind of thing that needs a look, with its places.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let line = |Note { what, places, more }: &Note| match (places.join("; "), more) {
            (places, _) if places.is_empty() => what.clone(),
            (places, 0) => format!("{what} ({places})"),
            (places, more) => format!("{what} ({places}; and {more} more)"),
        };
        self.notes.iter().map(line).collect()
    }
}
