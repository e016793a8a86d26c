//! Correlation: finds the values in a recording that the server issues, and captures them.
//!
//! Such a value appears in a response before any request. Each way to capture it runs on the
//! recorded response with the engine's own code, and counts only if it returns the recorded value.
//! The recording alone suffices for a random-looking value, a hidden field, or an ID with a fitting
//! name. Any other is captured once a replay has shown another value in its place.

mod extraction;
mod index;
mod parts;
mod replays;
mod response;
mod sources;
mod value;

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::CaptureFrom;
use hyperscale_plan::limits::{JSON_PATHS_MAX, REGEXES_MAX};

use self::extraction::Extraction;
use self::index::Index;
use self::parts::{each_value, values_of};
use self::replays::{Proof, Source};
use self::response::Response;
use self::sources::{Search, hidden_field};
use self::value::{RequestValue, entity};
use crate::capture::{self, Capture, Otherwise};
use crate::expression::{string_literal, stringified, variable};
use crate::model::Test;
use crate::names::{UsedNames, identifier, is_number, is_secret};
use crate::recording::select::Exchange;
use crate::request::Request;
use crate::text::Slot;

/// Patterns of each kind that are left for the checks of the test.
const PATTERNS_SPARE: usize = 100;
/// Maximum number of responses that have a value and are searched for it.
const TRIES_MAX: usize = 4;
/// A shorter number equals some ID by chance.
const ID_DIGITS_MIN: usize = 3;
/// Number of recent responses whose parsed bodies are kept.
const TREES_MAX: usize = 20;

/// What is known about a value.
#[derive(Clone, Default)]
struct Origin {
    /// Where responses have it, the best place first.
    sources: Vec<Source>,
    /// If it is captured: its expression, and whether that is a number.
    expr: Option<(String, bool)>,
}

struct Correlator<'a, 'o> {
    test: &'a mut Test<'o>,
    exchanges: &'a [Exchange<'a>],
    responses: Vec<Response<'a>>,
    index: Index,
    proof: Proof<'a>,
    /// By [`RequestValue::key`]. One without sources comes from the user or a script.
    known: BTreeMap<String, Origin>,
    /// New captures, by the index of their request.
    captures: BTreeMap<usize, Vec<Capture>>,
    /// The distinct regular expressions, and the other patterns.
    patterns: [BTreeSet<String>; 2],
    names: UsedNames,
}

impl Correlator<'_, '_> {
    /// Returns the expression, unless the test has too many patterns.
    fn capture(&mut self, Source { at, extraction }: &Source) -> Option<(String, bool)> {
        let is_regex = matches!(extraction.from, CaptureFrom::Regex(_));
        let (patterns, most) = (
            &mut self.patterns[usize::from(is_regex)],
            if is_regex { REGEXES_MAX } else { JSON_PATHS_MAX },
        );
        if !patterns.contains(&extraction.words()) && patterns.len() + PATTERNS_SPARE >= most {
            return None;
        }
        patterns.insert(extraction.words());
        let (from, index) = (
            capture::Source::Response(extraction.from.clone()),
            (!extraction.is_first()).then_some("all"),
        );
        let all = self.captures.entry(*at).or_default();
        let name = match all.iter().find(|it| it.from == from && it.index == index) {
            Some(known) => known.name.clone(),
            None => {
                let name = self.names.unique(&identifier(&extraction.name), '_');
                all.push(Capture { index, ..Capture::unchecked(&name, from, Otherwise::Fail) });
                name
            }
        };
        Some((extraction.expression(&variable(&name)), extraction.is_number))
    }

    fn sources(&self, wanted: &RequestValue, before: usize) -> Vec<Source> {
        let of_response = |at: usize| {
            let search =
                Search { exchange: &self.exchanges[at], response: &self.responses[at], wanted };
            let all = search.all(&self.index, at).into_iter();
            all.map(|extraction| Source { at, extraction }).collect::<Vec<_>>()
        };
        let found = self.index.responses(wanted, before).into_iter().map(of_response);
        let mut all: Vec<Source> =
            found.filter(|it| !it.is_empty()).take(TRIES_MAX).flatten().collect();
        all.sort_by_key(|it| !it.extraction.is_first());
        all
    }

