//! Recordings of the three browsers, and what replays add to them.

use hyperscale_import::{Imported, Options, Replayed, import};
use hyperscale_plan::WholeExchange;
use serde_json::{Value, json};

use super::{OPTIONS, check, compiles};

/// `request` is a method and a path, and maybe a form. A response that begins with `{` is JSON.
fn entry(request: &str, response: &str) -> Value {
    let words: Vec<&str> = request.split(' ').collect();
    let kind = if response.starts_with('{') { "application/json" } else { "text/html" };
    let form = words
        .get(2)
        .map(|it| json!({ "mimeType": "application/x-www-form-urlencoded", "text": it }));
    json!({
        "request": { "method": words[0], "url": format!("http://a.example{}", words[1]), "postData": form },
        "response": { "status": 200, "headers": [{ "name": "content-type", "value": kind }], "content": { "text": response } },
    })
}

fn har(exchanges: &[(&str, &str)]) -> String {
    let entries: Vec<Value> =
        exchanges.iter().map(|(request, response)| entry(request, response)).collect();
    json!({ "log": { "entries": entries } }).to_string()
}

fn after_replay(recording: &str, exchanges: &[(&str, &str)]) -> Imported {
    let replayed = |((request, response), number): (&(&str, &str), usize)| {
        let words: Vec<&str> = request.split(' ').collect();
        let kind = if response.starts_with('{') { "application/json" } else { "text/html" };
        let form = "content-type: application/x-www-form-urlencoded";
        let exchange = WholeExchange {
            request: format!(
                "{} {} HTTP/1.1\r\n{form}\r\n\r\n{}",
                words[0],
                words[1],
                words.get(2).unwrap_or(&"")
            )
            .into(),
            url: format!("http://a.example{}", words[1]),
            head: format!("HTTP/1.1 200 OK\r\ncontent-type: {kind}\r\n\r\n").into(),
            body: (*response).into(),
        };
        Replayed {
            step: format!("step {number}"),
            place: format!("entry {number}"),
            has_passed: true,
            exchange,
        }
    };
    let sessions = [exchanges.iter().zip(1..).map(replayed).collect()];
    let found = import(recording.as_bytes(), &Options { sessions: &sessions, ..OPTIONS }).unwrap();
    compiles(&found).unwrap();
    found
}

#[test]
fn a_redirect_of_safari_keeps_its_place_and_its_lost_body_is_listed() {
    let found =
        check(include_str!("inputs/safari-redirect.har"), &["redirects: 1"], &["get: /done"]);

    assert!(found.text.find("get: /form") < found.text.find("post: /submit"), "{}", found.text);
    assert!(found.report.differences()[0].contains("lacks the body"), "{}", found.text);
}

#[test]
fn cookies_that_safari_joins_come_from_the_jar() {
    check(include_str!("inputs/safari-cookies.har"), &[], &["cookie:", "older than"]);
}

#[test]
fn the_target_is_never_a_beacon() {
    let has = ["default: \"http://127.0.0.1:39649\"", "get: /a", "get: /b"];
    check(include_str!("inputs/firefox-first.har"), &has, &["/beacon"]);

    let beacons = har(&[("GET /", "<p>shop</p>"), ("POST :9/hit", ""), ("POST :9/hit", "")]);
    check(&beacons, &["default: \"http://a.example\""], &[]);
}

#[test]
fn a_response_from_the_cache_is_not_requested() {
    check(include_str!("inputs/chrome-cache.har"), &["cache (1 request)"], &["/api/conf"]);
}

#[test]
fn a_link_with_an_id_is_captured() {
    check(include_str!("inputs/redirect.har"), &["json: $.redirect"], &["/issues/1"]);
}

#[test]
fn a_short_token_and_the_id_in_a_hidden_field_are_captured() {
    let has = ["/api/posts/${post_id}", "${int(post_id)}", "${x_wp_nonce}"];
    for token in ["ca3712695e", "0123456789", "abcdefabcd", "aaaaa00000"] {
        let found =
            check(&include_str!("inputs/nonce.har").replace("ca3712695e", token), &has, &[token]);
        assert!(found.secrets.is_empty());
    }
}

#[test]
fn a_hidden_field_is_found_behind_other_pages_and_a_date_in_a_link_is_no_id() {
    let page = "<input type='hidden' name='post_ID' value='4'><a href='/2026/12/28/hello'>";
    let others = [("GET /a", "<p>"), ("GET /b", "<p>"), ("GET /2026/12/28/hello", "<p>")];
    let recording =
        har(&[&[("GET /", page)], &others[..], &[("POST /save post_ID=4", "<p>")]].concat());

    check(&recording, &["${post_id}", "get: /2026/12/28/hello"], &[]);
}

