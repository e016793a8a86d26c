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
