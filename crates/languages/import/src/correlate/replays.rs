//! What replays show about the values of a recording.

use std::collections::BTreeMap;

use super::extraction::Extraction;
use super::parts::values_of;
use super::response::Response;
use super::value::RequestValue;
use crate::names::is_id_segment;
use crate::recording::replayed::Replayed;
use crate::recording::select::Exchange;

/// Maximum number of keys of a JSON response that are compared.
const KEYS_MAX: usize = 20;

/// A recorded request in one replay.
struct Live<'a> {
    step: &'a str,
    sent: Vec<RequestValue>,
    response: Response<'a>,
}

/// For each replay, the oldest first, its requests by the index of the recorded one.
pub(super) struct Proof<'a>(Vec<BTreeMap<usize, Live<'a>>>);

/// The place where a recorded response has a value.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) at: usize,
    pub(super) extraction: Extraction,
}

fn keys_of(text: &str) -> Vec<String> {
    let all: BTreeMap<String, serde::de::IgnoredAny> =
        serde_json::from_str(text).unwrap_or_default();
    all.into_keys().collect()
}

impl<'a> Proof<'a> {
    pub(super) fn new(exchanges: &[Exchange<'_>], sessions: &'a [Vec<Replayed>]) -> Self {
        let places: BTreeMap<&str, usize> =
            exchanges.iter().map(|it| &*it.place).zip(0..).collect();
        let live = |it: &'a Replayed| {
            let at = *places.get(&*it.place)?;
            Some((
                at,
                Live {
                    step: &it.step,
                    sent: values_of(&mut it.request()),
                    response: Response::replayed(it),
                },
            ))
        };
        Self(sessions.iter().map(|session| session.iter().filter_map(live).collect()).collect())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The responses to a request that are not errors in place of the recorded one, the latest first.
    fn responses(&self, at: usize, recorded: &Response<'_>) -> impl Iterator<Item = &Response<'a>> {
        let status = recorded.status;
        let all = self.0.iter().rev().filter_map(move |session| session.get(&at));
        all.map(|it| &it.response).filter(move |it| it.status == status || status == 304)
    }

    /// Whether the latest replay has lacked a value at this place.
    pub(super) fn refutes(&self, source: &Source, recorded: &Response<'_>) -> bool {
        self.responses(source.at, recorded)
            .next()
            .is_some_and(|it| source.extraction.value(it).is_none())
    }

    /// Whether the server has issued another value at this place. One that has only moved within a
    /// listing is a permanent item, unless a change has returned that listing.
    pub(super) fn shows_new(&self, source: &Source, recorded: &Response<'_>, value: &str) -> bool {
        self.responses(source.at, recorded).any(|it| is_new(source, it, recorded, value))
    }

    /// Whether a value is taken by its position from a list whose length has changed.
    pub(super) fn has_list_changed(&self, source: &Source, recorded: &Response<'_>) -> bool {
        source.extraction.of_list().is_some_and(|all| {
            self.responses(source.at, recorded)
                .any(|it| all.values(it).len() != all.values(recorded).len())
        })
    }

    /// The step of the last replay in whose response a value is empty or `null`.
    pub(super) fn step_without(&self, source: &Source) -> Option<&str> {
        let live = self.0.last()?.get(&source.at)?;
        source.extraction.value(&live.response)?.is_empty().then_some(live.step)
    }

    /// What is wrong with a value that the last replay has sent, if anything.
    pub(super) fn fault(
        &self,
        (at, wanted): (usize, &RequestValue),
        sources: &[Source],
        recorded: &[Response<'_>],
    ) -> Option<String> {
        let session = self.0.last()?;
        let sent = session.get(&at).filter(|it| it.sent.contains(wanted))?;
        let start = format!("{}: {} is sent as recorded", sent.step, wanted.words());
        let live = |source: &Source| Some((session.get(&source.at)?, &recorded[source.at]));
        if let Some((source, (live, _))) = sources
            .iter()
            .filter(|it| !it.extraction.is_doubtful)
            .filter_map(|it| Some((it, live(it)?)))
            .find(|(source, (live, recorded))| {
                is_new(source, &live.response, recorded, &wanted.value)
            })
        {
            let capture = source.extraction.words();
            return Some(format!(
                "{start}, but the response of {} has a new one; capture it there with `{capture}`",
                live.step
            ));
        }
        let (source, (live, _)) = sources.first().and_then(|it| Some((it, live(it)?)))?;
        let is_gone = wanted.is_generated()
            && source.extraction.value(&live.response).is_none()
            && !live.response.text.contains(&wanted.value);
        is_gone
            .then(|| format!("{start}, but the response of {} has ceased to contain it", live.step))
    }

    /// Like [`Self::fault`], for a value that a recorded response has where no capture finds it.
    pub(super) fn fault_without_source(
        &self,
        (at, wanted): (usize, &RequestValue),
        of: usize,
    ) -> Option<String> {
        let session = self.0.last()?;
        let (sent, live) =
            (session.get(&at).filter(|it| it.sent.contains(wanted))?, session.get(&of)?);
        let is_there = wanted.spellings().iter().any(|(it, _)| live.response.contains(it));
        (!is_there).then(|| {
            format!(
                "{}: {} is sent as recorded, but the response of {} has another; capture it there",
                sent.step,
                wanted.words(),
                live.step
            )
        })
    }

    /// Where responses of the last replay have another form than the recorded ones.
    pub(super) fn other_forms(&self, exchanges: &[Exchange<'_>]) -> Vec<String> {
        let fault = |(at, live): (&usize, &Live<'_>)| {
            let (recorded, step) = (&exchanges[*at], live.step);
            recorded
                .last()
                .response
                .header("content-type")
                .filter(|_| recorded.status() == live.response.status)?;
            let kind = recorded.media_type();
            if !live
                .response
                .header("content-type")
                .unwrap_or_default()
                .to_lowercase()
                .starts_with(&kind)
            {
                return Some(format!("{step}: the response is not {kind}, as the recorded one is"));
            }
            let present = keys_of(&live.response.text);
            let mut keys = keys_of(&recorded.text)
                .into_iter()
                .filter(|key| !is_id_segment(key))
                .take(KEYS_MAX);
            keys.find(|key| !present.contains(key)).map(|key| {
                format!("{step}: the response lacks `{key}`, which the recorded one has")
            })
        };
        self.0.last().into_iter().flatten().filter_map(fault).collect()
    }
}

fn is_new(source: &Source, live: &Response<'_>, recorded: &Response<'_>, value: &str) -> bool {
    let all = source.extraction.of_list().unwrap_or_else(|| source.extraction.clone());
    let has_moved = || {
        let is_in_text =
            !source.extraction.is_likely && value.len() > 4 && live.text.contains(value);
        is_in_text || all.values(live).contains(&Some(value.to_owned()))
    };
    let has_digit = |text: &str| text.contains(|c: char| c.is_ascii_digit());
    let is_alike = |it: &str| {
        !it.is_empty() && (source.extraction.is_likely || has_digit(it) == has_digit(value))
    };
    let differs = live.has_passed
        && source.extraction.value(live).is_some_and(|it| it != value && is_alike(&it));
    differs && (recorded.is_change || !has_moved())
}