#[cfg(feature = "slow-tests")]
#[test]
fn each_of_a_thousand_chained_ids_is_captured() {
    let link = |at: usize| {
        entry(&format!("POST /items/{}", 5_000 + at), &format!("{{\"id\":{}}}", 5_001 + at))
    };
    let recording = json!({ "log": { "entries": (0..=1_000).map(link).collect::<Vec<_>>() } });

    assert_eq!(check(&recording.to_string(), &[], &["/items/5999"]).report.captures, 1_000);
}

#[test]
fn a_value_that_a_replay_shows_to_be_new_is_captured_and_named() {
    let recording =
        har(&[("GET /doc", r#"{"version":3,"size":2}"#), ("POST /save version=3&size=2", "{}")]);
    check(&recording, &["version: \"3\""], &[]);

    let found = after_replay(
        &recording,
        &[("GET /doc", r#"{"version":4,"size":2}"#), ("POST /save version=3&size=2", "{}")],
    );

    assert!(
        found.text.contains("json: $.version") && found.text.contains("size: \"2\""),
        "{}",
        found.text
    );
    assert_eq!(found.report.confirmed_captures, ["the value of `version` (entry 2)"]);
    let fault = "step 2: the value of `version` is sent as recorded, but the response of step 1 has a new one; \
                 capture it there with `json: $.version`";
    assert_eq!(found.report.replay_failures, [fault]);
}

#[test]
fn an_id_is_not_captured_from_another_field_that_was_equal_by_chance() {
    let read_item = ("GET /items/4813", "{}");
    let recording = har(&[("GET /items", r#"{"id":4813,"total":4813}"#), read_item]);

    let found =
        after_replay(&recording, &[("GET /items", r#"{"id":4813,"total":5120}"#), read_item]);

    assert!(found.text.contains("json: $.id"), "{}", found.text);
    assert!(!found.text.contains("regex:"), "{}", found.text);
    assert!(found.report.replay_failures.is_empty(), "{:?}", found.report.replay_failures);
}

#[test]
fn an_item_that_has_only_moved_within_a_list_stays() {
    let list = |ids: &[u8]| {
        ids.iter().map(|id| format!("<a href='/item/{id}'>")).collect::<Vec<_>>().concat()
    };
    let recording = har(&[("GET /", &list(&[1, 2, 3])), ("GET /item/2", "<p>")]);

    let found =
        after_replay(&recording, &[("GET /", &list(&[9, 1, 2, 3])), ("GET /item/2", "<p>")]);

    assert!(
        found.text.contains("get: /item/2") && found.report.replay_failures.is_empty(),
        "{}",
        found.text
    );
}

#[test]
fn a_replayed_response_of_another_form_is_a_fault() {
    let recording = har(&[("GET /a", r#"{"cart":1}"#), ("GET /b", "{}")]);

    let found = after_replay(&recording, &[("GET /a", r#"{"error":1}"#), ("GET /b", "<p>Log in")]);

    let faults = [
        "step 1: the response lacks `cart`, which the recorded one has",
        "step 2: the response is not application/json, as the recorded one is",
    ];
    assert_eq!(found.report.replay_failures, faults);
}

#[test]
fn a_new_id_is_captured_wherever_a_request_has_it() {
    for (request, has) in [
        ("POST /save/48213.json", "}.json"),
        ("POST /save?ids=48213,5", "},5"),
        ("POST /save ref=order-48213", "order-${"),
        ("POST /save qty[48213]=2", "qty%5B${"),
        ("POST /save data={\"order\":48213}", "\"order\":${"),
        ("POST /save order=48213", "order: \"${"),
    ] {
        let recording = har(&[("GET /new", r#"{"id":48213}"#), (request, "{}")]);

        let found = after_replay(&recording, &[("GET /new", r#"{"id":48215}"#), (request, "{}")]);

        assert!(found.text.contains(has) && !found.text.contains("48213"), "{}", found.text);
        assert_eq!(found.report.replay_failures.len(), 1, "{request}");
    }
}

#[test]
fn an_id_as_a_key_and_a_short_etag_are_captured() {
    let (mut first, mut second) =
        (entry("GET /new", r#"{"id":"c4a1f09b7e2d4c58"}"#), entry("PUT /save", "{}"));
    first["response"]["headers"][0] = json!({ "name": "etag", "value": "\"3\"" });
    second["request"]["headers"] = json!([{ "name": "if-match", "value": "\"3\"" }]);
    second["request"]["postData"] =
        json!({ "mimeType": "application/json", "text": r#"{"qty":{"c4a1f09b7e2d4c58":2}}"# });

    check(
        &json!({ "log": { "entries": [first, second] } }).to_string(),
        &["header: etag", "json: $.id"],
        &["c4a1"],
    );
}

#[test]
fn a_single_digit_under_another_name_is_a_doubt_unless_it_is_an_amount() {
    let request = "POST /save base=1&qty=1";
    let recording = har(&[("GET /doc", r#"{"version":1}"#), (request, "{}")]);

    let found = after_replay(&recording, &[("GET /doc", r#"{"version":3}"#), (request, "{}")]);

    let doubt = "the value of `base` is sent as recorded, but may be `json: $.version` of entry 1, which has changed (entry 2)";
    assert_eq!((found.report.captures, found.report.differences()), (0, vec![doubt.to_owned()]));
}

#[test]
fn what_a_user_has_chosen_is_not_captured() {
    for (request, recorded, live) in [
        ("POST /a checkin=2026-12-24", r#"{"last":"2026-12-24"}"#, r#"{"last":"2026-12-30"}"#),
        ("POST /a quantity=250", r#"{"quantity":250}"#, r#"{"quantity":253}"#),
        (
            "POST /a sku=S-88231",
            r#"{"all":[{"sku":"S-88231"}]}"#,
            r#"{"all":[{"sku":"S-1"},{"sku":"S-88231"}]}"#,
        ),
    ] {
        let recording = har(&[("GET /", recorded), (request, "{}")]);

        let found = after_replay(&recording, &[("GET /", live), (request, "{}")]);

        assert_eq!(
            (found.report.captures, found.report.replay_failures.len()),
            (0, 0),
            "{}",
            found.text
        );
    }
}

#[test]
fn an_id_from_a_list_that_grows_is_a_doubt_and_an_empty_token_a_fault() {
    let (request, list) =
        ("POST /items/41 ticket=c4a1f09b7e2d4c58", r#""items":[{"id":40},{"id":41}"#);
    let recording =
        har(&[("GET /", &format!(r#"{{"ticket":"c4a1f09b7e2d4c58",{list}]}}"#)), (request, "{}")]);
    let live = format!(r#"{{"ticket":null,{list},{{"id":42}}]}}"#);

    let found = after_replay(&recording, &[("GET /", &live), ("POST /items/41 ticket=", "{}")]);

    assert!(found.report.inconclusive_values[0].contains("a list that changes"), "{}", found.text);
    assert_eq!(
        found.report.replay_failures,
        ["step 1: `json: $.ticket` is empty, although the recording has a value"]
    );
}

#[test]
fn a_websocket_keeps_its_bearer_token() {
    let header = json!({ "name": "Authorization", "value": "Bearer abcdefgh12345678" });
    let handshake = json!({
        "request": { "method": "GET", "url": "ws://a.example/chat", "headers": [header] },
        "response": { "status": 101 },
    });
    let recording = json!({ "log": { "entries": [handshake] } }).to_string();

    check(&recording, &["connect:", "bearer:", "${secrets.token}"], &["abcdefgh"]);
}

#[test]
fn a_websocket_keeps_its_headers_and_its_subprotocols_are_listed() {
    let headers = json!([
        { "name": "Authorization", "value": "Token abcdefgh12345678" },
        { "name": "X-Tenant", "value": "blue" },
        { "name": "Upgrade", "value": "websocket" },
        { "name": "Sec-WebSocket-Protocol", "value": "chat" },
    ]);
    let handshake = json!({
        "request": { "method": "GET", "url": "ws://a.example/chat", "headers": headers },
        "response": { "status": 101 },
    });
    let recording = json!({ "log": { "entries": [handshake] } }).to_string();

    let has = ["authorization:", "${secrets.", "x-tenant: blue", "left out: the subprotocols"];
    check(&recording, &has, &["abcdefgh", "upgrade:", "sec-websocket"]);
}

#[test]
fn a_doubt_about_a_captured_value_names_its_capture() {
    let item = ("POST /save?item_id=S-88231", "{}");
    let recording = har(&[("POST /items", r#"{"id":"S-88231","last":"S-88231"}"#), item]);

    let found =
        after_replay(&recording, &[("POST /items", r#"{"id":"S-88231","last":"S-88239"}"#), item]);

    let doubt = "is captured with `json: $.id`, but may be `json: $.last`";
    assert!(found.report.inconclusive_values[0].contains(doubt), "{}", found.text);
    assert!(found.text.contains("${item_id}"), "{}", found.text);
}
