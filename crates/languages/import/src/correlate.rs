//! Correlation: finds the values in a recording that the server issues, and captures them.
//!
//! Such a value appears in a response before a request sends it. For each value in a request
//! ([`parts`]), the [`index`] names the earlier responses that contain it, and [`sources`] proposes
//! ways to extract it. A response with such a way is a [`Source`]. Each source is tried with the
//! engine's own code, and counts only if it returns the recorded value.
//!
//! A match can be a coincidence, so a source also needs evidence:
//!
//! - It is *likely* if the recording alone suffices: for a random-looking value, a hidden field, or
//!   an ID with a fitting name.
//! - Any other source is used once a *replay*, a verification run of the imported test, has found
//!   another value there ([`replays`]).
//! - For a *doubtful* source, coincidences are so common that a replay cannot confirm it.
//!
//! Requests, responses, and exchanges share one numbering, in the order of the recording.

mod calls;
mod captures;
mod encoded;
mod extraction;
mod index;
mod own_ids;
mod page_numbers;
mod parts;
mod replays;
pub(crate) mod response;
mod scripted;
mod sources;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::CaptureFrom;

use self::calls::{Operation, sent_text, without_call_ids};
use self::captures::{Captures, Replacement};
use self::encoded::Encoded;
use self::extraction::{Extraction, Source};
use self::index::Index;
use self::own_ids::{OwnIds, numbers_in_prose};
use self::page_numbers::PageNumbers;
use self::parts::{replace_values, values_of};
use self::replays::Replays;
use self::response::Response;
use self::sources::{Search, hidden_field};
use self::value::{RequestValue, ValueKey};
use crate::accounts::{is_password_field, suggests_user};
use crate::expression::string_literal;
use crate::model::Test;
use crate::names::{is_number, is_secret};
use crate::recording::exchange::Exchange;
use crate::request::Request;
use crate::step::Step;
use crate::text::Slot;

/// Maximum number of responses that contribute sources for one value.
const SOURCE_RESPONSES_MAX: usize = 4;
/// Maximum number of pages whose hidden fields are sources for one value.
const SOURCE_PAGES_MAX: usize = 2;
/// A shorter number equals some ID by chance.
const ID_DIGITS_MIN: usize = 3;
/// Number of recent responses whose parsed bodies are kept.
const PARSED_BODIES_MAX: usize = 20;
/// Maximum number of the login's values that are looked for within Base64.
const CREDENTIALS_MAX: usize = 32;
/// Ends the note for a value that may be one of the [`OwnIds`].
const EQUALS_OWN_ID: &str =
    "equals an ID that a write or the login returned; it is sent as recorded";

