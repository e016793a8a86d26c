//! Derives the schemas of the OpenAPI document from the request and response types.
//!
//! The API server includes the committed output, so no other build has to compile `schemars`.

#![cfg(test)]

mod backups;
mod simplify;

use std::collections::BTreeMap;
use std::{env, fs};

use hyperscale_api as api;
use hyperscale_results as results;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value};

const OUTPUT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../app/api-server/src/schemas.json");

fn settings() -> SchemaSettings {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    settings
}

/// The schemas of what a gate reads. A field is optional if it has a default.
fn request_schemas() -> Map<String, Value> {
    let mut generator = settings().for_deserialize().into_generator();
    generator.subschema_for::<api::Cancellation>();
    generator.subschema_for::<api::Directive>();
    generator.subschema_for::<api::Draft>();
    generator.subschema_for::<api::Letters>();
    generator.subschema_for::<api::NewToken>();
    generator.subschema_for::<api::NodeRef>();
    generator.subschema_for::<api::Note>();
    generator.subschema_for::<api::Resize>();
    generator.subschema_for::<api::Steering>();
    generator.subschema_for::<api::Submission>();
    generator.subschema_for::<api::TokenRevocation>();
    generator.subschema_for::<backups::Archive>();
    generator.subschema_for::<results::ClientVerdict>();

    simplify::simplified(&generator.take_definitions(true))
}

/// The schemas of what a gate writes. A field is optional only if the gate can omit it.
fn response_schemas() -> Map<String, Value> {
    let mut generator = settings().for_serialize().into_generator();
    generator.subschema_for::<api::Accepted>();
    generator.subschema_for::<api::Checked>();
    generator.subschema_for::<api::ClusterView>();
    generator.subschema_for::<api::CreatedToken>();
    generator.subschema_for::<api::DatacenterView>();
    generator.subschema_for::<api::JobView>();
    generator.subschema_for::<api::KnownTest>();
    generator.subschema_for::<api::NodeView>();
    generator.subschema_for::<api::Page>();
    generator.subschema_for::<api::Problem>();
    generator.subschema_for::<api::StoredTest>();
    generator.subschema_for::<backups::Restored>();
    generator.subschema_for::<results::ChartWindow>();
    generator.subschema_for::<results::JobResult>();
    generator.subschema_for::<results::LiveView>();

    let mut schemas = simplify::simplified(&generator.take_definitions(true));
    schemas.values_mut().for_each(simplify::forbid_null_in_omitted_fields);
    schemas
}

fn schemas_as_json() -> String {
    let mut schemas = BTreeMap::from_iter(request_schemas());
    for (name, schema) in response_schemas() {
        assert!(!schemas.contains_key(&name), "a request and a response both define {name}");
        schemas.insert(name, schema);
    }
    serde_json::to_string_pretty(&schemas).unwrap() + "\n"
}

#[test]
fn the_committed_schemas_are_current() {
    let current = schemas_as_json();
    if env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        fs::write(OUTPUT, &current).unwrap();
    }

    let committed = fs::read_to_string(OUTPUT).unwrap();

    assert!(
        committed == current,
        "schemas.json is outdated; run HYPERSCALE_WRITE_DOCS=1 cargo test -p hyperscale-api \
         --features schemas"
    );
}

#[test]
fn descriptions_contain_no_rustdoc_links() {
    for line in schemas_as_json().lines() {
        let has_link = line.contains("[`") || line.contains("::");

        assert!(!has_link, "API users cannot follow the link in this doc comment: {line}");
    }
}
