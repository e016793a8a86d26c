//! Converts the objects of the DevTools Protocol into those of HAR 1.2.
//!
//! Other tools reject a file that lacks a required field. The `Fetch` domain reports neither the
//! HTTP version nor the sizes on the wire, so these fields are written as unknown.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::calendar;
use serde_json::{Value, json};

const UNKNOWN_SIZE: i64 = -1;

pub(super) fn serialize(mut entries: Vec<Value>) -> Vec<u8> {
    // The `set-cookie` headers are added after their response, so they are complete only now.
    for entry in &mut entries {
        let response = &mut entry["response"];
        let lines = header_values(&response["headers"], "set-cookie");
        response["cookies"] = cookies(lines.filter_map(|line| line.split(';').next()));
    }

    let creator = json!({ "name": "Hyperscale", "version": env!("CARGO_PKG_VERSION") });
    let mut archive = json!({ "log": { "version": "1.2", "creator": creator } });
    archive["log"]["entries"] = Value::Array(entries);
    archive.to_string().into_bytes()
}

/// Returns the entry for a request. Its status is 0 until it gets a response.
pub(super) fn new_entry(started_ms: i64, event: &Value) -> Value {
    json!({
        "startedDateTime": calendar::format(started_ms, "%FT%T.%LZ"),
        "time": 0,
        "_resourceType": event["resourceType"].as_str().unwrap_or_default().to_lowercase(),
        "request": har_request(&event["request"]),
        "response": har_response(&Value::Null),
        "cache": {},
        "timings": { "send": 0, "wait": 0, "receive": 0 },
    })
}

pub(super) fn set_response(entry: &mut Value, event: &Value, elapsed_ms: i64) {
    // The system's clock can be set back, but HAR allows no negative time.
    let elapsed_ms = elapsed_ms.max(0);
    entry["time"] = elapsed_ms.into();
    entry["timings"]["wait"] = elapsed_ms.into();
    entry["response"] = har_response(event);
}

/// Adds the result of `Fetch.getResponseBody` to the `content` of a response.
pub(super) fn set_body(content: &mut Value, result: &Value) {
    let Some(text) = result["body"].as_str() else {
        // For a nonzero size without a text, the import reports that the body is missing.
        content["size"] = 1.into();
        content["comment"] = "The browser did not provide the body or its size.".into();
        return;
    };

    content["text"] = text.into();
    if result["base64Encoded"] == true {
        content["encoding"] = "base64".into();
        content["size"] = (text.trim_end_matches('=').len() * 3 / 4).into();
    } else {
        content["size"] = text.len().into();
    }
}

/// Returns the value of a header in a list of names and values, or an empty string.
pub(super) fn header<'a>(headers: &'a Value, wanted: &str) -> &'a str {
    header_values(headers, wanted).next().unwrap_or_default()
}

fn header_values<'a>(headers: &'a Value, wanted: &str) -> impl Iterator<Item = &'a str> {
    let headers = headers.as_array().into_iter().flatten();
    let found = headers.filter(move |header| {
        header["name"].as_str().is_some_and(|name| name.eq_ignore_ascii_case(wanted))
    });
    found.filter_map(|header| header["value"].as_str())
}

fn har_request(request: &Value) -> Value {
    let headers = request["headers"].as_object().into_iter().flatten();
    let headers: Value =
        headers.map(|(name, value)| json!({ "name": name, "value": value })).collect();
    let query = request["url"].as_str().and_then(|url| url.split_once('?'));
    let query: Value = url::form_urlencoded::parse(query.map_or("", |(_, query)| query).as_bytes())
        .map(|(name, value)| json!({ "name": name, "value": value }))
        .collect();

    let mut converted = json!({
        "method": request["method"],
        "url": request["url"],
        "httpVersion": "",
        "cookies": cookies(header(&headers, "cookie").split(';')),
        "headers": headers,
        "queryString": query,
        "headersSize": UNKNOWN_SIZE,
        "bodySize": UNKNOWN_SIZE,
    });

    if request["hasPostData"] == true {
        converted["postData"] = har_post_data(request, header(&headers, "content-type"));
        // The import detects a missing body by this header.
        if converted["postData"]["text"].as_str().is_some_and(str::is_empty)
            && let Some(headers) = converted["headers"].as_array_mut()
        {
            headers.push(json!({ "name": "content-length", "value": "unknown" }));
        }
    }
    converted
}

fn har_post_data(request: &Value, content_type: &str) -> Value {
    let parts = request["postDataEntries"].as_array().into_iter().flatten();
    let parts = parts.filter_map(|part| STANDARD.decode(part["bytes"].as_str()?).ok());

    let mut data = match String::from_utf8(parts.flatten().collect()) {
        Ok(text) => json!({ "text": text }),
        // HAR has no field for a request's encoding, and custom fields start with an underscore.
        Err(binary) => json!({ "text": STANDARD.encode(binary.as_bytes()), "_encoding": "base64" }),
    };
    data["mimeType"] = content_type.into();
    data
}

fn har_response(event: &Value) -> Value {
    let headers = Value::Array(event["responseHeaders"].as_array().cloned().unwrap_or_default());
    json!({
        "status": event["responseStatusCode"].as_u64().unwrap_or(0),
        "statusText": event["responseStatusText"].as_str().unwrap_or_default(),
        "httpVersion": "",
        "headers": headers,
        "content": { "size": 0, "mimeType": header(&headers, "content-type") },
        "redirectURL": header(&headers, "location"),
        "headersSize": UNKNOWN_SIZE,
        "bodySize": UNKNOWN_SIZE,
    })
}

/// Converts strings of the form `name=value` into a list of cookies.
fn cookies<'a>(pairs: impl Iterator<Item = &'a str>) -> Value {
    let pairs = pairs.filter_map(|pair| pair.trim().split_once('='));
    pairs.map(|(name, value)| json!({ "name": name, "value": value })).collect()
}