/// Replaces the values that the server issued with variables, and adds the captures that set those
/// variables. `requests` and `exchanges` correspond by index. Returns the steps that generate new
/// IDs, which must precede the requests.
pub(crate) fn correlate(
    exchanges: &[Exchange<'_>],
    requests: &mut [Request],
    test: &mut Test<'_>,
) -> Vec<Step> {
    // Later passes use these names too, to find the login and to move passwords into secrets.
    find_password_fields(exchanges, test);

    // `sessions` has the traffic of each replay so far, and is empty for the first import.
    let replays = Replays::new(exchanges, test.options.sessions);
    // Replay failures describe what went wrong in the last replay. Correlation adds further ones,
    // for values that were sent as recorded although they need a capture.
    test.report.replay_failures = replays.response_mismatches(exchanges);

    let values_by_request: Vec<_> = requests.iter_mut().map(values_of).collect();
    let login = values_by_request.iter().position(|values| {
        values.iter().any(|sent| sent.is_text_field() && is_password_field(test, &sent.name))
    });
    let credentials =
        login.map(|login| credentials(&values_by_request[login], test)).unwrap_or_default();

    let mut values = values_by_request.concat();
    let encoded =
        values_by_request.iter().flatten().filter_map(|sent| Encoded::parse(sent, &credentials));
    values.extend(encoded.flat_map(|encoded| encoded.pieces));

    let mut correlator = Correlator {
        test,
        exchanges,
        responses: exchanges.iter().map(Response::recorded).collect(),
        index: Index::new(exchanges, &values),
        numeric_ids: numeric_ids(exchanges),
        replays,
        page_numbers: None,
        known: BTreeMap::new(),
        entered: BTreeSet::new(),
        credentials,
        own_ids: OwnIds::default(),
        new_ids: Vec::new(),
        captures: Captures::default(),
    };
    for (request_index, request) in requests.iter_mut().enumerate() {
        without_call_ids(request, |request| correlator.correlate_request(request_index, request));
        let is_login = login == Some(request_index);
        correlator.own_ids.learn(request_index, &exchanges[request_index], is_login);

        if let Some(old) = request_index.checked_sub(PARSED_BODIES_MAX) {
            // The response can still be a source, because its body is parsed again on demand.
            correlator.responses[old].free_parsed_body();
        }
    }
    correlator.captures.add_to(requests);
    let new_ids = correlator.new_ids;

    test.report.replay_failures.dedup();
    // The empty place makes each note apply to the input as a whole.
    for note in test.report.inconclusive_values.clone() {
        test.report.note_difference("", &note);
    }
    new_ids
}

/// Returns the values of a login that can be the user's name or password.
fn credentials(login: &[RequestValue], test: &Test<'_>) -> BTreeSet<String> {
    let fields = login.iter().filter(|sent| sent.is_text_field());
    let typed = fields.filter(|sent| {
        is_password_field(test, &sent.name) || suggests_user(&sent.name) || sent.is_argument()
    });
    typed.take(CREDENTIALS_MAX).map(|sent| sent.value.clone()).collect()
}

/// Where a value comes from, and what the test sends in its place.
#[derive(Clone)]
struct Resolution {
    /// The best source is first. A value without sources comes from the user or a script.
    sources: Vec<Source>,
    /// `None` if the value is sent as recorded.
    replacement: Option<Replacement>,
}

struct Correlator<'a, 'o> {
    test: &'a mut Test<'o>,
    exchanges: &'a [Exchange<'a>],
    /// The recorded response of each exchange.
    responses: Vec<Response<'a>>,
    index: Index,
    /// The result of [`numeric_ids`].
    numeric_ids: BTreeMap<&'a str, usize>,
    replays: Replays<'a>,
    /// The numbers in the current page. Only a replay can make use of them.
    page_numbers: Option<PageNumbers>,
    /// The values that have been sent before, and that can be recognized when they are sent again.
    known: BTreeMap<ValueKey, Resolution>,
    /// The texts that were sent before any response had them, such as the user's name.
    entered: BTreeSet<String>,
    /// The result of [`credentials`].
    credentials: BTreeSet<String>,
    own_ids: OwnIds,
    /// The steps that generate the IDs which the client made up.
    new_ids: Vec<Step>,
    captures: Captures,
}

