//! Reads a Postman collection of version 2.
//!
//! A collection is a tree of *items*, each of which is a folder or a request. Folders become
//! groups. A request inherits scripts, settings, and authentication from the items above it.
//!
//! Scripts are translated in one of two ways. `script` tries to turn them into checks, captures,
//! and assignments. If that fails, `sandbox` makes the test run them as JavaScript.

mod auth;
mod body;
mod collection;
mod request;
mod sandbox;
mod scope;
mod script;
mod template;
mod url;
mod usage;
mod variables;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use self::collection::{EventScript, is_request, one_or_many, own_auth, scripts_of, text_of};
use self::sandbox::Sandbox;
use self::scope::{AccessKind, Scope};
use self::usage::ApiUsage;
use crate::model::{Test, Workflow};
use crate::step::Step;
use crate::yaml::Yaml;

/// The keys of collections, folders, and requests that are translated, or that only describe them.
const KNOWN_KEYS: &str = "_postman_id _postman_isSubFolder _ auth body description event header id \
    info item method name protocolProfileBehavior request response uid url variable variables \
    createdAt updatedAt";
/// The number of redirects that Postman follows by default.
const REDIRECTS_DEFAULT: usize = 10;

/// The reason why a collection cannot be imported at all.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PostmanError {
    #[error("its JSON is broken: {0}")]
    InvalidCollection(#[source] serde_json::Error),
    #[error("the JSON of the environment is broken: {0}")]
    InvalidEnvironment(#[source] serde_json::Error),
    #[error("the environment has no `values`; export it from Postman")]
    EnvironmentWithoutValues,
}

/// Adds a workflow that sends each request of the collection once.
pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), PostmanError> {
    // Postman's API wraps a collection in a further object, which an exported file lacks.
    let root: Value = serde_json::from_str(text).map_err(PostmanError::InvalidCollection)?;
    let collection = root.get("collection").unwrap_or(&root);
    let environment = test.options.environment.map(parse_environment).transpose()?;

    let mut changed_variables = BTreeSet::new();
    collect_changed_variables(collection, &mut changed_variables);
    let place = "the environment".to_owned();
    let mut reader = Reader { test, place, changed_variables, sandbox: Sandbox::default() };

    // The first definition of a variable wins, and the environment overrides the collection.
    if let Some(variables) = environment {
        reader.define_variables(&variables, Scope::Environment);
    }
    let steps = reader.read_item(collection, Inherited::default());
    // This adds the file with the scripts that run as JavaScript, if there are any.
    reader.sandbox.write_scripts(test);

    test.workflows.push(Workflow::single_iteration("collection", steps));
    // These are defaults for all requests. `like` selects Postman's rules for redirects and for
    // values in requests.
    test.http.extend([
        ("like", Yaml::plain("postman")),
        ("version", Yaml::Text("1.1".to_owned())),
        ("redirects", Yaml::plain(REDIRECTS_DEFAULT)),
    ]);
    Ok(())
}

/// Returns the list of variables from an environment, which may be wrapped like a collection.
fn parse_environment(json: &str) -> Result<Value, PostmanError> {
    let root: Value = serde_json::from_str(json).map_err(PostmanError::InvalidEnvironment)?;
    let variables = root.get("values").or(root["environment"].get("values"));
    variables.cloned().ok_or(PostmanError::EnvironmentWithoutValues)
}

/// Adds the variables that a script of the item, or of an item below it, sets or removes.
fn collect_changed_variables(item: &Value, changed: &mut BTreeSet<String>) {
    let scripts: Vec<String> = scripts_of(item).into_iter().map(|script| script.code).collect();
    for access in ApiUsage::scan(&scripts).accesses {
        if access.kind != AccessKind::Get {
            changed.insert(access.name);
        }
    }

    for child in one_or_many(&item["item"]) {
        collect_changed_variables(child, changed);
    }
}

/// What an item gets from the collection and from the folders that contain it.
#[derive(Clone, Default)]
struct Inherited<'a> {
    /// The names of the folders and of the item, as in `Shop / Cart / Add`.
    path: String,
    auth: Option<&'a Value>,
    /// The scripts in the order in which they run: outermost first.
    scripts: Vec<EventScript>,
    /// The innermost value for each key of `protocolProfileBehavior`.
    settings: BTreeMap<&'a str, &'a Value>,
}

/// Walks through a collection. The modules for the parts of a request add further methods.
struct Reader<'t, 'o> {
    test: &'t mut Test<'o>,
    /// Location of the current item, for the report.
    place: String,
    /// The variables that any script of the collection changes. All others are constants.
    changed_variables: BTreeSet<String>,
    sandbox: Sandbox,
}

impl Reader<'_, '_> {
    /// Returns the steps for the collection, a folder, or a request.
    fn read_item<'a>(&mut self, item: &'a Value, mut inherited: Inherited<'a>) -> Vec<Step> {
        self.place.clone_from(&inherited.path);
        self.note_unknown_keys(item);
        self.define_variables(&item["variable"], Scope::Collection);

        inherited.scripts.extend(scripts_of(item));
        for (name, value) in item["protocolProfileBehavior"].as_object().into_iter().flatten() {
            inherited.settings.insert(name, value);
        }
        if is_request(item) {
            return self.read_request(item, &inherited);
        }

        inherited.auth = own_auth(item).or(inherited.auth);
        self.read_children(item, &inherited)
    }

    fn read_children<'a>(&mut self, folder: &'a Value, inherited: &Inherited<'a>) -> Vec<Step> {
        let mut steps = Vec::new();
        for child in one_or_many(&folder["item"]) {
            let name = text_of(&child["name"]);
            let separator = if inherited.path.is_empty() { "" } else { " / " };
            let path = format!("{}{separator}{name}", inherited.path);

            let child_steps = self.read_item(child, Inherited { path, ..inherited.clone() });
            if is_request(child) {
                steps.extend(child_steps);
            } else {
                steps.push(Step::Group { name, steps: child_steps });
            }
        }
        steps
    }

    fn note_unknown_keys(&mut self, object: &Value) {
        for (key, value) in object.as_object().into_iter().flatten() {
            if value.is_null() || KNOWN_KEYS.split(' ').any(|known| known == key) {
                continue;
            }

            let message = format!("`{key}` is not translated");
            if key == "proxy" {
                self.test.report.note_target(&self.place, &message);
            } else {
                self.note_difference(&message);
            }
        }
    }

    /// Reports that the test may behave differently from the current item.
    fn note_difference(&mut self, message: &str) {
        self.test.report.note_difference(&self.place, message);
    }
}
