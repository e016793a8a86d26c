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