impl Correlator<'_, '_> {
    /// Replaces each value of a request that can be captured, and reports suspicious other values.
    fn correlate_request(&mut self, request_index: usize, request: &mut Request) {
        let exchange = &self.exchanges[request_index];
        let values = values_of(request);
        for sent in &values {
            self.generate_if_new(sent, request_index);
        }
        if self.own_ids.occur_as_short_key(exchange) {
            self.test.report.note_difference(&exchange.place, &format!("a key {EQUALS_OWN_ID}"));
        }

        let prose_numbers = numbers_in_prose(&values);
        let mut operation = Some(Operation::of(exchange));
        let mut replaced_in_path = BTreeMap::<String, Resolution>::new();

        replace_values(request, &mut |wanted| {
            let is_prose = wanted.slot == Slot::Body && prose_numbers.contains(&*wanted.value);
            // Only the first argument gets the operation.
            let operation = operation.take_if(|_| wanted.is_argument());
            let mut resolution = match replaced_in_path.get(&wanted.value) {
                // A field that is just called `id` repeats the equal ID in the path.
                Some(in_path) if wanted.is_id() && !wanted.has_entity() => in_path.clone(),
                _ if is_prose || !is_number(&wanted.value) => self.resolve(wanted, request_index),
                _ => self.resolve_number(wanted, operation.as_ref(), request_index),
            };
            if resolution.replacement.is_none()
                && resolution.sources.iter().all(|source| source.extraction.is_doubtful)
                && let Some(from_page) = self.resolve_from_page(wanted, request_index)
            {
                resolution = from_page;
            }

            let sources = &resolution.sources;
            let failure = self.replays.stale_value(request_index, wanted, sources, &self.responses);
            self.test.report.replay_failures.extend(failure);

            let Some(replacement) = &resolution.replacement else {
                if !is_prose && self.own_ids.may_include(wanted) {
                    let note = format!("{} {EQUALS_OWN_ID}", wanted.description());
                    self.test.report.count_untranslated_element(&exchange.place, &note);
                } else {
                    self.note_call_result(wanted, operation.as_ref(), &exchange.place);
                    self.note_uncaptured(wanted, &values, request_index);
                }
                return None;
            };
            let expression = replacement.expression_for(wanted);
            if wanted.slot == Slot::Url {
                replaced_in_path.insert(wanted.value.clone(), resolution);
            }
            Some(expression)
        });

        if !self.replays.is_empty() && self.exchanges[request_index].is_page() {
            let page = &self.responses[request_index];
            self.page_numbers = Some(PageNumbers::new(request_index, page));
        }
    }

    /// Like [`Self::resolve`], but prefers the session's own IDs. If the number is the first
    /// argument of its request, `operation` is given.
    fn resolve_number(
        &mut self,
        wanted: &RequestValue,
        operation: Option<&Operation>,
        request_index: usize,
    ) -> Resolution {
        if let Some(source) = self.own_ids.source(wanted, operation)
            && let Some(replacement) = self.captures.add(source)
        {
            self.test.report.elements.add(true);
            if operation.is_some() {
                let note = "the first argument is captured as a guess, because it equals an ID that \
                            a write or the login returned; check that it means this ID";
                self.test.report.remark(&self.exchanges[request_index].place, note);
            }
            return Resolution { sources: vec![source.clone()], replacement: Some(replacement) };
        }

        match operation {
            // The argument of `address.read` may come from a member such as `addresses`.
            Some(operation) if operation.is_rpc && !wanted.is_id() => {
                let named = RequestValue { name: operation.subject.clone(), ..wanted.clone() };
                self.resolve(&named, request_index)
            }
            _ => self.resolve(wanted, request_index),
        }
    }

    /// Decides where a value comes from. In order of precedence, that is a hidden field with the
    /// same name, the decision for an earlier use of the value, any earlier response, or a cookie.
    ///
    /// The decision is remembered only if an equal value later means the same thing: if the value
    /// is distinctive, as a token is, or if its name has an entity, as `post_id` has `post`.
    fn resolve(&mut self, wanted: &RequestValue, request_index: usize) -> Resolution {
        let place = &self.exchanges[request_index].place;
        // The key includes the entity unless the value is distinctive, so post 7 and user 7 differ.
        let key = wanted.key();
        let known = self.known.get(&key).filter(|_| !wanted.is_entity_tag());
        let is_captured = known.is_some_and(|known| known.replacement.is_some());

        // Each form is read anew, except for an ID that is already captured: the session may have
        // created that item, and a page can list it among the items of other sessions.
        let fields = self.hidden_field_sources(wanted, request_index);
        let is_captured_id = is_captured && is_number(&wanted.value) && wanted.is_id();
        if !fields.is_empty() && !is_captured_id {
            let replacement = self.capture_best(wanted, place, &fields);
            let resolution = Resolution { sources: fields, replacement };
            if wanted.is_distinctive() || (wanted.is_id() && wanted.has_entity()) {
                self.known.insert(key, resolution.clone());
            }
            return resolution;
        }

        // Only an ID whose sources lacked evidence is searched for again. If a value had no source
        // at its first use, later responses merely echo it.
        if let Some(known) = known
            && (is_captured || known.sources.is_empty() || !wanted.is_id())
        {
            return known.clone();
        }

        let mut sources = self.find_sources(wanted, request_index);
        if sources.is_empty() && !is_number(&wanted.value) {
            self.entered.insert(wanted.value.clone());
        } else if self.entered.contains(&wanted.value) {
            // A list only echoes what the user entered, and may have another user's text there.
            sources.retain(|source| source.extraction.whole_list().is_none());
        }

        let replacement = self
            .capture_best(wanted, place, &sources)
            .or_else(|| self.read_from_cookie(wanted, request_index))
            .or_else(|| self.rebuild_encoded(wanted, request_index));
        let resolution = Resolution { sources, replacement };
        if wanted.has_entity() || wanted.is_distinctive() {
            self.known.insert(key, resolution.clone());
        }
        resolution
    }

