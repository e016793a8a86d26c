//! Reported requests and bytes match exactly what the target received.

use std::path::Path;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Process, Target, TargetCounters, WITHIN, World, free_addresses, sums_up, until,
};
use serde_json::Value;

/// A test with two steps of different sizes, whose load ends without cutting off a request.
fn test(target: &Target, load: &str) -> String {
    format!(
        "target: {}\nworkflows:\n  main:\n    load: {load}\n    steps:\n      - get: /bytes/700\n      \
         - {{ name: post, post: /echo, text: \"0123456789\" }}\n",
        target.url("")
    )
}

#[track_caller]
fn agrees(summary: &Value, counted: &TargetCounters) {
    sums_up(summary);
    assert_eq!(summary["status"], "completed", "{summary:#}");
    assert_eq!(summary["partial"], false, "{summary:#}");
    let totals = &summary["totals"];
    assert_eq!(totals["requests"], totals["outcomes"]["ok"], "{totals}");
    assert_eq!(totals["requests"].as_u64(), Some(counted.requests), "requests");
    assert_eq!(totals["bytes_out"].as_u64(), Some(counted.bytes_in), "bytes sent");
    assert_eq!(totals["bytes_in"].as_u64(), Some(counted.bytes_out), "bytes received");
    assert!(counted.requests > 0, "nothing was sent");
}

/// Runs several loads on this number of workers. The totals must match the target's counts.
fn sta_03_totals_equal(workers: usize) {
    let world = World::new().on_all_cores();
    let target = world.target();
    let (control, _workers) = world.system(workers);
    let mut before = target.counted();
    let loads = [
        "{ vus: 7, duration: 2s }",
        "{ rate: 150/s, duration: 2s, max_vus: 50 }",
        "{ executor: ramping-arrival-rate, start_rate: 10/s, stages: [ { to: 200/s, over: 2s } ], \
           max_vus: 50 }",
        "{ executor: per-vu-iterations, vus: 5, iterations: 31 }",
    ];
    for load in loads {
        let file = world.write("test.yaml", test(&target, load));

        let job = world.submit(&control, &file);
        let summary = world.summary(&control, &job);

        let after = target.counted();
        agrees(&summary, &since(&before, &after));
        before = after;
    }
}

fn since(before: &TargetCounters, after: &TargetCounters) -> TargetCounters {
    TargetCounters {
        requests: after.requests - before.requests,
        bytes_in: after.bytes_in - before.bytes_in,
        bytes_out: after.bytes_out - before.bytes_out,
        messages: after.messages - before.messages,
        per_second: Vec::new(),
    }
}

#[test]
fn sta_03_totals_equal_what_the_target_counted_with_one_worker() {
    sta_03_totals_equal(1);
}

#[test]
fn sta_03_totals_equal_what_the_target_counted_with_four_workers() {
    sta_03_totals_equal(4);
}

/// The examples of the other protocols, each over four workers.
#[test]
fn sta_03_totals_of_each_protocol_equal_what_the_target_counted() {
    const EXAMPLES: [(&str, &str); 5] = [
        ("websocket", include_str!("../../../../examples/websocket.yaml")),
        ("grpc", include_str!("../../../../examples/grpc.yaml")),
        ("redis", include_str!("../../../../examples/redis.yaml")),
        ("tcp", include_str!("../../../../examples/tcp.yaml")),
        ("udp", include_str!("../../../../examples/udp.yaml")),
    ];
    let world = World::new().on_all_cores();
    let target = world.target();
    world.write("echo.proto", include_str!("../../../../examples/echo.proto"));
    let (control, _workers) = world.system(4);
    let mut before = target.counted().messages;
    for (name, example) in EXAMPLES {
        let text = example.replace("127.0.0.1:8080", &target.address);
        let loads = ["vus: 50, duration: 1m", "rate: 500/s, duration: 1m"];
        let load = loads.into_iter().find(|load| text.contains(load)).unwrap();
        let file = world.write("test.yaml", text.replace(load, "vus: 50, iterations: 40"));

        let job = world.submit(&control, &file);
        let summary = world.summary(&control, &job);

        sums_up(&summary);
        let after = target.counted().messages;
        let connections = ["chat/open", "chat/close"];
        let steps = summary["steps"].as_array().unwrap().iter();
        let sent = steps.filter(|step| !connections.contains(&step["name"].as_str().unwrap()));
        let sent: u64 = sent.map(|step| step["totals"]["requests"].as_u64().unwrap()).sum();
        assert_eq!(sent, after - before, "{name}: {summary:#}");
        assert!(sent >= 50 * 40, "{name}: {sent}");
        assert_eq!(summary["totals"]["requests"], summary["totals"]["outcomes"]["ok"], "{name}");
        before = after;
    }
}

#[test]
fn sta_03_totals_of_a_local_run_equal_what_the_target_counted() {
    let world = World::new();
    let target = world.target();
    let file = world.write("test.yaml", test(&target, "{ vus: 10, duration: 2s }"));

    let (ended, summary) = world.run_test(&file, &[]);

    ended.expect(0);

    agrees(&summary, &target.counted());
}

