//! The numeric IDs that belong to one session: that of its user, and those of what it has created.
//!
//! Such an ID is often small and has no name, as in `{"result":[1]}`. The operation that returned
//! it then tells what it identifies.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::CaptureFrom;
use serde_json::Value;

use super::calls::{Operation, remove_echoes, sent_json, sent_text};
use super::extraction::{Extraction, Source};
use super::value::{RequestValue, entity};
use crate::names::is_number;
use crate::recording::exchange::Exchange;
use crate::text::Slot;

/// The keys that lead from the top of a reply to its ID, by precedence.
const ID_KEYS: [&str; 5] = ["result", "id", "uid", "data", "ids"];

#[derive(Default)]
pub(super) struct OwnIds {
    /// The sources by number, and then by entity.
    sources: BTreeMap<String, BTreeMap<String, Source>>,
    /// The numbers that RPC calls other than reads have returned. They may be new IDs.
    call_results: BTreeSet<String>,
}

impl OwnIds {
    /// Remembers the ID in the response to a login, or to a write that creates something.
    pub(super) fn learn(&mut self, response_index: usize, exchange: &Exchange<'_>, is_login: bool) {
        let is_post = exchange.first().request.method.eq_ignore_ascii_case("POST");
        if !is_post && exchange.status() != 201 {
            return;
        }

        let operation = Operation::of(exchange);
        let mut reply: Value = serde_json::from_str(&exchange.text).unwrap_or_default();
        if operation.is_rpc && !operation.is_read() {
            self.learn_call_result(&reply["result"]);
        }

        let created = operation.created_entity();
        let Some(entity) = is_login.then(|| "user".to_owned()).or(created) else { return };

        remove_echoes(&mut reply, &sent_json(exchange));
        let mut path = "$".to_owned();
        let Some(id) = find_id(&reply, &mut path) else { return };

        let found = Extraction::new(CaptureFrom::Json(path), &format!("{entity}_id"));
        let extraction = Extraction { is_number: true, is_likely: true, ..found };
        let by_entity = self.sources.entry(id.to_string()).or_default();
        by_entity.entry(entity).or_insert(Source { response_index, extraction });
    }

    fn learn_call_result(&mut self, result: &Value) {
        let result = result.get("ids").unwrap_or(result);
        let items = result.as_array().map_or(std::slice::from_ref(result), Vec::as_slice);
        let ids = items.iter().filter_map(|item| find_id(item, &mut String::new()));
        self.call_results.extend(ids.map(|id| id.to_string()));
    }

    /// Whether a value is an argument that equals the result of a call which may have created it.
    pub(super) fn is_call_result(&self, wanted: &RequestValue) -> bool {
        wanted.is_argument() && self.call_results.contains(&wanted.value)
    }

    /// Returns the source of an ID, if its name or the operation says that it is of the same kind.
    /// `operation` is given only for the first argument, since later ones are often limits or flags.
    pub(super) fn source(
        &self,
        wanted: &RequestValue,
        operation: Option<&Operation>,
    ) -> Option<&Source> {
        let by_entity = self.sources.get(&wanted.value)?;
        if let Some(operation) = operation {
            let entities = operation.entities();
            let mut named = entities.iter().filter(|entity| !entity.is_empty());
            return named.find_map(|entity| by_entity.get(entity));
        }

        // The general search finds an ID that both sides call an ID.
        let source = by_entity.get(&entity(&wanted.name))?;
        let is_named = matches!(&source.extraction.from, CaptureFrom::Json(path) if path == "$.id");
        let is_left_to_search = is_named && wanted.is_id();
        (wanted.has_entity() && !wanted.is_amount() && !is_left_to_search).then_some(source)
    }

    /// Whether a value equals one of the IDs, and its name does not rule that out.
    pub(super) fn may_include(&self, wanted: &RequestValue) -> bool {
        let may_be_id = wanted.is_argument() || wanted.is_id() || wanted.slot == Slot::Body;
        may_be_id && !wanted.is_amount() && self.sources.contains_key(&wanted.value)
    }

    /// Whether a request has one of the IDs as a JSON key that is too short to be correlated.
    pub(super) fn occur_as_short_key(&self, exchange: &Exchange<'_>) -> bool {
        let before_colons = sent_text(exchange).split("\":");
        let mut keys = before_colons.filter_map(|text| Some(text.rsplit_once('"')?.1));
        keys.any(|key| key.len() <= super::parts::ROW_DIGITS_MAX && self.sources.contains_key(key))
    }
}

/// Returns the only ID of a reply, and appends its location to `path`.
fn find_id(reply: &Value, path: &mut String) -> Option<u64> {
    match reply {
        Value::Object(members) => {
            let key = ID_KEYS.into_iter().find(|key| members.contains_key(*key))?;
            path.extend([".", key]);
            find_id(&reply[key], path)
        }
        Value::Array(items) => {
            // An ID may come with a token or a name.
            let mut candidates = items.iter().enumerate().filter(|(_, item)| !item.is_string());
            let (position, item) = candidates.next()?;
            if candidates.next().is_some() {
                return None;
            }
            path.extend(["[", &position.to_string(), "]"]);
            find_id(item, path)
        }
        _ => reply.as_u64().filter(|id| *id > 0),
    }
}

/// Returns the numbers that follow a space in the values of a request, as in the title `Task 1`.
pub(super) fn numbers_in_prose(values: &[RequestValue]) -> BTreeSet<&str> {
    let later_words = values.iter().flat_map(|sent| sent.value.split(' ').skip(1));
    later_words.filter(|word| is_number(word)).collect()
}
