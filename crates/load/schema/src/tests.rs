use serde_json::{Value, json};

use super::*;

fn without_files(path: &str) -> Result<Value, String> {
    Err(format!("there is no {path}"))
}

fn mismatch(contract: &Contract, status: u16, body: &str) -> Option<String> {
    let result = Validator::new(contract).unwrap().validate(status, "application/json", body);
    result.err().map(|mismatch| mismatch.to_string())
}

#[test]
fn a_mismatch_names_the_path_that_is_wrong() {
    let item = json!({
        "required": ["price"],
        "properties": {
            "price": { "type": "number" },
            "e-mail": { "format": "email" },
            "size": { "anyOf": [{ "type": "string" }, { "type": "integer" }] },
        },
    });
    let schema = json!({ "type": "object", "properties": { "items": { "items": item } } });
    let contract = Contract::of_schema(schema, &mut without_files).unwrap();

    let cases = [
        (
            r#"{"items": [{"price": 1}, {"price": "2"}]}"#,
            "$.items[1].price: expected number, found string",
        ),
        (r#"{"items": [{}]}"#, "$.items[0]: it lacks `price`"),
        (r#"{"items": [{"price": 1, "e-mail": "ann"}]}"#, r#"$.items[0]["e-mail"]: "#),
        (r#"{"items": [{"price": 1, "size": true}]}"#, "$.items[0].size: it matches none"),
        ("[]", "$: expected object, found array"),
        ("<html>", "the body is not JSON"),
        ("", "the body is not JSON"),
    ];
    for (body, start) in cases {
        let found = mismatch(&contract, 200, body).unwrap();
        assert!(found.starts_with(start), "{body}: {found}");
    }
    assert_eq!(mismatch(&contract, 200, r#"{"items": [{"price": 1.5, "size": 3}]}"#), None);
}

#[test]
fn references_lead_to_files_beside_the_schema() {
    for id in [None, Some("https://shop.test/schemas/order.json")] {
        let mut schema = json!({ "properties": { "total": { "$ref": "../common/my%20money.json#/$defs/amount" } } });
        if let Some(id) = id {
            schema["$id"] = id.into();
        }
        let mut read = |path: &str| match path {
            "../common/my money.json" => {
                Ok(json!({ "$defs": { "amount": { "$ref": "number.json" } } }))
            }
            "../common/number.json" => Ok(json!({ "type": "number" })),
            other => without_files(other),
        };

        let contract = Contract::of_schema(schema, &mut read).unwrap();

        assert!(mismatch(&contract, 200, r#"{"total": "1"}"#).unwrap().starts_with("$.total"));
    }
}

#[test]
fn a_schema_that_cannot_be_used_is_refused_with_the_cause() {
    let cases = [
        (
            json!({ "$ref": "https://shop.test/a.json" }),
            "https://shop.test/a.json, which is never downloaded",
        ),
        (json!({ "$ref": "a.json" }), "`a.json`: there is no a.json"),
        (json!({ "$ref": "#/$defs/gone" }), "in #/$defs/gone not found"),
        (json!({ "properties": { "id": { "type": "int" } } }), "$.properties.id.type"),
        (json!({ "id": 1, "requierd": ["id"] }), "every response would match"),
        (json!({ "pattern": "^(?=a)" }), "^(?=a)"),
    ];
    for (schema, words) in cases {
        let message = Contract::of_schema(schema, &mut without_files).unwrap_err().to_string();
        assert!(message.contains(words), "{message}");
    }
}

fn pets() -> Value {
    let body = |schema: Value| json!({ "content": { "application/json": { "schema": schema } } });
    json!({
        "openapi": "3.0.3",
        "paths": {
            "/": { "get": { "operationId": "home" } },
            "/pets/mine": { "get": { "operationId": "mine" } },
            "/pets/{id}": { "get": { "operationId": "pet", "responses": {
                "200": body(json!({ "$ref": "#/components/schemas/Pet" })),
                "204": { "description": "no body" },
                "4XX": body(json!({ "required": ["error"] })),
            } } },
        },
        "components": { "schemas": {
            "Broken": { "$ref": "#/nothing" },
            "Pet": {
                "type": "object",
                "required": ["id", "password"],
                "properties": {
                    "id": { "type": "integer", "format": "int64", "minimum": 0, "exclusiveMinimum": true },
                    "password": { "type": "string", "writeOnly": true },
                    "kind": { "type": "string", "enum": ["cat"], "nullable": true },
                    "mother": { "allOf": [{ "$ref": "#/components/schemas/Pet" }], "nullable": true },
                },
            },
        } },
    })
}

#[test]
fn a_response_is_checked_against_the_schema_of_its_status() {
    let contract = Operation::called_by(&pets(), "GET", "/pets/7").unwrap().contract().unwrap();

    let cases = [
        (200, r#"{"id": 1, "kind": null, "mother": {"id": 2, "mother": null}}"#, None),
        (200, r#"{"id": 1, "mother": {"id": 0}}"#, Some("$.mother.id")),
        (200, r#"{"id": 1, "kind": 5}"#, Some("$.kind: expected string")),
        (200, r#"{"id": null}"#, Some("$.id")),
        (204, "", None),
        (404, r#"{"error": "gone"}"#, None),
        (404, r#"{"id": 1}"#, Some("$: it lacks `error`")),
        (201, r#"{"id": 1}"#, Some("the operation does not list the status 201")),
    ];
    for (status, body, start) in cases {
        let found = mismatch(&contract, status, body);
        assert_eq!(found.is_some(), start.is_some(), "{body}: {found:?}");
        assert!(found.unwrap_or_default().starts_with(start.unwrap_or_default()), "{body}");
    }
}

#[test]
fn a_request_finds_its_operation() {
    let document = pets();
    let cases = [
        ("GET", "/pets/{}", Some("pet")),
        ("GET", "http://shop.test/v1/pets/7/?full=1", Some("pet")),
        ("GET", "/pets/mine", Some("mine")),
        ("GET", "/", Some("home")),
        ("GET", "/cats", None),
        ("POST", "/pets/7", None),
    ];
    for (method, url, id) in cases {
        assert_eq!(
            Operation::called_by(&document, method, url).and_then(|found| found.id()),
            id,
            "{url}"
        );
    }
}