#[test]
fn shared_iterations_over_three_workers_are_exactly_as_many_as_the_test_says() {
    let world = World::new().on_all_cores();
    let target = world.target();
    let (control, _workers) = world.system(3);
    let text = format!(
        "target: {}\nworkflows:\n  main:\n    load: {{ executor: shared-iterations, vus: 24, \
         total: 100003 }}\n    steps: [ {{ get: / }} ]\n",
        target.url("")
    );
    let file = world.write("test.yaml", text);

    let job = world.submit(&control, &file);
    let summary = world.summary(&control, &job);

    assert_eq!(summary["totals"]["iterations"], 100_003);
    assert_eq!(summary["totals"]["requests"], 100_003);
    agrees(&summary, &target.counted());
}

/// The same against a third-party server, counted by its access log.
#[needs("nginx")]
#[test]
fn sta_03_totals_equal_what_nginx_logged() {
    let world = World::new();
    let address = free_addresses(1).remove(0);
    let root = world.path("").display().to_string();
    let configuration = format!(
        "daemon off; master_process off; pid {root}/nginx.pid; error_log stderr warn; worker_processes 1;\n\
         user root;\n\
         events {{ worker_connections 512; }}\n\
         http {{\n  log_format plain '$request_length $bytes_sent';\n  \
         access_log {root}/access.log plain;\n  keepalive_requests 1000000;\n  \
         client_body_temp_path {root}/body; proxy_temp_path {root}/proxy;\n  \
         fastcgi_temp_path {root}/fastcgi; uwsgi_temp_path {root}/uwsgi;\n  \
         scgi_temp_path {root}/scgi;\n  \
         server {{ listen {address}; location / {{ return 200 hello; }} }}\n}}\n"
    );
    let file = world.write("nginx.conf", configuration);
    let mut command = world.of("nginx");
    command.arg("-p").arg(world.path("")).arg("-c").arg(&file).arg("-e").arg("stderr");
    let server = Process::start(&mut command);
    until(&format!("nginx on {address}: {}", server.stderr.text()), WITHIN, || {
        std::net::TcpStream::connect(&address).ok()
    });
    for load in ["{ vus: 8, duration: 2s }", "{ rate: 200/s, duration: 2s, max_vus: 50 }"] {
        let text = format!(
            "target: http://{address}\nworkflows: {{ main: {{ load: {load}, \
             steps: [ {{ get: / }}, {{ get: /longer }} ] }} }}\n"
        );
        let file = world.write("test.yaml", text);
        let before = logged(&world.path("access.log"));

        let (ended, summary) = world.run_test(&file, &[]);

        ended.expect(0);
        let requests = summary["totals"]["requests"].as_u64().unwrap();
        until("the last lines of the log", WITHIN, || {
            (logged(&world.path("access.log")).requests - before.requests >= requests).then_some(())
        });
        agrees(&summary, &since(&before, &logged(&world.path("access.log"))));
    }
}

fn logged(log: &Path) -> TargetCounters {
    let text = std::fs::read_to_string(log).unwrap();
    let mut counted = TargetCounters {
        requests: 0,
        bytes_in: 0,
        bytes_out: 0,
        messages: 0,
        per_second: Vec::new(),
    };
    for line in text.lines() {
        let Some((bytes_in, bytes_out)) = line.split_once(' ') else { continue };
        counted.requests += 1;
        counted.bytes_in += bytes_in.parse::<u64>().unwrap();
        counted.bytes_out += bytes_out.parse::<u64>().unwrap();
    }
    counted
}

#[test]
fn wrk_07_vus_on_three_workers_follow_the_planned_curve() {
    const PEAK: f64 = 200.0;
    let world = World::quiet().on_all_cores();
    let target = world.target();
    let (control, _workers) = world.system(3);
    let text = format!(
        "target: {}\nworkflows:\n  main:\n    load: {{ stages: [ {{ to: 200, over: 10s }}, \
         {{ to: 200, over: 3s }}, {{ to: 0, over: 10s }} ] }}\n    \
         steps: [ {{ get: / }}, {{ pause: 100ms }} ]\n",
        target.url("")
    );
    let job = world.submit(&control, &world.write("test.yaml", text));
    control.until_ended(&job);
    let ended = world.run(["results", &job, "--gate", &control.api, "--out", "csv=series.csv"]);
    ended.expect(0);

    let csv = std::fs::read_to_string(world.path("series.csv")).unwrap();
    let mut rows = csv.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let vus = rows.next().unwrap().iter().position(|name| *name == "vus").unwrap();
    let result = control.get(&format!("/jobs/{job}/results"));
    let start = result["workflow_starts_ms"][0].as_f64().unwrap() / 1_000.0;
    let planned = |second: f64| (second.min(23.0 - second) * PEAK / 10.0).clamp(0.0, PEAK);
    let mut seconds = 0;
    for row in rows {
        let (at, active): (f64, f64) =
            (row[0].parse::<f64>().unwrap() / 1_000.0, row[vus].parse().unwrap());
        // The peak within the second. A VU that is ramped down finishes its iteration first.
        let most = planned(at - start - 0.05).max(planned(at - start + 1.0));
        // The window in which a workflow ends leaves its VUs out, for those of the next workflow.
        let least = if at - start + 1.0 >= 23.0 { 0.0 } else { most };
        assert!(
            (least - PEAK * 0.02..=most + PEAK * 0.02).contains(&active),
            "{active} VUs at {at} s, planned {most}:\n{csv}"
        );
        seconds += 1;
    }
    assert!(seconds >= 23, "{csv}");
}
