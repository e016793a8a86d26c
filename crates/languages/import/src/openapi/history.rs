//! The requests that the test has so far, from whose responses later requests take values.
//!
//! Values are looked up in an example of each response, and then in the real response if `--verify`
//! has received one. When a value is found, the earlier request gets a capture for it.

use std::collections::BTreeMap;

use hyperscale_plan::CaptureFrom;
use serde_json::Value;

use super::operation::{Operation, Phase, path_pattern};
use super::spec::members;
use crate::capture::{Capture, Source};
use crate::expression::variable;
use crate::json_template::member_path;
use crate::names::{is_id_name, is_number, words};
use crate::request::Request;
use crate::step::Step;
use crate::text::Text;

/// Number of nested objects that a search enters. One is enough for a wrapper such as `data`.
const SEARCH_DEPTH: usize = 1;
/// Finds the last segment of a URL's path.
const LAST_SEGMENT: &str = "([^/?#]+)/?(?:[?#]|$)";

/// A name as lower-case words, so that `cartId` equals `cart_id`.
type Words = Vec<String>;

#[derive(Default)]
pub(super) struct History<'d> {
    /// The requests in the order in which they run. The other fields hold indexes into this list.
    entries: Vec<Entry<'d>>,
    /// The entries for each path pattern.
    by_path: BTreeMap<String, Vec<usize>>,
    /// For each operation ID, the entries whose response has a link to that operation.
    by_link_target: BTreeMap<&'d str, Vec<usize>>,
    logins: Vec<usize>,
    /// For the path pattern of a collection, the example ID under which a `PUT` has stored an item.
    chosen_ids: BTreeMap<String, Text>,
    /// Descriptions of the captures that only a real response has revealed.
    pub(super) learned_captures: Vec<String>,
}

struct Entry<'d> {
    operation: Operation<'d>,
    request: Request,
    example_response: Value,
    real_response: RealResponse,
}

/// What `--verify` has received for an operation.
#[derive(Default)]
pub(super) struct RealResponse {
    pub(super) body: Option<Value>,
    pub(super) location: Option<String>,
}

/// The location of a value in an earlier response.
struct ResponseValue {
    entry: usize,
    from: CaptureFrom,
    is_learned: bool,
}

/// What a request does with the object whose ID it needs.
#[derive(Clone, Copy, PartialEq)]
enum Access {
    Read,
    Change,
    Create,
}