    /// Captures a value if there is a reason to.
    fn origin(&mut self, wanted: &RequestValue, place: &str, sources: Vec<Source>) -> Origin {
        let recorded = |it: &Source| &self.responses[it.at];
        let usable = || sources.iter().filter(|it| !self.proof.refutes(it, recorded(it)));
        let is_likely = |it: &&Source| it.extraction.is_likely;
        let is_new = |it: &&Source| self.proof.shows_new(it, recorded(it), &wanted.value);
        let proved = usable().filter(|it| !it.extraction.is_doubtful).find(is_new);
        if let Some(Source { at, extraction }) = usable().find(is_new).filter(|_| proved.is_none())
        {
            let (value, from, of) =
                (wanted.words(), extraction.words(), &self.exchanges[*at].place);
            let what = format!(
                "{value} is sent as recorded, but may be `{from}` of {of}, which has changed"
            );
            self.test.report.doubts.push(format!("{what} ({place})"));
        }
        let Some(best) =
            proved.or_else(|| usable().find(is_likely)).or_else(|| sources.iter().find(is_likely))
        else {
            return Origin { sources, expr: None };
        };
        if !sources.iter().any(|it| it.extraction.is_likely) {
            self.test.report.proved.push(format!("{} ({place})", wanted.words()));
        }
        if let Some(step) = self.proof.step_without(best) {
            let from = best.extraction.words();
            self.test
                .report
                .faults
                .push(format!("{step}: `{from}` is empty, although the recording has a value"));
        }
        if self.proof.has_list_changed(best, recorded(best)) {
            let what = "is taken by its position from a list that changes, so it can be that of another session";
            self.test.report.doubts.push(format!("{} {what} ({place})", wanted.words()));
        } else if best.extraction.of_list().is_some() && wanted.is_id() {
            let what =
                format!("{} is taken from a list, which other VUs can change", wanted.words());
            self.test.report.remark(place, &what);
        }
        let expr = self.capture(best);
        let full = || {
            format!(
                "{} is sent as recorded, because the test has too many patterns",
                wanted.words()
            )
        };
        self.test.report.count_element(place, expr.as_ref().map(drop).ok_or_else(full));
        Origin { sources, expr }
    }

    /// A cookie that the page's script copies into a request.
    fn cookie(&self, wanted: &RequestValue, at: usize) -> Option<(String, bool)> {
        let (name, is_encoded) =
            self.index.cookie(&wanted.value, at).filter(|_| wanted.is_generated())?;
        let cookie = format!("cookie({})", string_literal(&name));
        Some((if is_encoded { format!("url_decode({cookie})") } else { cookie }, false))
    }

    fn find(&mut self, wanted: &RequestValue, at: usize) -> Origin {
        let (key, place) = (wanted.key(), &self.exchanges[at].place);
        let pages = self
            .index
            .pages_with(&wanted.name, at)
            .filter(|_| matches!(wanted.slot, Slot::Form | Slot::Query));
        let field = |at: usize| {
            Some(Source {
                at,
                extraction: hidden_field(&self.responses[at], &wanted.name, &wanted.value)?,
            })
        };
        let fields: Vec<Source> = pages.filter_map(field).take(2).collect();
        // The ID of something that the session has created is not read from a list again.
        let is_known = is_number(&wanted.value)
            && wanted.is_id()
            && self.known.get(&key).is_some_and(|it| it.expr.is_some());
        if !fields.is_empty() && !is_known {
            let origin = self.origin(wanted, place, fields);
            if wanted.is_distinct() || (wanted.is_id() && !entity(&wanted.name).is_empty()) {
                self.known.insert(key, origin.clone());
            }
            return origin;
        }
        let sources = match self.known.get(&key) {
            Some(known) if known.expr.is_some() || known.sources.is_empty() => {
                return known.clone();
            }
            Some(known) if !wanted.is_id() => return known.clone(),
            _ => self.sources(wanted, at),
        };
        let mut origin = self.origin(wanted, place, sources);
        origin.expr = origin.expr.or_else(|| self.cookie(wanted, at));
        if !entity(&wanted.name).is_empty() || wanted.is_distinct() {
            self.known.insert(key, origin.clone());
        }
        origin
    }

