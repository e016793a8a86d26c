//! The HAR files that the recorder writes.

use hyperscale_import::Recorder;
use serde_json::{Value, json};

fn assert_has_fields(object: &Value, names: &str) {
    for name in names.split(' ') {
        assert!(!object[name].is_null(), "no `{name}` in {object}");
    }
}

#[test]
fn redirected_and_unanswered_requests_have_all_fields_that_har_requires() {
    let url = "http://a.example/?q=a+b";
    let paused = |params: Value| json!({ "method": "Fetch.requestPaused", "params": params });
    let request = json!({ "method": "GET", "url": url, "headers": { "Cookie": "a=1; b=2" } });
    let headers = json!([{ "name": "Location", "value": "/next" }]);
    let messages = [
        json!({ "method": "Target.targetCreated", "params": { "targetInfo": { "type": "page" } } }),
        json!({ "id": 3, "result": { "sessionId": "tab" } }),
        paused(json!({ "requestId": "1", "request": request })),
        paused(json!({ "requestId": "1", "responseStatusCode": 302, "responseHeaders": headers })),
        paused(json!({ "requestId": "2", "request": request })),
    ];

    let mut recorder = Recorder::new(url);
    for (now, message) in (0..).zip(&messages) {
        recorder.on_message(now, message).unwrap();
    }
    let har: Value = serde_json::from_slice(&recorder.into_har()).unwrap();

    assert_eq!(har["log"]["version"], "1.2");
    assert_has_fields(&har["log"]["creator"], "name version");
    let entries = &har["log"]["entries"];
    for entry in [&entries[0], &entries[1]] {
        assert_has_fields(entry, "startedDateTime time cache");
        assert_has_fields(&entry["timings"], "send wait receive");
        assert_has_fields(&entry["response"], "status statusText redirectURL");
        assert_has_fields(&entry["response"]["content"], "size mimeType");
        for message in ["request", "response"] {
            assert_has_fields(&entry[message], "httpVersion cookies headers headersSize bodySize");
        }
    }
    assert_eq!(entries[0]["request"]["queryString"], json!([{ "name": "q", "value": "a b" }]));
    assert_eq!(entries[0]["request"]["cookies"][1], json!({ "name": "b", "value": "2" }));
    assert_eq!(entries[0]["response"]["redirectURL"], "/next");
}
