//! What an import has translated, and what it has left out.

use crate::Format;
use crate::excerpt::shown;

/// Maximum number of locations listed per note.
const PLACES_MAX: usize = 50;
/// Maximum number of distinct notes.
const NOTES_MAX: usize = 500;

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

/// What a note means for the test, the gravest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    /// Load may reach another host than it did, or than the user wants.
    Target,
    /// Requests or the verdict may differ from the original's.
    Difference,
    Remark,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Note {
    effect: Effect,
    what: String,
    places: Vec<String>,
    more: usize,
}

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
    pub proved: Vec<String>,
    /// What the last replay did differently than it should have.
    pub faults: Vec<String>,
    /// Values that the replays neither prove nor rule out.
    pub doubts: Vec<String>,
    notes: Vec<Note>,
}

impl Report {
    pub(crate) fn new(format: Format) -> Self {
        let none = Count::default();
        let (proved, faults, notes) = (Vec::new(), Vec::new(), Vec::new());
        Self {
            format,
            requests: none,
            elements: none,
            captures: 0,
            proved,
            faults,
            doubts: Vec::new(),
            notes,
        }
    }

    /// Lists a place of the input at which the test differs from the original.
    pub(crate) fn note(&mut self, place: &str, what: &str) {
        self.add(Effect::Difference, place, what);
    }

    /// Lists a difference in the hosts that get the load.
    pub(crate) fn note_target(&mut self, place: &str, what: &str) {
        self.add(Effect::Target, place, what);
    }

    /// Adds a note about something that changes neither target, requests, nor verdict.
    pub(crate) fn remark(&mut self, place: &str, what: &str) {
        self.add(Effect::Remark, place, what);
    }

    /// Counts a request that a test should not send. Its place is not worth listing.
    pub(crate) fn skip(&mut self, why: &str) {
        self.requests.add(false);
        let what = shown(&format!("left out: {why}"));
        self.add(Effect::Remark, "", &what);
        self.notes.iter_mut().filter(|it| it.what == what).for_each(|it| it.more += 1);
    }

    fn add(&mut self, effect: Effect, place: &str, what: &str) {
        let what = match shown(what) {
            what if self.notes.len() < NOTES_MAX || self.notes.iter().any(|it| it.what == what) => {
                what
            }
            _ => "more is not translated".to_owned(),
        };
        if self.notes.iter().all(|note| note.what != what) {
            self.notes.push(Note { effect, what: what.clone(), places: Vec::new(), more: 0 });
        }
        let Some(note) = self.notes.iter_mut().find(|note| note.what == what) else { return };
        note.effect = note.effect.min(effect);
        if note.places.len() == PLACES_MAX {
            note.more += 1;
            return;
        }
        let place = shown(&crate::masking::masked(place));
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

    /// Where the test differs from the original: one line for each cause, with its places. Those
    /// about the target come first.
    #[must_use]
    pub fn differences(&self) -> Vec<String> {
        self.lines(Effect::Target).chain(self.lines(Effect::Difference)).collect()
    }

    /// The other notes.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        self.lines(Effect::Remark).collect()
    }

    /// Both lists, each under its heading unless it is empty.
    #[must_use]
    pub fn sections(&self) -> Vec<(&'static str, Vec<String>)> {
        let all = [("Differs from the original", self.differences()), ("Notes", self.remarks())];
        all.into_iter().filter(|(_, lines)| !lines.is_empty()).collect()
    }

    fn lines(&self, effect: Effect) -> impl Iterator<Item = String> {
        let line = |Note { what, places, more, .. }: &Note| match (places.join("; "), more) {
            (places, 0) if places.is_empty() => what.clone(),
            (places, 1) if places.is_empty() => format!("{what} (1 request)"),
            (places, more) if places.is_empty() => format!("{what} ({more} requests)"),
            (places, 0) => format!("{what} ({places})"),
            (places, more) => format!("{what} ({places}; and {more} more)"),
        };
        self.notes.iter().filter(move |note| note.effect == effect).map(line)
    }
}
