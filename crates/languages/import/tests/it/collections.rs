//! Authentication and scripts of Postman collections.

use serde_json::json;

use super::check;

const SCHEMA: &str = "https://schema.getpostman.com/json/collection/v2.1.0/collection.json";

#[test]
fn a_folder_can_inherit_authentication_explicitly() {
    let request = json!({ "name": "list", "request": "http://a.example/" });
    let collection = json!({
        "info": { "schema": SCHEMA },
        "auth": { "type": "bearer", "bearer": [{ "key": "token", "value": "abc" }] },
        "item": [{ "name": "orders", "auth": { "type": "inherit" }, "item": [request] }],
    });

    check(&collection.to_string(), &["bearer:"], &["not translated"]);
}

#[test]
fn a_script_that_runs_as_javascript_declares_no_secrets_and_counts_once() {
    let script = [
        "pm.environment.set('password', 'hunter22');",
        "pm.environment.set('id', pm.variables.replaceIn('{{$guid}}'));",
        "for (let i = 0; i < 2; i++) { pm.environment.set('n', i); }",
    ];
    let event = json!({ "listen": "prerequest", "script": { "exec": script } });
    let request = json!({ "name": "list", "request": "http://a.example/", "event": [event] });
    let collection = json!({ "info": { "schema": SCHEMA }, "item": [request] });

    let found = check(&collection.to_string(), &["function: before_list"], &[]);

    assert!(found.secrets.is_empty(), "{}", found.text);
    assert_eq!(found.report.elements.found, 1);
}

#[test]
fn an_empty_object_after_and_is_not_a_fallback() {
    for (operator, is_captured) in [("||", true), ("??", true), ("&&", false)] {
        // The sandbox lacks this module, so the script cannot run as JavaScript.
        let script = [
            &format!("const cart = pm.response.json().cart {operator} {{}};"),
            "pm.environment.set('id', cart.id);",
            "require('xml2js');",
        ];
        let event = json!({ "listen": "test", "script": { "exec": script } });
        let create = json!({ "name": "create", "request": "http://a.example/", "event": [event] });
        let read = json!({ "name": "read", "request": "http://a.example/{{id}}" });
        let collection = json!({ "info": { "schema": SCHEMA }, "item": [create, read] });

        let found = check(&collection.to_string(), &[], &["function:"]);

        assert_eq!(found.text.contains("$.cart.id"), is_captured, "{}", found.text);
    }
}
