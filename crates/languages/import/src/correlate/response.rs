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

use crate::recording::replayed::Replayed;
use crate::recording::select::Exchange;

#[derive(Default)]
pub(super) struct Response<'a> {
    pub(super) status: u16,
    /// After redirects.
    pub(super) url: &'a str,
    pub(super) headers: Vec<(&'a str, &'a str)>,
    pub(super) text: Cow<'a, str>,
    /// Whether its request may have created something.
    pub(super) is_change: bool,
    /// For a replay: whether the checks of its step have passed.
    pub(super) has_passed: bool,
    json: OnceCell<Result<JsonIndex, BodyError>>,
    trees: Trees,
    /// The results of [`Self::matches`], by the text of the capture.
    found: RefCell<BTreeMap<String, Rc<[String]>>>,
}

impl<'a> Response<'a> {
    pub(super) fn recorded(it: &'a Exchange<'a>) -> Self {
        let (headers, text) = (it.headers().collect(), Cow::Borrowed(&*it.text));
        Self {
            status: it.status(),
            url: it.url(),
            headers,
            text,
            is_change: it.is_change(),
            ..Self::default()
        }
    }

    pub(super) fn replayed(it: &'a Replayed) -> Self {
        let headers = it.headers().collect();
        Self {
            status: it.status(),
            url: &it.exchange.url,
            headers,
            text: it.text(),
            has_passed: it.has_passed,
            ..Self::default()
        }
    }

    pub(super) fn header(&self, name: &str) -> Option<&'a str> {
        self.headers.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|it| it.1)
    }

    pub(super) fn contains(&self, part: &str) -> bool {
        self.headers.iter().map(|it| it.1).chain([self.url, &self.text]).any(|it| it.contains(part))
    }

    /// All matches of a capture, as text.
    pub(super) fn matches(&self, from: &CaptureFrom) -> Rc<[String]> {
        let find = || {
            // A pattern that does not compile finds nothing, so no test gets it.
            let capture = CompiledCapture::new(from).ok();
            match capture.and_then(|it| it.extract(self, CaptureIndex::All, &mut SplitMix::new(0)))
            {
                Some(Value::List(all)) => all.iter().map(Value::to_string).collect(),
                other => other.iter().map(Value::to_string).collect(),
            }
        };
        Rc::clone(self.found.borrow_mut().entry(format!("{from:?}")).or_insert_with(find))
    }

    /// Frees the parsed body, which is several times as large as its text.
    pub(super) fn forget_tree(&mut self) {
        (self.json, self.trees) = Default::default();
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
    fn note_unread(&self, _: Unreadable, _: &str) {}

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

    /// No capture of an import reads one.
    fn cookie(&self, _: &str) -> Option<Cow<'_, str>> {
        None
    }
}
