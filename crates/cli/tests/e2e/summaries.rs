//! A summary is short, and its steps are those that a reader would name.

use std::time::Duration;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{World, read_json};

/// A server that takes the milliseconds in the query `ms`, and fails each path with `broken`.
fn server() -> MockServer {
    MockServer::http(|request| {
        let delay_ms = request.target.split_once("?ms=").map_or(0, |(_, ms)| ms.parse().unwrap());
        if request.target.contains("broken") {
            return Response::status("500 Internal Server Error");
        }
        Response::ok().delay(Duration::from_millis(delay_ms))
    })
}

#[test]
fn a_healthy_test_has_a_short_summary() {
    let yaml = "
target: URL
workflows:
  shop:
    load: { vus: 2, total: 40 }
    steps: [{ get: /, check: [status == 200] }, get: /search, get: /cart]
thresholds: [latency.p95 < 20s, failed < 1%]
";
    let script = "
import http from 'k6/http';
import { check } from 'k6';
export const options = {
  vus: 2,
  iterations: 40,
  thresholds: { http_req_duration: ['p(95)<20000'], http_req_failed: ['rate<0.01'] },
};
export default function () {
  for (const path of ['/', '/search', '/cart']) check(http.get(`URL${path}`), { ok: (r) => r.status === 200 });
}
";
    let (world, server) = (World::new(), server());

    for (name, text) in [("shop.yaml", yaml), ("shop.js", script)] {
        world.write(name, text.replace("URL", &server.url()));
        let ended = world.run(["run", name]);

        ended.expect(0);
        // A busy machine adds remarks about the generator, which are not what this test measures.
        let own = ended.stdout.split("\nWarnings").next().unwrap().lines();
        let lines = own.filter(|line| !line.starts_with(" Generator"));
        assert!(lines.flat_map(str::split_whitespace).count() <= 130, "{ended}");
    }
}

#[test]
fn paths_that_differ_in_a_slug_are_one_step_everywhere() {
    let script = "
import http from 'k6/http';
export const options = { vus: 2, iterations: 60, thresholds: { http_req_failed: ['rate<=1'] } };
export default function () {
  http.get(`URL/items/urn:shop:${__VU}:${__ITER}`);
  http.get(`URL/broken/slug-${__VU}-${__ITER}`);
}
";
    let (world, server) = (World::new(), server());
    world.write("slugs.js", script.replace("URL", &server.url()));

    world.run(["run", "slugs.js", "--out", "json=summary.json"]).expect(0);

    let summary = read_json(&world.path("summary.json"));
    let steps = summary["steps"].as_array().unwrap().iter();
    let steps: Vec<_> = steps
        .map(|step| (step["name"].as_str().unwrap(), step["totals"]["requests"].as_u64()))
        .collect();
    assert_eq!(steps, [("default/GET /broken/*", Some(60)), ("default/GET /items/*", Some(60))]);
    assert_eq!(summary["errors"].as_array().unwrap().len(), 1, "{summary}");
    assert_eq!(summary["errors"][0]["count"], 60);
}

#[test]
fn a_tagged_operation_has_its_row_and_is_compared() {
    let script = "
import http from 'k6/http';
export const options = {
  scenarios: { shop: { executor: 'per-vu-iterations', vus: 20, iterations: 10 } },
  thresholds: { 'http_req_duration{op:checkout}': ['p(95)<30000'] },
};
export default function () {
  const op = ['list', 'search', 'list', 'search', 'checkout'][(__VU + __ITER) % 5];
  const ms = { list: 20, search: 900, checkout: __ENV.CHECKOUT_MS }[op];
  http.get(`URL/graphql?ms=${ms}`, { tags: { op, name: 'graphql' } });
}
";
    let (world, server) = (World::new(), server());
    world.write("tagged.js", script.replace("URL", &server.url()));

    let ended =
        world.run(["run", "tagged.js", "-e", "CHECKOUT_MS=800", "--against", "CHECKOUT_MS=200"]);

    ended.expect(99);
    assert!(ended.stdout.contains("\n http_req_duration{op:checkout}: count 40"), "{ended}");
    assert!(ended.stdout.contains("p50 of http_req_duration{op:checkout} rose"), "{ended}");
}
