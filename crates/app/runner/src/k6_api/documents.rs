//! The JSON:API documents of k6's REST API.

use std::fmt::Display;

use hyper::StatusCode;
use serde_json::{Map, Value, json};

/// An error response. Clients of k6 compare its title, so titles are those of k6.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    title: &'static str,
    detail: String,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, title: &'static str, detail: impl Display) -> Self {
        Self { status, title, detail: detail.to_string() }
    }

    /// A refusal with the status 500, which k6 also gives to requests that cannot succeed.
    pub(super) fn internal(title: &'static str, detail: impl Display) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, title, detail)
    }

    pub(super) fn document(&self) -> Value {
        let Self { status, title, detail } = self;
        json!({ "errors": [{ "status": status.as_str(), "title": title, "detail": detail }] })
    }
}

/// The document of a resource that exists once.
pub(super) fn single(kind: &str, attributes: &Value) -> Value {
    json!({ "data": { "type": kind, "id": "default", "attributes": attributes } })
}

/// The document with the JSON of `setup()`, which is copied as it is to keep its numbers exact.
pub(super) fn setup_data(json: Option<&str>) -> String {
    let attributes = json.map(|json| format!("\"data\":{}", json.trim())).unwrap_or_default();
    format!(r#"{{"data":{{"type":"setupData","id":"default","attributes":{{{attributes}}}}}}}"#)
}

/// The document with all metrics, or with the one that `id` names.
pub(super) fn metrics(by_name: Map<String, Value>, id: Option<&str>) -> Result<Value, Refusal> {
    let resource = |(name, mut attributes): (String, Value)| {
        let sample = attributes["sample"].as_object_mut();
        sample.into_iter().flat_map(Map::values_mut).for_each(drop_zero_fraction);
        json!({ "type": "metrics", "id": name, "attributes": attributes })
    };
    select(by_name.into_iter().map(resource).collect(), id, "No metric with that ID was found")
}

/// Go writes a count as `5`, not as `5.0`, and shell scripts compare it as an integer.
fn drop_zero_fraction(number: &mut Value) {
    let whole = number.as_f64().and_then(|float| float.to_string().parse::<i64>().ok());
    if let Some(whole) = whole {
        *number = json!(whole);
    }
}

/// The document with all groups of a summary's tree, or with the one that `id` names.
pub(super) fn groups(root: &Value, id: Option<&str>) -> Result<Value, Refusal> {
    let mut resources = Vec::new();
    add_group(root, &Value::Null, &mut resources);
    select(resources, id, "No group with that ID was found")
}

/// Adds a group, and then all groups below it.
fn add_group(group: &Value, parent: &Value, resources: &mut Vec<Value>) {
    let reference = |group: &Value| json!({ "type": "groups", "id": group["id"] });
    let items = |key: &str| group[key].as_array().into_iter().flatten();
    let checks = Vec::from_iter(items("checks"));

    resources.push(json!({
        "type": "groups",
        "id": group["id"],
        "attributes": {
            "path": group["path"],
            "name": group["name"],
            "checks": (!checks.is_empty()).then_some(checks),
        },
        "relationships": {
            "groups": { "data": Vec::from_iter(items("groups").map(reference)) },
            "parent": { "data": parent },
        },
    }));
    for subgroup in items("groups") {
        add_group(subgroup, &reference(group), resources);
    }
}

fn select(resources: Vec<Value>, id: Option<&str>, if_missing: &str) -> Result<Value, Refusal> {
    let Some(id) = id else { return Ok(json!({ "data": resources })) };
    match resources.into_iter().find(|resource| resource["id"] == id) {
        Some(resource) => Ok(json!({ "data": resource })),
        None => Err(Refusal::new(StatusCode::NOT_FOUND, "Not Found", if_missing)),
    }
}
