//! Thresholds on the metrics of servers, and endpoints that misbehave. The differential suite `causes`
//! has the real exporters and databases.

use std::sync::atomic::{AtomicU64, Ordering};

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{Ended, World};
use serde_json::Value;

/// A server whose memory grows by `leak` megabytes with each scrape.
fn server(megabytes: u64, leak: u64) -> MockServer {
    let scrapes = AtomicU64::new(0);
    MockServer::http(move |_| {
        let memory = (megabytes + leak * scrapes.fetch_add(1, Ordering::Relaxed)) * 1_000_000;
        Response::ok()
            .body(format!("orders_waiting {megabytes}\nprocess_resident_memory_bytes {memory}\n"))
    })
}

fn run(world: &World, urls: [&str; 2], seconds: u32, thresholds: &str) -> (Ended, Value) {
    let [first, second] = urls;
    let test = format!(
        "target: {first}
observe:
  scrape:
    - {{ name: first, url: /metrics }}
    - {{ name: second, url: '{second}/metrics' }}
workflows:
  main:
    load: {{ rate: 10/s, duration: {seconds}s }}
    steps:
      - get: /
thresholds: [ {thresholds} ]
"
    );
    world.run_test(&world.write("test.yaml", test), &[])
}

#[test]
fn each_server_has_its_own_values_and_the_worst_one_decides() {
    let (world, full, idle) = (World::new(), server(900, 0), server(100, 0));
    let thresholds =
        "'process_resident_memory_bytes < 600MB', 'orders_waiting{server=second} < 600'";

    let (ended, summary) = run(&world, [&full.url(), &idle.url()], 3, thresholds);

    ended.expect(99);
    let results = summary["thresholds"].as_array().unwrap().iter();
    let results: Vec<_> =
        results.map(|view| (view["passed"] == true, view["value"].as_f64())).collect();
    assert_eq!(results, [(false, Some(9e8)), (true, Some(100.0))]);
    assert!(ended.stdout.contains("first: memory 858 MiB"), "{ended}");
    assert!(ended.stdout.contains("second: memory 95.4 MiB"), "{ended}");
}

#[test]
fn growing_memory_aborts_the_test() {
    let (world, steady, leaking) = (World::new(), server(100, 0), server(100, 20));
    let threshold = "{ expect: 'server_memory.growth < 30MB', abort: true, after: 2s }";

    let (ended, summary) = run(&world, [&steady.url(), &leaking.url()], 100, threshold);

    ended.expect(99);
    assert!(summary["totals"]["requests"].as_u64().unwrap() < 900, "{ended}");
}

#[test]
fn an_endpoint_that_hangs_or_is_huge_leaves_its_threshold_open_and_the_load_whole() {
    let (world, healthy) = (World::new(), server(100, 0));
    let silent = MockServer::silent();
    let huge = MockServer::http(|_| {
        Response::ok().body("process_resident_memory_bytes 1\n".repeat(600_000))
    });

    for url in [silent.url(), huge.url()] {
        let (ended, summary) = run(&world, [&healthy.url(), &url], 3, "'server_memory < 600MB'");

        ended.expect(115);
        let reason = &summary["thresholds"][0]["not_judged"];
        assert_eq!(reason, "the metrics of `second` are missing for 100 % of the time");
        assert_eq!(summary["totals"]["requests"], 30);
    }
}

#[test]
fn a_script_takes_its_server_from_a_flag_without_storing_the_password() {
    let (world, target) = (World::new(), server(900, 0));
    let script =
        format!("import http from 'k6/http';\nexport default () => http.get('{}');", target.url());
    let script = world.write("test.js", script);
    let load = ["--rate", "5/s", "--duration", "3s", "--threshold", "server_memory < 600MB"];
    let scrape = target.url().replace("://", "://ann:hunter2@");

    let (ended, summary) = world.run_test(&script, &[&load[..], &["--scrape", &scrape]].concat());

    ended.expect(99);
    assert_eq!(summary["thresholds"][0]["value"], 9e8);
    assert!(!format!("{summary}{ended}").contains("hunter2"));
    world
        .run(["run", "test.js"].into_iter().chain(load))
        .refuses(104, &["needs the metrics of a server"]);
}
