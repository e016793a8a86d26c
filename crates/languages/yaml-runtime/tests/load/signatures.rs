//! Failed requests are counted by their specific cause.

use hyperscale_metrics::ErrorTable;

use super::*;

/// Sends one step to a server, `iterations` times.
fn run_step(server: &MockServer, step: &str, iterations: u32) -> Observed {
    let mut world = World::new();
    world.url = server.url();
    let text = format!(
        "
target: TARGET
workflows:
  main:
    load: {{ vus: 1, iterations: {iterations} }}
    steps:
      - {step}
"
    );
    world.run_with(compile_work(&world, &text), |_| {})
}

fn error_table(observed: &Observed) -> ErrorTable {
    let mut table = ErrorTable::default();
    for (_, window) in &observed.windows {
        table.merge(window.errors.clone());
    }
    table
}

fn counts(table: &ErrorTable) -> Vec<(&str, u64)> {
    let rows = table.rows().iter();
    rows.map(|row| (&*row.cause.as_ref().unwrap().text, row.occurrences_since(0).count)).collect()
}

/// An MCP server that gives this result for the first call, and cannot close its session.
fn mcp_server(result: &'static str) -> MockServer {
    MockServer::http(move |request| match request.index {
        0 => Response::status("400 No Session").body("{}"),
        1 => Response::ok().header("mcp-session-id", "one").body(r#"{"id":2,"result":{}}"#),
        2 => Response::ok().body("{}"),
        3 => Response::ok().body(format!(r#"{{"id":3,"result":{result}}}"#)),
        _ => Response::status("500 No").body("{}"),
    })
}

#[test]
fn five_502s_and_eighty_503s_have_their_own_rows_and_examples() {
    let server = MockServer::http(|request| match request.index {
        0..5 => Response::status("502 Bad Gateway").body("no upstream"),
        5..85 => Response::status("503 Service Unavailable").body("pool\nexhausted"),
        _ => Response::ok().body("fine"),
    });

    let observed = run_step(&server, "get: /", 88);

    let table = error_table(&observed);
    assert_eq!(counts(&table), [("HTTP 502", 5), ("HTTP 503", 80)]);
    let example = table.rows()[1].examples().next().unwrap();
    assert_eq!(&*example.text, "HTTP/1.1 503 Service Unavailable: pool exhausted");
    let mut exchanges = observed.windows.iter().flat_map(|(_, window)| &window.exchanges);
    assert!(exchanges.any(|exchange| exchange.cause == "HTTP 503"));
    assert_eq!(observed.figures.step(StepIndex(0)).unwrap().success_latency().len(), 3);
}

#[test]
fn a_failed_check_is_named_without_the_value_that_it_found() {
    let server =
        MockServer::http(|request| Response::ok().body(format!(r#"{{"n":{}}}"#, request.index)));

    let observed = run_step(&server, r#"{ get: /, check: 'json("$.n") == 99' }"#, 3);

    assert_eq!(counts(&error_table(&observed)), [(r#"check failed: json("$.n") == 99"#, 3)]);
}

#[test]
fn a_retried_request_counts_once_with_its_last_cause() {
    let server = MockServer::http(|request| match request.index {
        0 => Response::status("502 No").body("{}"),
        _ => Response::status("503 No").body("{}"),
    });

    let observed = run_step(&server, "{ get: /, retry: { times: 2, backoff: 1ms } }", 1);

    assert_eq!(counts(&error_table(&observed)), [("HTTP 503", 1)]);
}

#[test]
fn a_tool_error_explains_its_failed_checks_and_hides_credentials() {
    let server = mcp_server(r#"{"isError":true,"content":[{"text":"Sesame/4711 expired"}]}"#);
    let step = "{ mcp: { url: /mcp, tool: search, arguments: { password: Sesame/4711 } }, \
                check: status == 200 }";

    let observed = run_step(&server, step, 1);

    let cause = "the tool returned `isError`: *** expired; the step's checks count as failed";
    assert_eq!(counts(&error_table(&observed)), [(cause, 1)]);
}

#[test]
fn a_session_that_cannot_be_closed_does_not_blame_the_tool() {
    let server = mcp_server("{}");

    let observed = run_step(&server, "mcp: { url: /mcp, tool: search, close: true }", 1);

    let message = "the call succeeded, but closing the session failed: status 500";
    assert_eq!(errors(&observed), [message]);
}
