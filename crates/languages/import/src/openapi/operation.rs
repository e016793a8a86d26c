//! The operations of a document, and the order in which a test runs them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use url::Url;

use super::sample::response_example;
use super::spec::{Spec, as_text, items, members};
use crate::names::{is_number, words};

/// The methods in the order in which they run for one path: create, read, change, and delete.
const METHODS: [&str; 8] = ["post", "get", "head", "options", "trace", "put", "patch", "delete"];

/// One method of one path.
pub(super) struct Operation<'d> {
    spec: Spec<'d>,
    /// The path with its parameters, such as `/carts/{id}`.
    pub(super) path: &'d str,
    /// The method in lower case.
    pub(super) method: &'static str,
    /// The operation's object in the document.
    pub(super) definition: &'d Value,
    /// Its own parameters and those of its path. One whose `$ref` cannot be resolved is `null`.
    pub(super) parameters: Vec<&'d Value>,
}

/// The parts of an imported test, in the order in which they run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    SignUp,
    Login,
    Main,
    Delete,
    Logout,
}

/// The position of an operation within its phase.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Position {
    /// Resources keep the order of the document. Within a resource, `/carts` precedes
    /// `/carts/{id}`, for which it may return the ID.
    ParentsFirst { resource: usize, path_parameters: usize, role: Role },
    /// Longer paths come first, so an item is deleted before the cart that contains it.
    ChildrenFirst { path_length: Reverse<usize> },
}

/// The position of an operation among those with the same number of path parameters.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    /// A `PUT` that creates its object. `/carts/{id}` precedes `/carts/{id}/coupon`.
    Creates {
        path_segments: usize,
    },
    Uses,
}

/// Returns a path without a trailing slash and without the names of its parameters. A document may
/// call the same cart `/carts/{id}` and `/carts/{cartId}`, and both give `/carts/{}`.
pub(super) fn path_pattern(path: &str) -> String {
    let parts = path.trim_end_matches('/').split('{');
    let literals = parts.map(|part| part.split_once('}').map_or(part, |(_, literal)| literal));
    literals.collect::<Vec<_>>().join("{}")
}

