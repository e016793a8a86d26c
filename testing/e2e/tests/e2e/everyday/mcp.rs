//! MCP, against servers of its SDK.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::World;

use super::Server;

#[needs("node", "npm:@modelcontextprotocol/sdk")]
#[test]
fn each_vu_has_a_session_and_errors_within_status_200_fail() {
    for (path, sessions) in [("/mcp", 3), ("/json", 3), ("/stateless", 0)] {
        let world = World::new();
        let server = Server::start(&world, "mcp.cjs");

        let run = server.run(&format!(r#"
thresholds: [ "failed{{tool=add}} < 1%", "failed{{tool=broken}} < 1%" ]
workflows:
  w:
    load: {{ vus: 3, iterations: 2 }}
    steps:
      - {{ mcp: {{ url: {path}, method: tools/list }}, check: json("$.tools").size() == 4 }}
      - {{ mcp: {{ url: {path}, tool: add, arguments: {{ a: 2, b: "${{vu.id}}" }} }}, check: 'json("$.content[0].text") == string(vu.id + 2)' }}
      - mcp: {{ url: {path}, tool: broken }}
      - mcp: {{ url: {path}, method: no/such }}"#));

        run.expect(
            99,
            &[
                "mcp method tools/list ok 6",
                "mcp tool add ok 6",
                "mcp tool broken check_failed 6",
                "mcp method no/such check_failed 6",
            ],
        );
        ["the index is gone", "Method not found", "FAILED: 1 of 2"]
            .into_iter()
            .for_each(|words| run.says(words));
        server.has_logged(&[
            ("opened", sessions),
            ("called add", 6),
            ("called broken", 6),
            ("closed", sessions),
        ]);
    }
}

#[needs("node", "npm:@modelcontextprotocol/sdk")]
#[test]
fn a_refused_login_and_a_dropped_session_each_fail_one_step() {
    let world = World::new();
    let server = Server::start(&world, "mcp.cjs");

    let run = server.run_steps(
        "{ vus: 2, iterations: 1 }",
        "
- { name: refused, mcp: { url: /mcp, method: ping }, auth: { bearer: bad } }
- { name: forget, mcp: { url: /mcp, tool: forget } }
- { name: dropped, mcp: { url: /mcp, tool: add, arguments: { a: 1, b: 1 } } }
- { name: again, mcp: { url: /mcp, tool: add, arguments: { a: 1, b: 1 }, close: true } }",
    );

    run.expect(99, &["refused http_4xx 2", "forget ok 2", "dropped http_4xx 2", "again ok 2"]);
    ["wrong token", "Session not found"].into_iter().for_each(|words| run.says(words));
    server.has_logged(&[
        ("refused 401", 2),
        ("refused 404", 2),
        ("opened", 4),
        ("called add", 2),
        ("closed", 2),
    ]);
}

#[needs("node", "npm:@modelcontextprotocol/sdk")]
#[test]
fn each_oauth_client_keeps_one_session_across_its_tokens() {
    let world = World::new();
    let server = Server::start(&world, "mcp.cjs");
    let provider = MockServer::http(|request| {
        Response::ok().body(format!(r#"{{"access_token":"t{}","expires_in":0.01}}"#, request.index))
    });
    let token_url = provider.url();

    let run = server.run(&format!(
        r#"
data:
  clients: {{ values: [ {{ id: ann }}, {{ id: bob }} ] }}
workflows:
  w:
    load: {{ vus: 1, iterations: 4 }}
    steps:
      - mcp: {{ url: /mcp, tool: add, arguments: {{ a: 1, b: 1 }} }}
        auth:
          oauth2:
            token_url: {token_url}/token
            client_id: "${{clients.id}}"
            client_secret: "${{clients.id}}-secret"
      - pause: 20ms"#
    ));

    run.ended.expect(0);
    assert_eq!(provider.requests().len(), 4);
    server.has_logged(&[("opened", 2), ("called add", 4), ("closed", 2)]);
}
