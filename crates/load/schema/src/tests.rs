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

#[test]
fn a_misspelled_keyword_is_refused_wherever_a_schema_has_it() {
    let cases = [
        (json!({ "type": "object", "requried": ["id"] }), "required"),
        (json!({ "type": "object", "propertys": {} }), "properties"),
        (json!({ "properties": { "tags": { "minitems": 1 } } }), "minItems"),
        (
            json!({ "allOf": [{ "items": { "additional_properties": false } }] }),
            "additionalProperties",
        ),
        (json!({ "$ref": "#/$defs/id", "$defs": { "id": { "tpye": "integer" } } }), "type"),
        (json!({ "items": { "ref": "other.json" } }), "$ref"),
        (json!({ "$ref": "other.json#/Price" }), "minimum"),
    ];
    let mut read = |_: &str| Ok(json!({ "Price": { "minimun": 0 } }));

    for (schema, meant) in cases {
        let message = Contract::of_schema(schema, &mut read).unwrap_err().to_string();
        assert!(message.contains(&format!("write `{meant}`")), "{message}");
    }
}

#[test]
fn names_of_properties_and_annotations_are_not_taken_for_keywords() {
    let schema = json!({
        "title": "Order", "note": "", "x-types": "", "examples": [{ "requried": 1 }],
        "properties": { "item": { "const": { "tpye": 1 } }, "types": { "$ref": "all.json#/Item" } },
    });
    let mut read = |_: &str| Ok(json!({ "Item": { "type": "string", "readOnly": true } }));

    Contract::of_schema(schema, &mut read).unwrap();
}

/// The contract of an operation with this response for the status 200, and an undescribed 404.
fn contract_with(response: &Value) -> Result<Contract, OperationError> {
    let responses = json!({ "200": response, "404": { "description": "not found" } });
    let document = json!({ "paths": { "/": { "get": { "responses": responses } } } });
    Operation::all(&document)[0].contract()
}

#[test]
fn an_operation_that_would_not_check_its_data_is_refused() {
    let object = json!({ "type": "object" });
    let cases = [
        (json!({ "content": { "application/json": { "shema": object } } }), "write `schema`"),
        (json!({ "contnet": { "application/json": { "schema": object } } }), "write `content`"),
        (json!({ "schema": { "type": "object", "requried": ["id"] } }), "write `required`"),
        (json!({ "content": { "application/json": {} } }), "has no schema for a JSON body"),
        (json!({ "content": { "application/xml": { "schema": object } } }), "has no schema"),
    ];

    for (response, words) in cases {
        let message = contract_with(&response).unwrap_err().to_string();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn a_body_that_the_operation_does_not_describe_is_a_mismatch() {
    let without_content = contract_with(&json!({ "description": "a pet" })).unwrap();
    let image = contract_with(&json!({ "content": { "image/*": {} } })).unwrap();

    assert!(mismatch(&without_content, 200, "{}").unwrap().contains("describes no body"));
    assert_eq!(mismatch(&without_content, 200, ""), None);
    assert_eq!(mismatch(&without_content, 404, "{}"), None);

    assert!(mismatch(&image, 200, "{}").unwrap().contains("`application/json`"));
    Validator::new(&image).unwrap().validate(200, "image/png", "PNG").unwrap();
}
