use std::sync::Arc;

use hyperscale_mock_server::{MockServer, Request, Response};
use hyperscale_model::Outcome;
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::TestVu;
use crate::MCP;

const STREAM_HEAD: &str =
    "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n";

/// Starts a server that leaves tool calls and `GET` requests to `respond`. A session's ID is the
/// index of its first request.
fn mcp_server(respond: impl Fn(&Request) -> Response + Send + Sync + 'static) -> MockServer {
    MockServer::http(move |request| match message_of(request)["method"].as_str() {
        Some("initialize") => empty_result(request)
            .header("mcp-session-id", request.index)
            .header("set-cookie", format!("id={}", request.index)),
        Some("tools/call") => respond(request),
        None if request.method == "GET" => respond(request),
        _ => Response::status("202 Accepted"),
    })
}

fn message_of(request: &Request) -> Value {
    serde_json::from_slice(&request.body).unwrap_or_default()
}

fn empty_result(request: &Request) -> Response {
    Response::ok().body(json!({ "id": message_of(request)["id"], "result": {} }).to_string())
}

fn unfinished_stream(events: &str) -> Response {
    Response::raw(format!("{STREAM_HEAD}{:x}\r\n{events}\r\n", events.len()))
}

fn calls_of(server: &MockServer, method: &str) -> Vec<Arc<Request>> {
    let mut requests = server.requests();
    requests.retain(|request| message_of(request)["method"] == method);
    requests
}

fn header_values<'a>(requests: &'a [Arc<Request>], name: &str) -> Vec<&'a str> {
    requests.iter().filter_map(|request| request.header(name)).collect()
}

#[tokio::test(flavor = "local")]
async fn alternating_users_keep_their_own_sessions() {
    for header in ["Authorization", "x-api-key", "x-tenant-id"] {
        let server = mcp_server(empty_result);
        let mut vu = TestVu::new(&MCP);

        for (index, user) in ["ann", "bob", "ann"].into_iter().enumerate() {
            let headers = json!({ header: user, "x-request-id": index.to_string() });
            vu.step(json!({ "url": server.url(), "tool": "add", "headers": headers })).await;
        }
        // A step without credentials continues the latest session.
        vu.step(json!({ "url": server.url(), "tool": "add" })).await;

        let calls = calls_of(&server, "tools/call");
        assert_eq!(header_values(&calls, "mcp-session-id"), ["0", "3", "0", "0"], "{header}");
        assert_eq!(header_values(&calls, "cookie"), ["id=0", "id=3", "id=0", "id=0"], "{header}");
    }
}

#[tokio::test(flavor = "local")]
async fn the_least_recently_used_session_makes_room() {
    let server = mcp_server(empty_result);
    let mut vu = TestVu::new(&MCP);

    for user in ["a", "b", "c", "d", "e", "f", "g", "h", "a", "i"] {
        vu.step(json!({ "url": server.url(), "tool": "add", "authorization": user })).await;
    }

    let mut deletions = server.requests();
    deletions.retain(|request| request.method == "DELETE");
    assert_eq!(header_values(&deletions, "authorization"), ["b"]);
}

#[tokio::test(flavor = "local")]
async fn only_an_abandoned_call_is_cancelled() {
    let slow_call = Arc::new(Notify::new());
    let arrival = Arc::clone(&slow_call);
    let server = mcp_server(move |request| {
        if message_of(request)["params"]["name"] == "add" {
            return empty_result(request);
        }
        arrival.notify_one();
        Response::raw(STREAM_HEAD).then_hang()
    });
    let step = |tool: &str| json!({ "url": server.url(), "tool": tool, "authorization": "ann" });
    let mut vu = TestVu::new(&MCP);

    vu.step(step("add")).await;
    tokio::select! {
        outcome = vu.step(step("slow")) => panic!("the call ended with {outcome:?}"),
        () = slow_call.notified() => {}
    }
    vu.close().await;

    let slow_request = message_of(&calls_of(&server, "tools/call")[1]);
    let cancellations = calls_of(&server, "notifications/cancelled");
    assert_eq!(header_values(&cancellations, "mcp-session-id"), ["0"]);
    assert_eq!(header_values(&cancellations, "authorization"), ["ann"]);
    assert_eq!(message_of(&cancellations[0])["params"]["requestId"], slow_request["id"]);
}

#[tokio::test(flavor = "local")]
async fn a_stream_is_resumed_after_its_last_complete_event() {
    let server = mcp_server(|request| match request.header("last-event-id") {
        None => Response::ok()
            .header("content-type", "text/event-stream")
            .body("id: a\r\nretry: 20\r\ndata:\r\n\r\n"),
        Some("a") => unfinished_stream("id: b\ndata:\n\nid: c\ndata: {").then_close(),
        Some(_) => unfinished_stream("id: c\ndata: {\"id\":2,\"result\":{}}\n\n").then_hang(),
    });
    let mut vu = TestVu::new(&MCP);

    let outcome = vu.step(json!({ "url": server.url(), "tool": "report" })).await;

    assert_eq!(outcome, Outcome::Ok);
    assert_eq!(header_values(&server.requests(), "last-event-id"), ["a", "b"]);
    assert_eq!(calls_of(&server, "tools/call").len(), 1);
    assert_eq!(vu.resends, 2);
}

#[tokio::test(flavor = "local")]
async fn resuming_ends_if_the_server_keeps_failing() {
    let server = mcp_server(|request| match request.header("last-event-id") {
        None => unfinished_stream("id: a\nretry: 0\ndata:\n\n").then_close(),
        Some(_) => Response::close(),
    });
    let mut vu = TestVu::new(&MCP);

    let outcome = vu.step(json!({ "url": server.url(), "tool": "report" })).await;

    assert_eq!(outcome, Outcome::Reset);
    assert_eq!(header_values(&server.requests(), "last-event-id"), ["a", "a"]);
}