/// Returns the patterns of the paths that have items below them, or that return a list.
pub(super) fn collection_patterns(operations: &[Operation<'_>]) -> BTreeSet<String> {
    let mut collections = BTreeSet::new();
    for operation in operations {
        let pattern = path_pattern(operation.path);
        collections.extend(pattern.match_indices("/{}").map(|(end, _)| pattern[..end].to_owned()));
        if operation.returns_list() {
            collections.insert(pattern);
        }
    }

    collections.retain(|pattern| !pattern.ends_with("{}"));
    collections
}

/// Returns all operations, ordered so that each finds the data that it needs.
pub(super) fn ordered_operations(spec: Spec<'_>) -> Vec<Operation<'_>> {
    let mut operations = all_operations(spec);

    let mut first_mentions = BTreeMap::new();
    for (index, operation) in operations.iter().enumerate() {
        first_mentions.entry(operation.resource()).or_insert(index);
    }

    let posts = operations.iter().filter(|operation| operation.method == "post");
    let post_patterns = posts.map(|operation| path_pattern(operation.path)).collect();

    operations.sort_by_cached_key(|operation| {
        let phase = operation.phase();
        let position = match phase {
            Phase::Delete => Position::ChildrenFirst { path_length: Reverse(operation.path.len()) },
            _ => Position::ParentsFirst {
                resource: first_mentions[operation.resource()],
                path_parameters: operation.path.matches('{').count(),
                role: operation.role(&post_patterns),
            },
        };
        (phase, position)
    });
    operations
}

fn all_operations(spec: Spec<'_>) -> Vec<Operation<'_>> {
    // Keys without a slash are extensions, such as `x-internal`.
    let paths = members(&spec.root["paths"]).filter(|(path, _)| path.starts_with('/'));

    let mut operations = Vec::new();
    for (path, path_item) in paths {
        let path_item = spec.resolve(path_item);
        for method in METHODS {
            if let Some(definition) = path_item.get(method) {
                let parameters = merged_parameters(spec, definition, path_item);
                operations.push(Operation { spec, path, method, definition, parameters });
            }
        }
    }
    operations
}

/// Returns the parameters of an operation, followed by those of its path that it does not override.
fn merged_parameters<'d>(
    spec: Spec<'d>,
    operation: &'d Value,
    path_item: &'d Value,
) -> Vec<&'d Value> {
    let parameters_of = |owner: &'d Value| -> Vec<&'d Value> {
        items(&owner["parameters"]).map(|parameter| spec.resolve(parameter)).collect()
    };
    let is_same = |a: &Value, b: &Value| a["name"] == b["name"] && a["in"] == b["in"];

    let own = parameters_of(operation);
    let mut inherited = parameters_of(path_item);
    inherited.retain(|shared| !own.iter().any(|parameter| is_same(parameter, shared)));
    [own, inherited].concat()
}

impl<'d> Operation<'d> {
    pub(super) fn id(&self) -> Option<&'d str> {
        self.definition["operationId"].as_str()
    }

    /// Returns a name for the operation's step, if the document has a readable one.
    pub(super) fn name(&self) -> Option<&'d str> {
        // FastAPI generates unreadable IDs from the summary, the path, and the method.
        let generated_suffix = format!("_{}", self.method);
        let readable_id = self.id().filter(|id| !id.ends_with(&generated_suffix));
        readable_id.or(self.definition["summary"].as_str())
    }

    /// Returns a setting of the operation, or else the document's default for all operations.
    pub(super) fn setting(&self, key: &str) -> &'d Value {
        self.definition.get(key).unwrap_or(&self.spec.root[key])
    }

    /// Guesses the operation's purpose from its method and the last word of its path.
    pub(super) fn phase(&self) -> Phase {
        let last_word = words(self.path).pop().unwrap_or_default();
        match (self.method, last_word.as_str()) {
            ("post", "register" | "signup") => Phase::SignUp,
            ("post", "login" | "signin" | "token") => Phase::Login,
            (_, "logout" | "signout") => Phase::Logout,
            ("delete", _) => Phase::Delete,
            _ => Phase::Main,
        }
    }

    /// A `PUT` creates its object if it says so, or if no `POST` to the collection could.
    fn role(&self, post_patterns: &BTreeSet<String>) -> Role {
        let pattern = path_pattern(self.path);
        let lacks_post =
            pattern.strip_suffix("/{}").is_some_and(|parent| !post_patterns.contains(parent));

        if self.method == "put" && (self.declares_created() || lacks_post) {
            Role::Creates { path_segments: pattern.matches('/').count() }
        } else {
            Role::Uses
        }
    }

    /// Whether the status 201 (Created) is among the responses.
    pub(super) fn declares_created(&self) -> bool {
        self.definition["responses"].get("201").is_some()
    }

    /// Whether the response with status 201 has a `Location` header. With another status, such as
    /// 202, the header may name a job instead of the new object.
    pub(super) fn declares_location(&self) -> bool {
        let created = self.spec.resolve(&self.definition["responses"]["201"]);
        members(&created["headers"]).any(|(name, _)| name.eq_ignore_ascii_case("location"))
    }

    /// Whether a URL, which may be relative, names an item directly below the operation's path.
    pub(super) fn has_item_at(&self, location: &str) -> bool {
        let path = location.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
        let collection = self.path.trim_end_matches('/').rsplit('/').next();
        match path.rsplit_once('/') {
            Some((parent, _id)) => parent.rsplit('/').next() == collection,
            None => !path.is_empty(),
        }
    }

    /// Whether this is a `PUT` of the object that a path parameter identifies.
    pub(super) fn puts_object(&self, parameter: &str) -> bool {
        self.method == "put"
            && self.path.trim_end_matches('/').ends_with(&format!("/{{{parameter}}}"))
    }

    /// Returns the pattern of the path before a parameter: `/carts` for `/carts/{id}/items`.
    pub(super) fn parent_pattern(&self, parameter: &str) -> Option<String> {
        let (parent_path, _) = self.path.split_once(&format!("/{{{parameter}}}"))?;
        Some(path_pattern(parent_path))
    }

    fn returns_list(&self) -> bool {
        if self.method != "get" {
            return false;
        }
        let example = self.example_response();
        example.is_array() || example["data"].is_array() || example["results"].is_array()
    }

    /// Returns the operation's location for the report, such as `GET /carts/{id}`.
    pub(super) fn place(&self) -> String {
        format!("{} {}", self.method.to_uppercase(), self.path)
    }

    /// Returns the first meaningful segment of the path: `carts` for `/api/v1.2/carts/{id}`.
    fn resource(&self) -> &'d str {
        let is_version = |segment: &str| {
            segment.trim_start_matches('v').split('.').next().is_some_and(is_number)
        };
        let mut segments = self.path.split('/');
        segments
            .find(|segment| !matches!(*segment, "" | "api") && !is_version(segment))
            .unwrap_or("home")
    }

    /// Returns the name of the group of steps that the operation belongs to.
    pub(super) fn group_name(&self) -> &'d str {
        if self.phase() == Phase::Delete { "delete" } else { self.resource() }
    }

    /// Returns the first 2xx response, or `null` if there is none.
    fn success_response(&self) -> &'d Value {
        let mut responses = members(&self.definition["responses"]);
        let success = responses.find(|(status, _)| status.starts_with('2'));
        success.map_or(&Value::Null, |(_, response)| self.spec.resolve(response))
    }

    /// Returns the links that say how other operations can use a successful response.
    pub(super) fn links(&self) -> impl Iterator<Item = &'d Value> {
        members(&self.success_response()["links"]).map(|(_, link)| self.spec.resolve(link))
    }

    /// Returns an example of the body of a successful response.
    pub(super) fn example_response(&self) -> Value {
        // In OpenAPI 2, the response itself has the schema.
        let response = self.success_response();
        let content = self.spec.preferred_content(response);
        response_example(self.spec, content.map_or(response, |content| content.definition))
    }

    /// Returns the URL that precedes the path. It is only a path if the document names no host.
    pub(super) fn base_url(&self) -> String {
        // OpenAPI 2 has `schemes`, `host`, and `basePath`, where OpenAPI 3 has `servers`.
        let root = self.spec.root;
        let mut url = match root["host"].as_str() {
            Some(host) => {
                format!("{}://{host}", self.setting("schemes")[0].as_str().unwrap_or("https"))
            }
            None => server_url(self.nearest_server()),
        };

        // A path is relative to the document's location, which is assumed to be its first server.
        if url.starts_with('/')
            && let Ok(location) = Url::parse(&server_url(&root["servers"][0]))
            && let Ok(absolute) = location.join(&url)
        {
            url = absolute.into();
        }

        url.push_str(root["basePath"].as_str().unwrap_or_default());
        url.trim_end_matches('/').to_owned()
    }

    /// Returns the first server of the operation, or else of its path, or else of the document.
    fn nearest_server(&self) -> &'d Value {
        let path_item = self.spec.resolve(&self.spec.root["paths"][self.path]);
        let owners = [self.definition, path_item, self.spec.root];
        owners.into_iter().find_map(|owner| owner["servers"].get(0)).unwrap_or(&Value::Null)
    }
}

/// Returns the URL of a server, with the default of each `{variable}`.
fn server_url(server: &Value) -> String {
    let mut url = server["url"].as_str().unwrap_or_default().to_owned();
    for (name, variable) in members(&server["variables"]) {
        url = url.replace(&format!("{{{name}}}"), &as_text(&variable["default"]));
    }

    // Some documents write `https://{host}`, although the default of `host` has a scheme too.
    match url.split_once("://") {
        Some((_, rest)) if rest.starts_with("http://") || rest.starts_with("https://") => {
            rest.to_owned()
        }
        _ => url,
    }
}