    /// Captures a number that the current page has under a related name, if a replay has found
    /// another number there. A changed number under any other name is only reported.
    fn resolve_from_page(
        &mut self,
        wanted: &RequestValue,
        request_index: usize,
    ) -> Option<Resolution> {
        if !is_number(&wanted.value) || wanted.is_amount() || wanted.slot == Slot::Body {
            return None;
        }

        let mut sources = self.page_numbers.as_ref()?.sources(wanted, &self.responses);
        sources.retain(|source| {
            let recorded = &self.responses[source.response_index];
            self.replays.finds_new_value(source, recorded, &wanted.value)
        });
        let changed = sources.first()?;

        let place = &self.exchanges[request_index].place;
        let replacement = self.capture_best(wanted, place, &sources);

        // A single digit is usually a flag or a format, so it is only inconclusive.
        let is_suspect = wanted.name.to_lowercase().ends_with("id") || wanted.value.len() > 1;
        if replacement.is_none()
            && is_suspect
            && let Some(sender) = self.replays.step_that_sent(request_index, wanted)
        {
            self.test.report.replay_failures.push(format!(
                "{sender}: {} is sent as recorded, but the equal number in the page has changed; \
                 capture it with `{}`, or record again if the two are unrelated",
                wanted.description(),
                changed.extraction.description(),
            ));
        }
        Some(Resolution { sources, replacement })
    }

    /// Returns the hidden fields of earlier pages that have the value and its name, latest first.
    fn hidden_field_sources(&self, wanted: &RequestValue, request_index: usize) -> Vec<Source> {
        if !matches!(wanted.slot, Slot::Form | Slot::Query) {
            return Vec::new();
        }

        let pages = self.index.pages_with_hidden_field(&wanted.name, request_index);
        let sources = pages.filter_map(|response_index| {
            let page = &self.responses[response_index];
            let extraction = hidden_field(page, &wanted.name, &wanted.value)?;
            Some(Source { response_index, extraction })
        });
        sources.take(SOURCE_PAGES_MAX).collect()
    }

    /// Returns the sources of a value in the responses before a request, best first.
    fn find_sources(&self, wanted: &RequestValue, request_index: usize) -> Vec<Source> {
        let mut candidates = self.index.candidate_responses(wanted, request_index);
        if wanted.is_entity_tag() {
            let url = self.exchanges[request_index].first_url();
            candidates.sort_by_key(|index| self.exchanges[*index].url() != url);
        }

        let by_response = candidates.into_iter().map(|response_index| {
            let exchange = &self.exchanges[response_index];
            let response = &self.responses[response_index];
            Search { exchange, response, wanted }.sources(&self.index, response_index)
        });
        let mut sources: Vec<Source> = by_response
            .filter(|sources| !sources.is_empty())
            .take(SOURCE_RESPONSES_MAX)
            .flatten()
            .collect();

        // The first match of a pattern does not depend on how many other matches a response has.
        sources.sort_by_key(|source| !source.extraction.is_first_match());
        sources
    }

