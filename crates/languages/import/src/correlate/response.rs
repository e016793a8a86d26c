//! Adapts a recorded or replayed response to the engine's captures.

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_expr::{
    BodyError, CompiledCapture, Json, JsonIndex, ResponseFields, Trees, Unreadable,
};
use hyperscale_model::SplitMix;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{CaptureFrom, CaptureIndex};
use hyperscale_protocol::KEPT_BYTES_MAX;

use crate::decoding::each_reading;
use crate::recording::exchange::Exchange;
use crate::recording::replayed::Replayed;

#[derive(Default)]
pub(crate) struct Response<'a> {
    pub(super) status: u16,
    /// The URL after redirects.
    pub(super) url: &'a str,
    pub(super) headers: Vec<(&'a str, &'a str)>,
    pub(super) text: Cow<'a, str>,
    /// For a recording: whether the request may have created something.
    pub(super) is_mutation: bool,
    /// For a replay: whether the checks of its step have passed.
    pub(super) has_passed: bool,
    json: OnceCell<Result<JsonIndex, BodyError>>,
    trees: Trees,
    /// The results of [`Self::matches`], by the text of the capture.
    cached_matches: RefCell<BTreeMap<String, Rc<[String]>>>,
    /// For each extraction, the index of the first match that gives each value.
    cached_indexes: RefCell<BTreeMap<String, BTreeMap<String, usize>>>,
}

impl<'a> Response<'a> {
    pub(crate) fn recorded(exchange: &'a Exchange<'a>) -> Self {
        Self {
            status: exchange.status(),
            url: exchange.url(),
            headers: exchange.headers().collect(),
            text: Cow::Borrowed(&exchange.text),
            is_mutation: exchange.is_mutation(),
            ..Self::default()
        }
    }

    pub(super) fn replayed(replayed: &'a Replayed) -> Self {
        Self {
            status: replayed.status(),
            url: &replayed.exchange.url,
            headers: replayed.headers().collect(),
            text: replayed.text(),
            has_passed: replayed.has_passed,
            ..Self::default()
        }
    }

    pub(super) fn header(&self, name: &str) -> Option<&'a str> {
        let (_, value) = self.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name))?;
        Some(value)
    }

    /// Whether a text occurs in a header, the URL, or the body, with or without escapes.
    pub(super) fn contains(&self, part: &str) -> bool {
        let headers = self.headers.iter().map(|(_, value)| *value);
        let mut is_found = false;
        for text in headers.chain([self.url, &*self.text]) {
            each_reading(text, |reading| is_found |= reading.text.contains(part));
        }
        is_found
    }

    /// Looks up a value in the table of an extraction, which is built on its first use.
    pub(super) fn cached_index_of(
        &self,
        extraction: String,
        value: &str,
        build_table: impl FnOnce() -> BTreeMap<String, usize>,
    ) -> Option<usize> {
        let mut tables = self.cached_indexes.borrow_mut();
        tables.entry(extraction).or_insert_with(build_table).get(value).copied()
    }

    /// Returns all matches of a capture, as strings.
    pub(super) fn matches(&self, from: &CaptureFrom) -> Rc<[String]> {
        let mut cache = self.cached_matches.borrow_mut();
        Rc::clone(cache.entry(format!("{from:?}")).or_insert_with(|| self.run_capture(from)))
    }

    fn run_capture(&self, from: &CaptureFrom) -> Rc<[String]> {
        // A pattern that does not compile finds nothing, so no test gets it.
        let Ok(capture) = CompiledCapture::new(from) else { return Rc::default() };
        match capture.extract(self, CaptureIndex::All, &mut SplitMix::new(0)) {
            Some(Value::List(matches)) => matches.iter().map(Value::to_string).collect(),
            other => other.iter().map(Value::to_string).collect(),
        }
    }

    /// Frees the parsed body, which is several times as large as its text. The body is parsed
    /// again if another capture needs it.
    pub(super) fn free_parsed_body(&mut self) {
        self.json = OnceCell::new();
        self.trees = Trees::default();
    }
}

impl ResponseFields for Response<'_> {
    fn status(&self) -> u16 {
        self.status
    }

    fn url(&self) -> &str {
        self.url
    }

    fn latency(&self) -> Duration {
        Duration::ZERO
    }

    fn first_byte(&self) -> Duration {
        Duration::ZERO
    }

    fn size(&self) -> u64 {
        self.text.len() as u64
    }

    fn body(&self) -> Result<&[u8], BodyError> {
        self.text().map(str::as_bytes)
    }

    fn text(&self) -> Result<&str, BodyError> {
        let text = &*self.text;
        if text.len() <= KEPT_BYTES_MAX {
            Ok(text)
        } else {
            Err(BodyError::TooLarge { bytes_max: KEPT_BYTES_MAX })
        }
    }

    /// A capture that cannot read the body finds nothing, so it is not used.
    fn record_unreadable(&self, _: Unreadable, _: &str) {}

    fn headers<'v>(&'v self, name: &str, each: &mut dyn FnMut(Cow<'v, str>)) {
        let named = self.headers.iter().filter(|(known, _)| known.eq_ignore_ascii_case(name));
        named.for_each(|(_, value)| each((*value).into()));
    }

    fn json(&self) -> Result<Json<'_>, BodyError> {
        let text = self.text()?;
        let index = self.json.get_or_init(|| {
            JsonIndex::of(text).map_err(|error| BodyError::InvalidJson(Box::new(error)))
        });
        Ok(index.as_ref().map_err(Clone::clone)?.root(text))
    }

    fn trees(&self) -> &Trees {
        &self.trees
    }

    /// No capture of an import reads a cookie.
    fn cookie(&self, _: &str) -> Option<Cow<'_, str>> {
        None
    }
}
