//! The pending operations of a script's VU: their connections, limits, and cancellation.

use hyperscale_testkit::{Ended, World, get_json, read_json};
use serde_json::{Value, json};

/// Runs one iteration of this code, in which `get(path)` starts a request. Also returns the result,
/// and the requests and connections that the target has counted.
fn run(options: Value, code: &str) -> (Ended, Value, (u64, u64)) {
    let world = World::new();
    let target = world.target();
    let script = format!(
        "import http from 'k6/http';\nimport {{ sleep }} from 'k6';\nexport const options = {options};\nconst url = '{}';\n\
         const get = (path) => http.asyncRequest('GET', url + path);\n\
         export default async function () {{ {code} }}",
        target.url("")
    );
    world.write("test.js", script);
    let ended = world.run(["run", "--quiet", "test.js", "--out", "json=result.json"]);
    let stats = get_json(&target.address, "/_target/stats").unwrap();
    let number = |name: &str| stats[name].as_u64().unwrap();
    // The request for the statistics opens a connection too.
    let counted = (number("requests"), number("connections") - 1);
    (ended, read_json(&world.path("result.json")), counted)
}

#[test]
fn blocking_and_asynchronous_requests_share_their_connections() {
    let round =
        "http.get(url); await get('/'); await Promise.all([1, 2, 3].map(() => get('/delay/20')));";

    let (ended, _, counted) = run(json!({}), &round.repeat(5));

    ended.expect(0);
    assert_eq!(counted, (25, 3));
}

#[test]
fn an_iteration_that_is_cut_cancels_its_open_requests() {
    let scenario =
        json!({"executor": "constant-vus", "vus": 1, "duration": "2s", "gracefulStop": "0s"});

    let (_, result, (requests, _)) = run(
        json!({"scenarios": {"main": scenario}}),
        "await Promise.all([get('/'), get('/delay/50000'), get('/delay/50000')]);",
    );

    let outcomes = &result["totals"]["outcomes"];
    assert_eq!((requests, &outcomes["ok"], &outcomes["cancelled"]), (3, &json!(1), &json!(2)));
}

#[test]
fn an_exception_cancels_the_open_requests() {
    let (_, result, _) =
        run(json!({}), "get('/delay/50000'); await get('/'); throw new Error('no');");

    let outcomes = &result["totals"]["outcomes"];
    assert_eq!([&outcomes["ok"], &outcomes["cancelled"]], [1, 1]);
}

#[test]
fn requests_beyond_the_limit_wait_for_their_turn() {
    let code = "await Promise.all([...Array(1100)].map(() => get('/delay/100')));";

    // A VU that closes idle connections would open new ones for the requests that have waited.
    let keeps_connections = json!({"batch": 1_100, "batchPerHost": 1_100});

    let (ended, result, (requests, connections)) = run(keeps_connections, code);

    ended.expect(0);
    assert_eq!((requests, &result["totals"]["outcomes"]["ok"]), (1_100, &json!(1_100)));
    assert!(connections <= 1_000, "{connections}");
}

#[test]
fn calls_that_are_never_awaited_cannot_take_all_memory() {
    let code = "const body = new ArrayBuffer(32 << 20);
        const post = () => (sleep(0.001), http.asyncRequest('POST', url, body));
        await [...Array(10)].map(post).at(-1).catch((error) => console.log(error.message));";

    let (ended, ..) = run(json!({}), code);

    assert!(ended.stderr.contains("calls that were not awaited hold more than 256 MiB"), "{ended}");
}