    /// Captures a value from its best source, unless no source has evidence or the test is full.
    /// `place` is the location of the request, for the report.
    fn capture_best(
        &mut self,
        wanted: &RequestValue,
        place: &str,
        sources: &[Source],
    ) -> Option<Replacement> {
        let best = self.choose_source(wanted, place, sources)?;
        let value = wanted.description();
        let needed_replay = !sources.iter().any(|source| source.extraction.is_likely);
        if needed_replay {
            self.test.report.confirmed_captures.push(format!("{value} ({place})"));
        }
        self.note_unreliable_source(wanted, place, best);

        let replacement = self.captures.add(best);
        if replacement.is_some() {
            self.test.report.elements.add(true);
        } else {
            let note =
                format!("{value} is sent as recorded, because the test has too many patterns");
            self.test.report.count_untranslated_element(place, &note);
        }
        replacement
    }

    /// Returns the first source that a replay confirms, or else the first likely one. In the second
    /// case, a doubtful source that has changed is reported under `place`, the request's location.
    fn choose_source<'s>(
        &mut self,
        wanted: &RequestValue,
        place: &str,
        sources: &'s [Source],
    ) -> Option<&'s Source> {
        // Before the first replay, all sources count as working, and none as changed.
        let working = sources.iter().filter(|source| {
            !self.replays.finds_nothing(source, &self.responses[source.response_index])
        });
        let mut changed = working.clone().filter(|source| {
            let recorded = &self.responses[source.response_index];
            self.replays.finds_new_value(source, recorded, &wanted.value)
        });

        if let Some(confirmed) = changed.clone().find(|source| !source.extraction.is_doubtful) {
            if confirmed.extraction.is_likely {
                return Some(confirmed);
            }

            // In a new installation, IDs of all kinds are 1, and several can change in a replay.
            // An item that the session has created is a better match than an ID of another name.
            let created = changed.clone().find(|source| {
                source.extraction.is_likely && self.exchanges[source.response_index].is_mutation()
            });
            return created.or(Some(confirmed));
        }

        // A likely source that found nothing in the replay is the last resort.
        let likely = working.chain(sources).find(|source| source.extraction.is_likely);

        // A likely source does not settle the doubt, because no replay has confirmed it.
        if let Some(doubtful) = changed.find(|source| !source.extraction.is_likely) {
            let treatment = likely.map_or_else(
                || "sent as recorded".to_owned(),
                |source| format!("captured with `{}`", source.extraction.description()),
            );
            // An inconclusive value fails the verification only with `--strict`.
            self.test.report.inconclusive_values.push(format!(
                "{} is {treatment}, but may be `{}` of {}, which has changed ({place})",
                wanted.description(),
                doubtful.extraction.description(),
                self.exchanges[doubtful.response_index].place,
            ));
        }
        likely
    }

    /// Reports the signs that the chosen source may give a wrong value when the test runs.
    fn note_unreliable_source(&mut self, wanted: &RequestValue, place: &str, source: &Source) {
        let report = &mut self.test.report;
        if let Some(step) = self.replays.step_with_empty_value(source) {
            let from = source.extraction.description();
            let failure = format!("{step}: `{from}` is empty, although the recording has a value");
            report.replay_failures.push(failure);
        }

        let value = wanted.description();
        if self.replays.has_list_changed(source, &self.responses[source.response_index]) {
            report.inconclusive_values.push(format!(
                "{value} is taken by its position from a list that changes, so it can be that of \
                 another session ({place})"
            ));
        } else if source.extraction.whole_list().is_some() && wanted.is_id() {
            let note = format!("{value} is taken from a list, which other VUs can change");
            report.remark(place, &note);
        }
    }

    /// Reads a value from the cookie jar, if the page's script has copied it from a cookie.
    fn read_from_cookie(&self, wanted: &RequestValue, request_index: usize) -> Option<Replacement> {
        let cookie = self.index.cookie_with_value(&wanted.value, request_index)?;
        if !wanted.is_generated() {
            return None;
        }

        let stored = format!("cookie({})", string_literal(&cookie.name));
        let expression = if cookie.is_encoded { format!("url_decode({stored})") } else { stored };
        Some(Replacement { expression, is_number: false })
    }

    /// Lists an argument that an earlier call may have created. Only the first has an `operation`.
    fn note_call_result(
        &mut self,
        wanted: &RequestValue,
        operation: Option<&Operation>,
        place: &str,
    ) {
        // After the first argument, a short number is usually a limit or a flag.
        let may_be_id = operation.is_some() || wanted.value.len() >= ID_DIGITS_MIN;
        if may_be_id && self.own_ids.is_call_result(wanted) {
            let note = "an argument equals a result of an earlier call, and is sent as recorded; \
                        capture it if it is a new ID";
            self.test.report.remark(place, note);
        }
    }

    /// Reports a value that is sent as recorded, if the server may have issued it. `values` are all
    /// the values of its request.
    fn note_uncaptured(
        &mut self,
        wanted: &RequestValue,
        values: &[RequestValue],
        request_index: usize,
    ) {
        // A password can look generated, but it comes from the user.
        let is_password = self.test.password_fields.contains(&wanted.name)
            || (is_secret(&wanted.name) && wanted.name.to_lowercase().contains("pass"));
        // This guess is needed only until a replay shows which IDs change.
        let equals_earlier_id = self.replays.is_empty()
            && self.numeric_ids.get(&*wanted.value).is_some_and(|first| *first < request_index);
        // `is_generated` means that the name or the form of the value suggests a token.
        if is_password || !(wanted.is_generated() || equals_earlier_id) {
            return;
        }

        // These are the earlier responses that may contain the value, best first.
        let candidates = self.index.candidate_responses(wanted, request_index);
        let reason = if equals_earlier_id {
            "equals an ID of another name in a response"
        } else if let Some(&response_index) = candidates.first() {
            // The last replay has failed if it sent the recorded value, although this response no
            // longer contained it.
            let failure =
                self.replays.stale_value_without_source(request_index, wanted, response_index);
            self.test.report.replay_failures.extend(failure);
            "is in a response, but no capture finds it"
        } else {
            "looks generated, but no response has it"
        };

        let value = wanted.description_within(values, sent_text(&self.exchanges[request_index]));
        let note = format!("{value} {reason}; it is sent as recorded");
        self.test.report.count_untranslated_element(&self.exchanges[request_index].place, &note);
    }
}

