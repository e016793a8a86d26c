//! Generates the OpenAPI document from the table of operations and the schemas of their bodies.

use axum::Json;
use serde_json::{Map, Value, json};

use crate::operations::{Content, OPERATIONS, Operation, Success};
use crate::tokens::Access;

/// The OpenAPI 3.1 document of the API.
#[must_use]
pub fn document() -> Value {
    let schemas = schemas();
    // The path parameter `{job}` has the same schema as the ID in a job's description.
    let job_id_schema = &schemas["JobView"]["properties"]["job"];

    let mut paths = Map::new();
    for operation in OPERATIONS {
        let path = paths.entry(operation.path).or_insert_with(|| json!({}));
        path[operation.method] = describe_operation(operation, job_id_schema);
    }

    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Hyperscale",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The HTTP API of a gate. Errors have the content type \
                            `application/problem+json` and a stable `type`. Every operation \
                            needs a token, except for the health probes.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

pub(crate) async fn serve() -> Json<Value> {
    Json(document())
}

/// The schemas that `crates/core/api/tests/schemas` derives from the request and response types.
#[expect(clippy::expect_used, reason = "the file is part of the program, and tests parse it")]
fn schemas() -> Value {
    serde_json::from_str(include_str!("schemas.json")).expect("schemas.json is valid JSON")
}

/// Builds the Operation Object of OpenAPI for a row in the table of operations.
fn describe_operation(operation: &Operation, job_id_schema: &Value) -> Value {
    let mut described = json!({
        "operationId": operation.id,
        "summary": operation.summary,
        "responses": describe_responses(operation),
    });

    // An operation that needs no access level is public, which an empty `security` expresses.
    if let Some(access) = operation.needs {
        // This extension documents the lowest access level that the token must have.
        described["x-role"] = json!(role_name(access));
        described["security"] = json!([{ "token": [] }]);
    } else {
        described["security"] = json!([]);
    }

    let parameters = describe_parameters(operation, job_id_schema);
    if !parameters.is_empty() {
        described["parameters"] = json!(parameters);
    }
    // `body` is the name of the request's schema in `schemas.json`.
    if let Some(name) = operation.body {
        described["requestBody"] = json!({
            // A job can be cancelled without a body.
            "required": operation.id != "cancel_job",
            "content": { "application/json": { "schema": reference(name) } },
        });
    }
    described
}

/// Describes the successful response and the errors of an operation, by status code.
fn describe_responses(operation: &Operation) -> Map<String, Value> {
    let mut responses = Map::new();
    responses.insert(operation.response.status.to_string(), describe_success(&operation.response));

    let problem = json!({
        "description": "Error.",
        "content": { "application/problem+json": { "schema": reference("Problem") } },
    });
    if operation.is_limited {
        let mut too_fast = problem.clone();
        too_fast["description"] = json!("This client sent too many requests for this operation.");
        too_fast["headers"] = json!({
            "retry-after": {
                "description": "Number of seconds to wait before the next request.",
                "schema": { "type": "integer", "minimum": 1 },
            },
        });
        responses.insert("429".to_owned(), too_fast);
    }

    // The health check has no failure of its own, and the probes explain theirs in plain text.
    match operation.id {
        "health" => {}
        "liveness" | "readiness" => {
            let failed = json!({ "description": "The reason.", "content": { "text/plain": {} } });
            responses.insert("503".to_owned(), failed);
        }
        _ => {
            responses.insert("default".to_owned(), problem);
        }
    }
    responses
}

fn describe_success(success: &Success) -> Value {
    let content = match success.content {
        Content::Nothing => return json!({ "description": success.text }),
        Content::Json(name) => json!({ "application/json": { "schema": reference(name) } }),
        Content::List(name) => json!({
            "application/json": { "schema": { "type": "array", "items": reference(name) } },
        }),
        Content::Other(media_type) => json!({ media_type: {} }),
    };
    json!({ "description": success.text, "content": content })
}

/// Describes the parameters in the path, the query, and the headers.
fn describe_parameters(operation: &Operation, job_id_schema: &Value) -> Vec<Value> {
    let mut parameters = Vec::new();
    if operation.path.contains("{job}") {
        parameters.push(json!({
            "name": "job", "in": "path", "required": true, "schema": job_id_schema,
        }));
    }
    for (name, doc) in operation.query {
        let schema = json!({ "type": "string" });
        let described =
            json!({ "name": name, "in": "query", "description": doc, "schema": schema });
        parameters.push(described);
    }
    if operation.id == "follow_events" {
        parameters.push(json!({
            "name": "Last-Event-ID", "in": "header", "schema": { "type": "integer" },
        }));
    }
    parameters
}

const fn role_name(access: Access) -> &'static str {
    match access {
        Access::View => "view",
        Access::Run => "run",
        Access::Admin => "admin",
    }
}

fn reference(schema_name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{schema_name}") })
}