    /// Lists a value that stays as recorded, if it may be the server's.
    fn note_fixed(&mut self, wanted: &RequestValue, at: usize, is_id_elsewhere: bool) {
        let is_password = self.test.password_fields.contains(&wanted.name)
            || (is_secret(&wanted.name) && wanted.name.to_lowercase().contains("pass"));
        let why = match () {
            () if is_password || !(wanted.is_generated() || is_id_elsewhere) => return,
            () if is_id_elsewhere => "equals an ID of another name in a response",
            () if let Some(of) = self.index.responses(wanted, at).first() => {
                self.test.report.faults.extend(self.proof.fault_without_source((at, wanted), *of));
                "is in a response, but no capture finds it"
            }
            () => "looks generated, but no response has it",
        };
        let what = format!("{} {why}; it is sent as recorded", wanted.words());
        self.test.report.count_element(&self.exchanges[at].place, Err(what));
    }

    fn request(&mut self, at: usize, request: &mut Request, ids: &BTreeMap<&str, usize>) {
        // A plain `id` beside the same ID in the path.
        let mut in_path = BTreeMap::<String, Origin>::new();
        each_value(request, &mut |wanted| {
            let same = in_path
                .get(&wanted.value)
                .filter(|_| wanted.is_id() && entity(&wanted.name).is_empty());
            let origin = same.cloned().unwrap_or_else(|| self.find(wanted, at));
            self.test.report.faults.extend(self.proof.fault(
                (at, wanted),
                &origin.sources,
                &self.responses,
            ));
            let Some((expr, is_number)) = origin.expr.clone() else {
                let is_id_elsewhere = self.proof.is_empty()
                    && ids.get(&*wanted.value).is_some_and(|first| *first < at);
                self.note_fixed(wanted, at, is_id_elsewhere);
                return None;
            };
            if wanted.slot == Slot::Url {
                in_path.insert(wanted.value.clone(), origin);
            }
            Some(match wanted.slot {
                Slot::JsonNumber if !is_number => format!("int({expr})"),
                Slot::JsonText if is_number => stringified(&expr),
                Slot::Url if wanted.is_encoded => format!("url_encode({expr})"),
                _ => expr,
            })
        });
    }
}

/// Numeric IDs in JSON responses, each with the index of the first response that contains it.
fn numbered_ids<'a>(exchanges: &'a [Exchange<'_>]) -> BTreeMap<&'a str, usize> {
    let mut ids = BTreeMap::new();
    for (at, exchange) in exchanges.iter().enumerate() {
        for (end, _) in exchange.text.match_indices("d\":") {
            let (key, rest) = exchange.text.split_at(end);
            let rest = rest[3..].trim_start_matches([' ', '"']);
            let number = &rest[..rest.bytes().take_while(u8::is_ascii_digit).count()];
            if key.ends_with(['i', 'I']) && number.len() >= ID_DIGITS_MIN {
                ids.entry(number).or_insert(at);
            }
        }
    }
    ids
}

/// `requests` and `exchanges` correspond by index.
pub(crate) fn correlate(exchanges: &[Exchange<'_>], requests: &mut [Request], test: &mut Test<'_>) {
    let names =
        Extraction::new(CaptureFrom::Xpath("//input[@type='password']/@name".to_owned()), "", true);
    let pages = exchanges
        .iter()
        .filter(|it| it.media_type().contains("html") && it.text.contains("password"));
    test.password_fields
        .extend(pages.flat_map(|page| names.values(&Response::recorded(page))).flatten());
    let all: Vec<RequestValue> = requests.iter_mut().flat_map(values_of).collect();
    let (proof, ids) = (Proof::new(exchanges, test.options.sessions), numbered_ids(exchanges));
    test.report.faults = proof.other_forms(exchanges);
    let mut correlator = Correlator {
        test,
        exchanges,
        responses: exchanges.iter().map(Response::recorded).collect(),
        index: Index::new(exchanges, &all),
        proof,
        known: BTreeMap::new(),
        captures: BTreeMap::new(),
        patterns: Default::default(),
        names: UsedNames::default(),
    };
    for (at, request) in requests.iter_mut().enumerate() {
        correlator.request(at, request, &ids);
        at.checked_sub(TREES_MAX)
            .into_iter()
            .for_each(|old| correlator.responses[old].forget_tree());
    }
    for (at, captures) in correlator.captures {
        requests[at].captures.extend(captures);
    }
    test.report.faults.dedup();
    test.report.doubts.clone().iter().for_each(|what| test.report.note_difference("", what));
}