impl<'d> History<'d> {
    pub(super) const fn request_count(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn push(
        &mut self,
        operation: Operation<'d>,
        request: Request,
        real_response: RealResponse,
    ) {
        let index = self.entries.len();
        self.by_path.entry(path_pattern(operation.path)).or_default().push(index);
        for target in operation.links().filter_map(|link| link["operationId"].as_str()) {
            self.by_link_target.entry(target).or_default().push(index);
        }
        if operation.phase() == Phase::Login {
            self.logins.push(index);
        }

        let example_response = operation.example_response();
        self.entries.push(Entry { operation, request, example_response, real_response });
    }

    /// Returns the ID that an earlier `PUT` has given to the object of a path parameter.
    pub(super) fn chosen_id(&self, operation: &Operation<'_>, name: &str) -> Option<&Text> {
        self.chosen_ids.get(&operation.parent_pattern(name)?)
    }

    /// If an operation stores an object under an example ID, later operations use that ID too.
    pub(super) fn remember_chosen_id(&mut self, operation: &Operation<'_>, name: &str, id: &Text) {
        if operation.puts_object(name)
            && let Some(collection) = operation.parent_pattern(name)
        {
            self.chosen_ids.insert(collection, id.clone());
        }
    }

    /// Returns an expression for a path parameter, if an earlier response has its value.
    pub(super) fn capture_path_parameter(
        &mut self,
        operation: &Operation<'_>,
        name: &str,
    ) -> Option<String> {
        let value = self
            .find_by_link(operation, name)
            .or_else(|| self.find_in_parent_path(operation, name))?;
        self.capture(name, value)
    }

    /// Returns an expression for a bearer token, if the response of an earlier login has one.
    pub(super) fn capture_token(&mut self) -> Option<String> {
        let names = ["access token", "token", "jwt", "id token"].map(words);
        let value = self.find_by_name(&self.logins, &names, Access::Read)?;
        self.capture("token", value)
    }

    /// Finds a parameter through a link such as `cartId: $response.body#/id`.
    fn find_by_link(&self, operation: &Operation<'_>, name: &str) -> Option<ResponseValue> {
        let id = operation.id()?;
        self.by_link_target.get(id)?.iter().find_map(|&entry| {
            let link =
                self.entries[entry].operation.links().find(|link| link["operationId"] == id)?;
            let pointer = link["parameters"][name].as_str()?.strip_prefix("$response.body#/")?;
            Some(ResponseValue {
                entry,
                from: CaptureFrom::Json(pointer_to_json_path(pointer)),
                is_learned: false,
            })
        })
    }

    /// Finds the parameter of `/carts/{cartKey}` in a response of `/carts`: as `cartKey`, as `key`,
    /// or, if the name looks like that of an ID, as `id`.
    fn find_in_parent_path(&self, operation: &Operation<'_>, name: &str) -> Option<ResponseValue> {
        let entries = self.by_path.get(&operation.parent_pattern(name)?)?;
        let access = match operation.method {
            "get" | "head" | "options" => Access::Read,
            _ if operation.puts_object(name) && operation.declares_created() => Access::Create,
            _ => Access::Change,
        };

        let full_name = words(name);
        let last_word = Words::from_iter(full_name.last().cloned());
        let mut names = vec![full_name, last_word];
        if is_id_name(name) {
            names.push(words("id"));
        }
        entries.iter().find_map(|&entry| {
            self.find_by_name(&[entry], &names, access).or_else(|| self.find_in_location(entry))
        })
    }

    /// Finds the ID of the object that a `POST` has created in the `Location` header.
    fn find_in_location(&self, entry: usize) -> Option<ResponseValue> {
        let Entry { operation, real_response, .. } = &self.entries[entry];
        let is_declared = operation.declares_location();
        let location = real_response.location.as_deref();
        let has_id = location.map_or(is_declared, |url| operation.has_item_at(url));

        (operation.method == "post" && has_id).then(|| ResponseValue {
            entry,
            from: CaptureFrom::HeaderRegex("location".to_owned(), LAST_SEGMENT.to_owned()),
            is_learned: !is_declared,
        })
    }

    fn find_by_name(
        &self,
        entries: &[usize],
        names: &[Words],
        access: Access,
    ) -> Option<ResponseValue> {
        entries.iter().find_map(|&entry| {
            let Entry { operation, example_response, real_response, .. } = &self.entries[entry];
            let is_own_object = operation.method == "post";
            // A list has only existing objects, and may be empty until the `PUT` has run.
            if access == Access::Create && !is_own_object {
                return None;
            }
            if let Some(json_path) = find_member(example_response, "$", names, SEARCH_DEPTH) {
                return Some(ResponseValue {
                    entry,
                    from: CaptureFrom::Json(json_path),
                    is_learned: false,
                });
            }

            // Verification must not aim a write at existing data that it has happened to see.
            if access != Access::Read && !is_own_object {
                return None;
            }
            let json_path = find_member(real_response.body.as_ref()?, "$", names, SEARCH_DEPTH)?;
            Some(ResponseValue { entry, from: CaptureFrom::Json(json_path), is_learned: true })
        })
    }

    /// Makes an earlier request capture a value, and returns the expression that reads it. Returns
    /// `None` if the engine does not support the path.
    fn capture(&mut self, name: &str, value: ResponseValue) -> Option<String> {
        let Request { captures, place, .. } = &mut self.entries[value.entry].request;
        let from = value.from.clone();
        let source = Source::Response(from.clone());
        if let Some(existing) = captures.iter().find(|capture| capture.from == source) {
            return Some(variable(&existing.name));
        }

        // The part after the line break keeps the `id` of one response apart from another's.
        let unique_name = format!("{name}\n{}", value.entry);
        captures.push(Capture::new(&unique_name, from).ok()?);
        if value.is_learned {
            let position = match value.from {
                CaptureFrom::Json(path) => format!("at `{path}` in"),
                _ => "in the `Location` header of".to_owned(),
            };
            self.learned_captures.push(format!("`{name}` {position} the response to {place}"));
        }
        Some(variable(&unique_name))
    }

    /// Returns the requests as steps. Adjacent requests with the same group name share a group.
    pub(super) fn into_steps(self) -> Vec<Step> {
        let mut groups = Vec::new();
        for Entry { operation, request, .. } in self.entries {
            let group_name = operation.group_name();
            match groups.last_mut() {
                Some(Step::Group { name, steps }) if name == group_name => {
                    steps.push(request.into())
                }
                _ => groups
                    .push(Step::Group { name: group_name.to_owned(), steps: vec![request.into()] }),
            }
        }
        groups
    }
}

/// Converts `items/0/id` into `$.items[0].id`.
fn pointer_to_json_path(pointer: &str) -> String {
    let mut path = String::from("$");
    for key in pointer.split('/') {
        path = if is_number(key) { format!("{path}[{key}]") } else { member_path(&path, key) };
    }
    path
}

/// Returns the JSONPath of a string or a number that has one of the names, of which earlier ones
/// are preferred. `path` leads to `value`. In an array, only the first item is searched.
fn find_member(value: &Value, path: &str, names: &[Words], depth: usize) -> Option<String> {
    if let Some(first_item) = value.get(0) {
        return find_member(first_item, &format!("{path}[0]"), names, depth);
    }

    for name in names {
        for (key, member) in members(value) {
            if words(key) == *name && (member.is_string() || member.is_number()) {
                return Some(member_path(path, key));
            }
        }
    }

    let depth = depth.checked_sub(1)?;
    members(value)
        .find_map(|(key, member)| find_member(member, &member_path(path, key), names, depth))
}
