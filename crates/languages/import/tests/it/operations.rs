//! The order, IDs, and selection of OpenAPI operations.

use hyperscale_import::{Options, Replayed, import};
use hyperscale_plan::WholeExchange;

use super::{OPTIONS, check};

const BOXES: &str = "openapi: 3.0.0
servers: [ url: 'http://a.example' ]
paths:
  /boxes:
    get: {}
    delete: {}
  /boxes/{box_id}/label:
    get: {}
    delete: {}
  /boxes/{id}:
    parameters: [ { name: id, in: path, required: true, example: blue } ]
    get: {}
    put: { responses: { '201': {} } }
";

#[test]
fn a_creating_put_precedes_the_operations_that_use_its_object() {
    let found = check(BOXES, &["get: /boxes/blue/label"], &[]);

    let places: Vec<&str> = found.places.iter().map(|(_, place)| place.as_str()).collect();
    assert_eq!(places[1..4], ["PUT /boxes/{id}", "GET /boxes/{box_id}/label", "GET /boxes/{id}"]);
}

#[test]
fn the_deletion_of_a_collection_is_left_out_and_listed() {
    let has = ["--allow-deletes", "(DELETE /boxes)", "delete: /boxes/blue/label"];

    check(BOXES, &has, &["delete: /boxes\n"]);
}

#[test]
fn an_id_from_a_real_list_is_read_but_never_written() {
    let document = BOXES.replace("put:", "patch:");
    let exchange = WholeExchange {
        head: b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n".to_vec(),
        body: br#"{"data":[{"id":"red"}]}"#.to_vec(),
        ..WholeExchange::default()
    };
    let place = "GET /boxes".to_owned();
    let sessions = [vec![Replayed { step: String::new(), place, has_passed: true, exchange }]];

    let found = import(document.as_bytes(), &Options { sessions: &sessions, ..OPTIONS }).unwrap();

    assert!(found.text.contains("$.data[0].id"), "{}", found.text);
    assert!(found.text.contains("patch: /boxes/blue"), "{}", found.text);
}

const ORDERS: &str = "openapi: 3.0.0
servers: [ url: 'http://a.example' ]
paths:
  /orders:
    post: { responses: { '201': {} } }
  /orders/{id}:
    get: {}
";

#[test]
fn an_id_is_captured_from_a_declared_location_header() {
    let document = ORDERS.replace("'201': {}", "'201': { headers: { Location: {} } }");

    check(&document, &["header: location", "regex:", "/orders/${"], &["/orders/1"]);
}

#[test]
fn an_id_is_learned_only_from_a_real_location_in_the_collection() {
    for (location, captures) in [("http://a.example/orders/7/?a=b", 1), ("7", 1), ("/jobs/7", 0)] {
        let head = format!("HTTP/1.1 201 Created\r\nLocation: {location}\r\n").into_bytes();
        let exchange = WholeExchange { head, ..WholeExchange::default() };
        let place = "POST /orders".to_owned();
        let sessions = [vec![Replayed { step: String::new(), place, has_passed: true, exchange }]];

        let found = import(ORDERS.as_bytes(), &Options { sessions: &sessions, ..OPTIONS }).unwrap();

        assert_eq!(found.report.confirmed_captures.len(), captures, "{location}: {}", found.text);
    }
}
