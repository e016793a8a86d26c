//! Finds an operation in an OpenAPI document, and builds the contract of its responses.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::contract::{AllowedResponse, ROOT_URL};
use crate::dialect::{Converter, resolve};
use crate::keywords::check_spelling;
use crate::{Contract, SchemaError, Validator};

const METHODS: [&str; 9] =
    ["get", "put", "post", "delete", "options", "head", "patch", "trace", "query"];

/// An operation of an OpenAPI document whose references all lead into the same document.
#[derive(Debug, Clone, Copy)]
pub struct Operation<'d> {
    document: &'d Value,
    method: &'static str,
    path: &'d str,
    definition: &'d Value,
}

/// Why an operation gives no contract. The message follows the name of the document.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum OperationError {
    #[error("the operation `{0}` lists no responses")]
    NoResponses(String),
    #[error(
        "the response {status} of `{route}` has no schema for a JSON body, so its content would not \
         be checked; add one, or use other checks"
    )]
    NoSchema { route: String, status: String },
    #[error("the reference `{0}` cannot be resolved")]
    Unresolved(String),
    #[error(transparent)]
    Schema(#[from] SchemaError),
}

impl<'d> Operation<'d> {
    /// Lists the operations of a document.
    #[must_use]
    pub fn all(document: &'d Value) -> Vec<Self> {
        let mut operations = Vec::new();
        for (path, item) in members(&document["paths"]) {
            for method in METHODS.into_iter().filter(|method| item.get(method).is_some()) {
                operations.push(Self { document, method, path, definition: &item[method] });
            }
        }
        operations
    }

    /// Its `operationId`.
    #[must_use]
    pub fn id(&self) -> Option<&'d str> {
        self.definition["operationId"].as_str()
    }

    /// Its method and path, such as `GET /pets/{id}`.
    #[must_use]
    pub fn route(&self) -> String {
        format!("{} {}", self.method.to_uppercase(), self.path)
    }

    /// Returns the operation that a request calls. `url` has `{}` for each placeholder. Its path may
    /// start with that of a server, such as `/v1`.
    #[must_use]
    pub fn called_by(document: &'d Value, method: &str, url: &str) -> Option<Self> {
        let url = url.split(['?', '#']).next().unwrap_or_default();
        let matches = Self::all(document).into_iter().filter_map(|operation| {
            let closeness = closeness(operation.path, url)?;
            operation.method.eq_ignore_ascii_case(method).then_some((closeness, operation))
        });
        matches.max_by_key(|(closeness, _)| *closeness).map(|(_, operation)| operation)
    }

    /// Requires a response to have one of the operation's statuses, and the body of that status.
    ///
    /// # Errors
    ///
    /// If the operation has no responses, or one of their schemas is incomplete or invalid.
    pub fn contract(&self) -> Result<Contract, OperationError> {
        let mut converter = Converter::new(self.document);
        let mut responses = Vec::new();

        let listed = members(&self.definition["responses"]);
        for (status, response) in listed.filter(|(status, _)| !status.starts_with("x-")) {
            let response = resolve(self.document, response)?;
            check_keys(response)?;
            let bodies = self.bodies(response);
            if status.starts_with('2') && is_unchecked(&bodies) {
                return Err(OperationError::NoSchema {
                    route: self.route(),
                    status: status.clone(),
                });
            }

            for (media_type, schema) in bodies {
                let pointer = schema.map(|schema| converter.add(schema));
                responses.push(AllowedResponse {
                    status: status.clone(),
                    media_type: media_type.to_owned(),
                    schema: pointer.map(|pointer| format!("{ROOT_URL}{pointer}")),
                });
            }
        }
        if responses.is_empty() {
            return Err(OperationError::NoResponses(self.route()));
        }

        let documents = BTreeMap::from([(ROOT_URL.to_owned(), converter.finish()?)]);
        let contract = Contract { documents, responses };
        Validator::new(&contract)?;
        Ok(contract)
    }

    /// Returns the media types of a response, each with its schema if it is JSON.
    fn bodies(&self, response: &'d Value) -> Vec<(&'d str, Option<&'d Value>)> {
        if self.method == "head" {
            return vec![("", None)];
        }

        let mut bodies = Vec::new();
        for (media_type, content) in members(&response["content"]) {
            let media_type = media_type.split(';').next().unwrap_or_default().trim();
            let is_json = ["/json", "+json", "*/*"].iter().any(|end| media_type.ends_with(end));
            bodies.push((media_type, content.get("schema").filter(|_| is_json)));
        }
        // OpenAPI 2 has one schema for all media types.
        if bodies.is_empty() {
            let is_file = response["schema"]["type"] == "file";
            bodies.push(if is_file { ("*/*", None) } else { ("", response.get("schema")) });
        }
        bodies
    }
}

/// Refuses a misspelled key that would leave a response without its schema.
fn check_keys(response: &Value) -> Result<(), SchemaError> {
    let contents = members(&response["content"]).map(|(_, content)| content);
    let mut keys = contents.chain([response]).flat_map(members);
    keys.try_for_each(|(key, _)| check_spelling(key, ["content", "schema"]))
}

/// Whether a response has structured data, but no schema that can be applied. For an image or plain
/// text, the media type says all there is to check.
fn is_unchecked(bodies: &[(&str, Option<&Value>)]) -> bool {
    let is_structured =
        |media_type: &str| ["/json", "+json", "/xml"].iter().any(|end| media_type.ends_with(end));
    bodies.iter().all(|(_, schema)| schema.is_none())
        && bodies.iter().any(|(media_type, _)| is_structured(media_type))
}

/// Compares the path of an operation with the end of a URL. Returns the number of its segments and
/// of its fixed ones, so that `/pets/mine` is preferred to `/pets/{id}`.
fn closeness(path: &str, url: &str) -> Option<(usize, usize)> {
    let mut sent = url.trim_end_matches('/').rsplit('/');
    let mut length = 0;
    let mut fixed = 0;

    for segment in path.rsplit('/').filter(|segment| !segment.is_empty()) {
        let actual = sent.next().filter(|actual| !actual.is_empty())?;
        length += 1;
        if segment == actual {
            fixed += 1;
        } else if !segment.contains('{') {
            return None;
        }
    }

    // A path such as `/` or `/{id}` would match the end of every URL.
    let is_whole = sent.all(str::is_empty);
    (fixed > 0 || is_whole).then_some((length, fixed))
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
