//! Details of JMeter and Postman that change what a request sends.

use serde_json::{Value, json};

use super::{JMETER, check};

#[test]
fn the_default_of_a_property_is_trimmed() {
    for call in ["__P(version, v17 )", "__property(version,, v17 )"] {
        let plan = JMETER.replace("${cart}", &format!("${{{call}}}"));

        check(&plan, &["v17"], &["v17 \"", "v17 '"]);
    }
}

#[test]
fn a_second_default_of_a_property_is_listed() {
    let plan = JMETER.replace("${cart}", "${__P(version,v17)}/${__P(version,v18)}");

    let differences = check(&plan, &["v17"], &[]).report.differences();

    assert!(differences.concat().contains("several defaults"), "{differences:?}");
}

fn collection(request: &Value) -> String {
    let collection = json!({
        "info": { "schema": "https://schema.getpostman.com/json/collection/v2.1.0/collection.json" },
        "variable": [
            { "key": "who", "value": "ann" },
            { "key": "base", "value": "http://ann:hunter%4022@a.example" },
        ],
        "item": [{ "name": "read", "request": request }],
    });
    collection.to_string()
}

#[test]
fn credentials_in_a_postman_url_become_basic_authentication() {
    let auth = json!({ "user": "ann", "password": "hunter@22" });
    let urls = [
        json!({ "protocol": "http", "auth": auth, "host": ["a", "example"], "path": ["a"] }),
        json!("http://{{who}}:hunter%4022@a.example/a"),
        json!("ann:hunter%4022@a.example/a"),
        json!("{{base}}/a"),
    ];

    for url in urls {
        let found = check(&collection(&json!({ "url": url })), &["basic", "get: /a"], &["hunter"]);

        assert_eq!(found.secrets.values().collect::<Vec<_>>(), ["hunter@22"], "{url}");
    }
}

#[test]
fn an_authorization_header_replaces_the_credentials_in_a_postman_url() {
    let request = json!({
        "url": "http://ann:hunter22@a.example/a",
        "header": [{ "key": "Authorization", "value": "Bearer Zt93Kq81Lm27" }],
    });

    check(&collection(&request), &["bearer"], &["basic"]);
}
