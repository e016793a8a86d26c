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
/// index of its `initialize` request.
fn mcp_server(respond: impl Fn(&Request) -> Response + Send + Sync + 'static) -> MockServer {
    MockServer::http(move |request| match message_of(request)["method"].as_str() {
        Some("initialize") => empty_result(request)
            .header("mcp-session-id", request.index)
            .header("set-cookie", format!("id={}", request.index)),
        Some("tools/call") => respond(request),
        Some("server/discover") => Response::status("400 Bad Request"),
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
        assert_eq!(header_values(&calls, "mcp-session-id"), ["1", "5", "1", "1"], "{header}");
        assert_eq!(header_values(&calls, "cookie"), ["id=1", "id=5", "id=1", "id=1"], "{header}");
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
    assert_eq!(header_values(&cancellations, "mcp-session-id"), ["1"]);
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
        Some(_) => unfinished_stream("id: c\ndata: {\"id\":3,\"result\":{}}\n\n").then_hang(),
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

/// Starts a server with these revisions, which leaves tool calls to `respond`.
fn stateless_server(
    revisions: &'static [&str],
    respond: impl Fn(&Request) -> Response + Send + Sync + 'static,
) -> MockServer {
    MockServer::http(move |request| {
        let message = message_of(request);
        match message["method"].as_str() {
            Some("server/discover") => {
                let result = json!({ "supportedVersions": revisions });
                Response::ok().body(json!({ "id": message["id"], "result": result }).to_string())
            }
            Some("tools/call") => respond(request),
            _ => empty_result(request),
        }
    })
}

fn methods_of(server: &MockServer) -> Vec<String> {
    let requests = server.requests();
    requests
        .iter()
        .map(|request| message_of(request)["method"].as_str().unwrap_or("none").to_owned())
        .collect()
}

#[tokio::test(flavor = "local")]
async fn only_a_removed_method_opens_a_session_with_a_server_of_both_revisions() {
    let server = stateless_server(&["2026-07-28", "2025-11-25"], empty_result);
    let mut vu = TestVu::new(&MCP);

    vu.step(json!({ "url": server.url(), "tool": "add" })).await;
    vu.step(json!({ "url": server.url(), "method": "ping" })).await;
    vu.step(json!({ "url": server.url(), "tool": "add" })).await;

    let expected = [
        "server/discover",
        "tools/call",
        "initialize",
        "notifications/initialized",
        "ping",
        "tools/call",
    ];
    assert_eq!(methods_of(&server), expected);
    let calls = calls_of(&server, "tools/call");
    assert_eq!(header_values(&calls, "mcp-protocol-version"), ["2026-07-28"; 2]);
    assert_eq!(header_values(&calls, "mcp-name"), ["add"; 2]);
}

#[tokio::test(flavor = "local")]
async fn an_overloaded_server_is_not_taken_for_one_of_an_earlier_revision() {
    let server = MockServer::http(|_| Response::status("503 Service Unavailable"));
    let mut vu = TestVu::new(&MCP);

    let outcome = vu.step(json!({ "url": server.url(), "tool": "add" })).await;

    assert_eq!(outcome, Outcome::Http5xx);
    assert_eq!(methods_of(&server), ["server/discover"]);
}

#[tokio::test(flavor = "local")]
async fn a_stateless_call_is_neither_resumed_nor_cancelled_with_a_message() {
    let slow_call = Arc::new(Notify::new());
    let arrival = Arc::clone(&slow_call);
    let server = stateless_server(&["2026-07-28"], move |request| {
        if message_of(request)["params"]["name"] == "broken" {
            return unfinished_stream("id: a\nretry: 0\ndata:\n\n").then_close();
        }
        arrival.notify_one();
        Response::raw(STREAM_HEAD).then_hang()
    });
    let step = |tool: &str| json!({ "url": server.url(), "tool": tool });
    let mut vu = TestVu::new(&MCP);

    let outcome = vu.step(step("broken")).await;
    tokio::select! {
        outcome = vu.step(step("slow")) => panic!("the call ended with {outcome:?}"),
        () = slow_call.notified() => {}
    }
    vu.close().await;

    assert_eq!(outcome, Outcome::Reset);
    assert_eq!(methods_of(&server), ["server/discover", "tools/call", "tools/call"]);
}
