//! What a request of a script asks for, according to its RPC method or else its path.

use serde_json::Value;

use super::value::{entity, singular};
use crate::json_template::JsonTemplate;
use crate::names::{is_id_segment, words};
use crate::recording::exchange::Exchange;
use crate::request::{Body, Request};

const CREATING_VERBS: [&str; 6] = ["add", "copy", "create", "insert", "new", "save"];
const READING_VERBS: [&str; 8] =
    ["count", "fetch", "find", "get", "list", "query", "read", "search"];

/// The last two parts of a name such as `shop.order.read` or `/api/createOrder`.
pub(super) struct Operation {
    pub(super) is_rpc: bool,
    /// The entity of the part before the action.
    pub(super) subject: String,
    action: String,
}

impl Operation {
    pub(super) fn of(exchange: &Exchange<'_>) -> Self {
        let body = sent_json(exchange);
        let is_rpc = is_call(&body);
        // A method that is just named `call` leaves the operation to the path.
        let method = body["method"].as_str().filter(|method| is_rpc && *method != "call");
        let url = exchange.first_url().split('?').next().unwrap_or_default();
        let path = url.splitn(4, '/').nth(3).unwrap_or_default();

        let parts = method.unwrap_or(path).rsplit(['.', '/']);
        let mut parts = parts.filter(|part| !part.is_empty() && !is_id_segment(part));
        let action = parts.next().unwrap_or_default().to_owned();
        Self { is_rpc, subject: entity(parts.next().unwrap_or_default()), action }
    }

    /// Returns the kind of thing that the operation creates. An RPC method needs a verb that
    /// says so, because its reads are POST requests too.
    pub(super) fn created_entity(&self) -> Option<String> {
        let words = words(&self.action);
        let is_verb = |word: &str| CREATING_VERBS.contains(&word);
        let last = words.last()?;
        if is_verb(last) {
            return Some(self.subject.clone());
        }
        (!self.is_rpc || words.iter().any(|word| is_verb(word))).then(|| singular(last))
    }

    /// Whether the name says that the operation only reads.
    pub(super) fn is_read(&self) -> bool {
        self.created_entity().is_none()
            && words(&self.action).iter().any(|word| READING_VERBS.contains(&word.as_str()))
    }

    /// Returns the kinds of things that the first argument may identify.
    pub(super) fn entities(&self) -> [String; 2] {
        [entity(&self.action), self.subject.clone()]
    }
}

pub(super) fn sent_text<'a>(exchange: &Exchange<'a>) -> &'a str {
    exchange.first().request.post_data.as_ref().map_or("", |data| &*data.text)
}

/// Returns the body of a request, or `null` if that is not JSON.
pub(super) fn sent_json(exchange: &Exchange<'_>) -> Value {
    serde_json::from_str(sent_text(exchange)).unwrap_or_default()
}

fn is_call(body: &Value) -> bool {
    has_call_members(|name| body.get(name).is_some())
}

fn has_call_members(has: impl Fn(&str) -> bool) -> bool {
    has("method") && (has("params") || has("jsonrpc"))
}

/// Removes the top-level members of a reply that only repeat those of its request.
pub(super) fn remove_echoes(reply: &mut Value, sent: &Value) {
    match reply {
        Value::Object(members) => members.retain(|name, value| sent.get(name) != Some(&*value)),
        // The replies to a batch can come in any order.
        Value::Array(replies) if is_call(&sent[0]) => {
            for members in replies.iter_mut().filter_map(Value::as_object_mut) {
                members.retain(|name, _| name != "id");
            }
        }
        _ => {}
    }
}

/// Runs `correlate` on a request whose JSON-RPC call IDs are hidden, as the client made those up.
pub(super) fn without_call_ids(request: &mut Request, correlate: impl FnOnce(&mut Request)) {
    // An expression is not correlated, and keeps its value even if the body becomes one string.
    let mut originals = Vec::new();
    for id in call_ids(request) {
        originals.push(id.clone());
        *id = match &*id {
            JsonTemplate::Plain(number) => JsonTemplate::Typed(number.clone()),
            JsonTemplate::Text(text) => JsonTemplate::Typed(text.expression()),
            other => other.clone(),
        };
    }

    correlate(request);

    for (id, original) in call_ids(request).into_iter().zip(originals) {
        *id = original;
    }
}

fn call_ids(request: &mut Request) -> Vec<&mut JsonTemplate> {
    let calls = match &mut request.body {
        Body::Json(JsonTemplate::List(batch)) => batch.as_mut_slice(),
        Body::Json(single) => std::slice::from_mut(single),
        _ => return Vec::new(),
    };

    let mut ids = Vec::new();
    for call in calls {
        if let JsonTemplate::Map(members) = call
            && has_call_members(|name| members.iter().any(|(key, _)| key == name))
        {
            ids.extend(members.iter_mut().filter(|(key, _)| key == "id").map(|(_, id)| id));
        }
    }
    ids
}
