use hyperscale_mock_server::{MockServer, Response};
use hyperscale_net::VuNetwork;
use hyperscale_plan::{NetSettings, Secrets};
use hyperscale_protocol::{KeptResponse, Trace};
use serde_json::json;

use super::*;
use crate::client::Protocols;
use crate::http::settings::HttpSettings;

/// Starts a server whose tool always fails. A session's ID is the index of its first request.
fn failing_server() -> MockServer {
    MockServer::http(|request| {
        let message: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        if message["method"] == "tools/call" {
            return Response::status("500 Internal Server Error").body("{}");
        }
        let reply = json!({ "id": message["id"], "result": {} });
        Response::ok().header("mcp-session-id", request.index).body(reply.to_string())
    })
}

#[tokio::test(flavor = "local")]
async fn only_a_retry_reuses_the_session_of_a_failed_closing_step() {
    let server = failing_server();
    let secrets = Secrets::default();
    let protocols =
        Protocols::of_client(&NetSettings::default(), &HttpSettings::default(), &secrets);
    let keys =
        json!({ "url": server.url(), "tool": "add", "close": true, "revision": "2025-11-25" });
    let call = Mcp::prepare(&keys, &Files::new()).unwrap();
    let mut session = Mcp::session(&Rc::default());
    let vu = VuContext {
        network: &VuNetwork::default(),
        secrets: &secrets,
        http_client: &protocols.http,
        http_connections: &(),
        cookies: None,
        token: None,
    };

    for is_retry in [false, true, false] {
        let trace = Trace::default();
        trace.is_retry.set(is_retry);
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::Nothing, &mut kept, None);
        let outcome = Mcp::call(&mut session, &call, vu, &mut answer).await.unwrap();
        assert_eq!(outcome, outcome_of(500));
    }

    let requests = server.requests();
    let [_, _, _, retry, deletion, _, _, next_call] = &requests[..] else {
        panic!("the server received {} requests", requests.len());
    };
    assert_eq!(retry.header("mcp-session-id"), Some("0"));
    assert_eq!(deletion.method, "DELETE");
    assert_eq!(deletion.header("mcp-session-id"), Some("0"));
    assert_eq!(next_call.header("mcp-session-id"), Some("5"));
}
