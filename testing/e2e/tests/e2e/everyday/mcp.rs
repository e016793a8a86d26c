//! MCP, against servers of its SDKs. That of Node.js has only revisions with sessions.

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN, World, free_addresses, until};
use serde_json::json;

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

#[needs("python:mcp", "python:uvicorn")]
#[test]
fn a_server_of_both_revisions_gets_the_one_that_a_step_needs() {
    let world = World::new();
    let server = Server::start(&world, "mcp_replica.py");

    let run = server.run_steps(
        "{ vus: 2, iterations: 1 }",
        r#"
- { name: newest, mcp: { url: /mcp, tool: add, arguments: { a: 2, b: 3 } }, check: 'json("$.content[0].text") == "5"' }
- { name: pinned, mcp: { url: /mcp, tool: add, arguments: { a: 2, b: 3 }, revision: 2025-11-25 } }
- { name: ping, mcp: { url: /mcp, method: ping } }
- { name: read, mcp: { url: /mcp, method: resources/read, params: { uri: "shop://stock/café" } } }
- { name: header, mcp: { url: /mcp, tool: locate, arguments: { region: " Zürich" } } }
- { name: known, mcp: { url: /mcp, tool: locate, arguments: { region: west } } }
- { name: unknown, mcp: { url: /mcp, method: no/such, allow_errors: true }, check: 'json("$.code") == -32601' }
- { name: hang, mcp: { url: /mcp, tool: hang }, timeout: 2s }"#,
    );

    let passed = ["newest", "pinned", "ping", "read", "header", "known", "unknown"]
        .map(|step| format!("{step} ok 2"));
    let expected: Vec<_> = passed.iter().map(String::as_str).chain(["hang timeout 2"]).collect();
    run.expect(99, &expected);
    assert_eq!(run.summary["totals"]["retries"], 2, "{}", run.ended);
    server.has_logged(&[
        ("added in 2026-07-28", 2),
        ("added in 2025-11-25", 2),
        ("located", 4),
        ("cancelled", 2),
    ]);
}

#[needs("nginx", "python:mcp", "python:uvicorn")]
#[test]
fn replicas_need_no_sticky_routing_without_sessions() {
    let world = World::new();
    let [first, second] = [(); 2].map(|()| Server::start(&world, "mcp_replica.py"));
    let [one, other] = [&first, &second].map(|replica| replica.url.trim_start_matches("http://"));
    let address = free_addresses(1).remove(0);
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
         http {{
           access_log off;
           client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
           upstream replicas {{ server {one}; server {other}; }}
           server {{
             listen {address};
             location / {{ proxy_pass http://replicas; proxy_set_header Host $http_host; proxy_http_version 1.1; }}
           }}
         }}"
    );
    let config = world.write("nginx.conf", config);
    let _nginx =
        Process::start(world.of("nginx").arg("-p").arg(world.path("")).arg("-c").arg(config));
    until("nginx listens", WITHIN, || std::net::TcpStream::connect(&address).ok());

    let step = format!(
        "- {{ name: add, mcp: {{ url: 'http://{address}/mcp', tool: add, arguments: {{ a: 2, b: 3 }} }} }}"
    );
    let run = first.run_steps("{ vus: 1, iterations: 20 }", &step);

    run.expect(0, &["add ok 20"]);
    let [one, other] =
        [one, other].map(|replica| format!("served by {}", replica.rsplit_once(':').unwrap().1));
    first.has_logged(&[(&one, 10), (&other, 10)]);
}

#[test]
fn a_server_without_a_shared_revision_is_not_blamed() {
    let world = World::new();
    let server = MockServer::http(|_| {
        let error =
            json!({ "code": -32022, "message": "no", "data": { "supported": ["2031-01-01"] } });
        Response::status("400 Bad Request")
            .body(json!({ "jsonrpc": "2.0", "error": error }).to_string())
    });
    let test = format!(
        "thresholds: [ failed < 1% ]
workflows:
  w:
    load: {{ vus: 1, iterations: 3 }}
    steps:
      - mcp: {{ url: '{}', tool: add }}",
        server.url()
    );

    let (ended, summary) = world.run_test(&world.write("test.yaml", test), &[]);

    ended.expect(115);
    assert_eq!(summary["totals"]["failed"], 0, "{ended}");
    let text = ended.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains("share no revision"), "{ended}");
    assert!(text.contains("the server offers 2031-01-01, and Hyperscale speaks"), "{ended}");
}