/// Collects the names of the fields in which the recorded pages ask for a password.
fn find_password_fields(exchanges: &[Exchange<'_>], test: &mut Test<'_>) {
    let from = CaptureFrom::Xpath("//input[@type='password']/@name".to_owned());
    let field_names = Extraction::new(from, "");

    for exchange in exchanges {
        if exchange.media_type().contains("html") && exchange.text.contains("password") {
            let names = field_names.values(&Response::recorded(exchange));
            test.password_fields.extend(names.into_iter().flatten());
        }
    }
}

/// Returns the numbers under JSON keys that end with `id` or `Id`, each with the index of the first
/// response that contains it.
fn numeric_ids<'a>(exchanges: &'a [Exchange<'_>]) -> BTreeMap<&'a str, usize> {
    const KEY_END: &str = "d\":";

    let mut ids = BTreeMap::new();
    for (response_index, exchange) in exchanges.iter().enumerate() {
        for (offset, _) in exchange.text.match_indices(KEY_END) {
            let (before, rest) = exchange.text.split_at(offset);
            let value = rest[KEY_END.len()..].trim_start_matches([' ', '"']);
            let digits = value.bytes().take_while(u8::is_ascii_digit).count();
            if before.ends_with(['i', 'I']) && digits >= ID_DIGITS_MIN {
                ids.entry(&value[..digits]).or_insert(response_index);
            }
        }
    }
    ids
}
