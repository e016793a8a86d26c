//! Compares a recording with its replays, the verification runs of the imported test.
//!
//! A [`Source`] is the spot in a recorded response where a value was found. If a replay has another
//! value in that spot, the server issues the value for each session, and the test must capture it.
//! A source is *likely* if the recording alone suggests this, and *doubtful* if it may well have
//! matched by chance.

use std::collections::BTreeMap;

use super::extraction::Source;
use super::parts::values_of;
use super::response::Response;
use super::value::{RequestValue, has_digit};
use crate::names::is_id_segment;
use crate::recording::exchange::Exchange;
use crate::recording::replayed::Replayed;
use crate::text::Slot;

/// Maximum number of keys of a JSON response that are compared.
const KEYS_MAX: usize = 20;
/// A value of up to this length can occur anywhere in a body by chance.
const SHORT_VALUE_BYTES: usize = 4;

pub(super) struct Replays<'a> {
    /// For each replay, oldest first, its steps by the index of their recorded exchanges.
    runs: Vec<BTreeMap<usize, ReplayedStep<'a>>>,
}

struct ReplayedStep<'a> {
    name: &'a str,
    /// The values of the request, sorted by their text.
    sent: Vec<RequestValue>,
    response: Response<'a>,
}

impl<'a> Replays<'a> {
    pub(super) fn new(exchanges: &[Exchange<'_>], sessions: &'a [Vec<Replayed>]) -> Self {
        let index_by_place: BTreeMap<&str, usize> =
            exchanges.iter().map(|exchange| &*exchange.place).zip(0..).collect();

        let mut runs = Vec::new();
        for session in sessions {
            let mut steps = BTreeMap::new();
            for replayed in session {
                let Some(&index) = index_by_place.get(&*replayed.place) else { continue };
                let mut sent = values_of(&mut replayed.request());
                sent.sort_by(|left, right| left.value.cmp(&right.value));
                let response = Response::replayed(replayed);
                steps.insert(index, ReplayedStep { name: &replayed.step, sent, response });
            }
            runs.push(steps);
        }
        Self { runs }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Whether the source has no value in the latest comparable response.
    pub(super) fn finds_nothing(&self, source: &Source, recorded: &Response<'_>) -> bool {
        let latest = self.comparable_responses(source, recorded).next();
        latest.is_some_and(|replayed| source.extraction.value(replayed).is_none())
    }

    /// Whether the server has issued something other than the recorded value in any replay.
    pub(super) fn finds_new_value(
        &self,
        source: &Source,
        recorded: &Response<'_>,
        value: &str,
    ) -> bool {
        self.comparable_responses(source, recorded)
            .any(|replayed| has_new_value(source, replayed, recorded, value))
    }

    /// Whether a value is taken by its position from a list whose length has changed.
    pub(super) fn has_list_changed(&self, source: &Source, recorded: &Response<'_>) -> bool {
        let Some(list) = source.extraction.whole_list() else { return false };
        self.comparable_responses(source, recorded).any(|replayed| {
            replayed.matches(&list.from).len() != recorded.matches(&list.from).len()
        })
    }

    /// Returns the name of the source's step if the value was empty or `null` in the last replay.
    pub(super) fn step_with_empty_value(&self, source: &Source) -> Option<&str> {
        let step = self.last_replay_of(source.response_index)?;
        source.extraction.value(&step.response)?.is_empty().then_some(step.name)
    }

    /// Returns a failure message if the last replay sent a value as it was recorded, although one
    /// of the value's sources had a new value, or its best source no longer had any. `wanted` is
    /// that value, and `sources` has the best source first.
    pub(super) fn stale_value(
        &self,
        request_index: usize,
        wanted: &RequestValue,
        sources: &[Source],
        recorded_responses: &[Response<'_>],
    ) -> Option<String> {
        let sender = self.step_that_sent(request_index, wanted)?;
        let problem = format!("{sender}: {} is sent as recorded", wanted.description());

        for source in sources.iter().filter(|source| !source.extraction.is_doubtful) {
            let Some(issuer) = self.last_replay_of(source.response_index) else { continue };
            let recorded = &recorded_responses[source.response_index];
            if has_new_value(source, &issuer.response, recorded, &wanted.value) {
                return Some(format!(
                    "{problem}, but the response of {} has a new one; capture it there with `{}`",
                    issuer.name,
                    source.extraction.description(),
                ));
            }
        }

        let best = sources.first()?;
        let ReplayedStep { name, response, .. } = self.last_replay_of(best.response_index)?;
        // `is_generated` means that the name or the form of the value suggests a token.
        let is_gone = wanted.is_generated()
            && best.extraction.value(response).is_none()
            && !response.text.contains(&wanted.value);
        is_gone.then(|| format!("{problem}, but the response of {name} has ceased to contain it"))
    }

    /// Like [`Self::stale_value`], for a value that no capture can extract from its response.
    pub(super) fn stale_value_without_source(
        &self,
        request_index: usize,
        wanted: &RequestValue,
        response_index: usize,
    ) -> Option<String> {
        let sender = self.step_that_sent(request_index, wanted)?;
        let issuer = self.last_replay_of(response_index)?;
        if issuer.response.contains(&wanted.value) {
            return None;
        }

        Some(format!(
            "{sender}: {} is sent as recorded, but the response of {} has another; capture it there",
            wanted.description(),
            issuer.name,
        ))
    }

    /// Returns a failure message for each response of the last replay that has the recorded status,
    /// but another media type or missing JSON keys, as an error page with status 200 would.
    pub(super) fn response_mismatches(&self, exchanges: &[Exchange<'_>]) -> Vec<String> {
        let steps = self.runs.last().into_iter().flatten();
        steps.filter_map(|(index, step)| response_mismatch(&exchanges[*index], step)).collect()
    }

    fn last_replay_of(&self, exchange_index: usize) -> Option<&ReplayedStep<'a>> {
        self.runs.last()?.get(&exchange_index)
    }

    /// Returns the name of a request's step, if it sent the recorded value in the last replay.
    pub(super) fn step_that_sent(
        &self,
        request_index: usize,
        value: &RequestValue,
    ) -> Option<&str> {
        let step = self.last_replay_of(request_index)?;
        let start = step.sent.partition_point(|sent| sent.value < value.value);
        let mut equal = step.sent[start..].iter().take_while(|sent| sent.value == value.value);

        // A `submit` step sends its fields in the query if the form's method is GET.
        let is_sent = equal.any(|sent| {
            sent == value
                || (sent.name == value.name && sent.slot == Slot::Query && value.slot == Slot::Form)
        });
        is_sent.then_some(step.name)
    }

    /// Returns the source's replayed responses that have the recorded status, latest first. A
    /// recorded 304 matches any status, because a replay has no cache.
    fn comparable_responses(
        &self,
        source: &Source,
        recorded: &Response<'_>,
    ) -> impl Iterator<Item = &Response<'a>> {
        let index = source.response_index;
        let status = recorded.status;
        let steps = self.runs.iter().rev().filter_map(move |run| run.get(&index));
        steps
            .map(|step| &step.response)
            .filter(move |replayed| replayed.status == status || status == 304)
    }
}

fn response_mismatch(recorded: &Exchange<'_>, replayed: &ReplayedStep<'_>) -> Option<String> {
    let ReplayedStep { name, response, .. } = replayed;
    let has_content_type = recorded.last().response.header("content-type").is_some();
    // Another status is left to the step's own check.
    if !has_content_type || recorded.status() != response.status {
        return None;
    }

    let media_type = recorded.media_type();
    let replayed_type = response.header("content-type").unwrap_or_default().to_lowercase();
    if !replayed_type.starts_with(&media_type) {
        return Some(format!("{name}: the response is not {media_type}, as the recorded one is"));
    }

    // Keys that are IDs differ between sessions.
    let expected = json_keys(&recorded.text).into_iter().filter(|key| !is_id_segment(key));
    let present = json_keys(&response.text);
    let missing = expected.take(KEYS_MAX).find(|key| !present.contains(key))?;
    Some(format!("{name}: the response lacks `{missing}`, which the recorded one has"))
}

/// Returns the sorted keys of a JSON object, and nothing for any other text.
fn json_keys(text: &str) -> Vec<String> {
    let members: BTreeMap<String, serde::de::IgnoredAny> =
        serde_json::from_str(text).unwrap_or_default();
    members.into_keys().collect()
}

/// Whether a successful replayed response has a newly issued value in place of the recorded `value`.
fn has_new_value(
    source: &Source,
    replayed: &Response<'_>,
    recorded: &Response<'_>,
    value: &str,
) -> bool {
    if !replayed.has_passed {
        return false;
    }
    let Some(found) = source.extraction.value(replayed) else { return false };

    // A word in place of a number suggests that the pattern has matched something unrelated.
    let is_same_kind = source.extraction.is_likely || has_digit(&found) == has_digit(value);
    if found == value || found.is_empty() || !is_same_kind {
        return false;
    }

    // A value that has only moved within a list belongs to a permanent item. But a request that
    // creates an item may return it together with the item that the recorded session created.
    recorded.is_mutation || !has_moved(source, replayed, value)
}

/// Whether a replayed response still has the recorded value, in another position.
fn has_moved(source: &Source, replayed: &Response<'_>, value: &str) -> bool {
    let extraction = &source.extraction;
    if !extraction.is_likely && value.len() > SHORT_VALUE_BYTES && replayed.text.contains(value) {
        return true;
    }

    extraction.whole_list().as_ref().unwrap_or(extraction).first_index_of(replayed, value).is_some()
}
