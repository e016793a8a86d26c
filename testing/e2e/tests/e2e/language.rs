//! The target receives what a test file specifies: accounts, limits, and failures. The server's log
//! is the reference.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::PathBuf;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_protocol::decode::encode;
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, Recorder, WITHIN, World, get_json, outcomes, until};
use serde_json::Value;

use crate::playground::Playground;

const THRESHOLD_FAILED: i32 = 99;

/// A test with the accounts `u0`, `u1`, … as the source `users`.
fn with_accounts(world: &World, url: &str, (rows, source): (usize, &str), rest: &str) -> PathBuf {
    world.write("users.csv", (0..rows).fold("name\n".to_owned(), |all, n| format!("{all}u{n}\n")));
    world.write(
        "test.yaml",
        format!("target: {url}\ndata: {{ users: {{ csv: users.csv, {source} }} }}\n{rest}"),
    )
}

/// A workflow whose requests show which VU has which account, as `/PHASE/VU/ACCOUNT`.
fn workflow(name: &str, load: &str) -> String {
    let get = |phase| {
        format!(
            "{{ name: {phase}, get: \"/{phase}/{name}-${{datacenter}}-${{vu.id}}/${{users.name}}\" }}"
        )
    };
    let (setup, work, teardown) = (get("in"), get("work"), get("out"));
    format!(
        "  {name}:\n    load: {{ {load} }}\n    each_vu: {{ setup: [ {setup} ], teardown: [ {teardown} ] }}\n    \
         steps: [ {work}, {{ pause: 100ms }} ]\n"
    )
}

/// The accounts that each VU has used in some phases.
fn accounts(server: &Recorder, phases: &[&str]) -> BTreeMap<String, BTreeSet<String>> {
    let mut used = BTreeMap::<_, BTreeSet<_>>::new();
    for path in server.paths() {
        if let ["", phase, vu, account] = path.split('/').collect::<Vec<_>>()[..]
            && phases.contains(&phase)
        {
            used.entry(vu.to_owned()).or_default().insert(account.to_owned());
        }
    }
    used
}

/// Asserts that each VU has one account and shares it with no other; returns the number of VUs.
#[track_caller]
fn own_accounts(used: &BTreeMap<String, BTreeSet<String>>) -> usize {
    assert!(used.values().all(|accounts| accounts.len() == 1), "{used:?}");
    assert_eq!(used.values().flatten().collect::<BTreeSet<_>>().len(), used.len(), "{used:?}");
    used.len()
}

#[test]
fn each_vu_of_each_workflow_keeps_an_account_of_its_own_for_every_pick() {
    let world = World::new();
    let workflows = [
        workflow("fixed", "vus: 4, iterations: 2"),
        workflow("ramp", "start_vus: 1, stages: [ { to: 3, over: 200ms }, { hold: 1s } ]"),
        workflow("rate", "rate: 50/s, duration: 1s, max_vus: 3"),
    ];
    for pick in ["sequential", "random", "shuffle", "unique"] {
        let (server, source) = (Recorder::start(), format!("pick: {pick}, per: vu"));
        let rest = format!("workflows:\n{}run: {{ max_missing: 100% }}\n", workflows.concat());
        let test = with_accounts(&world, &server.url, (10, &source), &rest);

        world.run_test(&test, &[]).0.expect(0);

        assert!(own_accounts(&accounts(&server, &["in", "work", "out"])) >= 8, "{pick}");
    }
}

#[test]
fn iterations_draw_no_unique_row_that_a_vu_owns() {
    let (world, server) = (World::new(), Recorder::start());
    let rest = format!("workflows:\n{}", workflow("w", "vus: 3, iterations: 2"));
    let test = with_accounts(&world, &server.url, (9, "pick: unique"), &rest);

    let (ended, _) = world.run_test(&test, &[]);

    ended.expect(0);
    assert!(ended.stderr.contains("set `per: vu` to keep the VU's row"), "{ended}");
    assert_eq!(own_accounts(&accounts(&server, &["in", "out"])), 3);
    let all: BTreeSet<String> =
        accounts(&server, &["in", "work"]).into_values().flatten().collect();
    assert_eq!(all.len(), 9, "{:?}", server.paths());
}

#[test]
fn the_vus_of_a_lost_worker_come_back_with_their_accounts() {
    let (world, server) = (World::new().on_all_cores(), Recorder::start());
    let (control, mut workers) = world.system(2);
    let rest = format!("workflows:\n{}", workflow("w", "vus: 6, duration: 40s"));
    let test = with_accounts(&world, &server.url, (6, "pick: unique, per: vu"), &rest);
    let logins = || server.paths().iter().filter(|path| path.starts_with("/in/")).count();
    world.submit(&control, &test);
    until("all logins", WITHIN, || (logins() >= 6).then_some(()));

    workers.push(world.worker(&control));
    workers[..2].iter_mut().for_each(Process::kill);
    workers.push(world.worker(&control));

    until("the logins of all replacements", WITHIN, || (logins() >= 12).then_some(()));
    assert_eq!(own_accounts(&accounts(&server, &["in", "work"])), 6);
}

#[test]
fn datacenters_that_each_run_the_whole_load_share_no_account() {
    let (world, server) = (World::new().on_all_cores(), Recorder::start());
    let sizes = ["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "2"];
    let playground = Playground::start(&world, &sizes);
    until("free cores in both datacenters", WITHIN, || {
        let cluster = get_json(&playground.apis[0], "/api/v1/cluster")?;
        let is_free =
            |known: &&Value| known["is_fresh"] == true && known["free_cores"].as_u64() > Some(1);
        (cluster["datacenters"].as_array()?.iter().filter(is_free).count() == 2).then_some(())
    });
    let rest = format!(
        "workflows:\n{}run: {{ datacenters: all, each: true }}\n",
        workflow("w", "vus: 5, iterations: 2")
    );
    let submit = |rows| {
        with_accounts(&world, &server.url, (rows, "pick: unique, per: vu"), &rest);
        world.run(["submit", "test.yaml", "--watch", "--gate", &playground.gates()])
    };

    let refused = submit(9);
    assert!(!refused.status.success(), "{refused}");
    assert!(refused.stderr.contains("9 for 10 VUs (5 in each of 2 datacenters)"), "{refused}");
    assert_eq!(accounts(&server, &["in", "work"]).len(), 0);

    submit(10).expect(0);
    assert_eq!(own_accounts(&accounts(&server, &["in", "work", "out"])), 10);
}

/// The merged aggregate of a metric.
fn metric(summary: &Value, name: &str, aggregate: &str) -> Option<f64> {
    let metrics = summary["metrics"].as_array()?;
    metrics.iter().find(|metric| metric["name"] == name)?["values"][aggregate].as_f64()
}

#[test]
fn a_poll_that_never_finishes_is_shown_and_fails_if_the_test_says_so() {
    let world = World::new();
    let limit = "thresholds: [ failed < 1% ]";
    // Half of the iterations poll in vain.
    let rows = [
        ("continue", limit, 0),
        ("continue", "thresholds: [ loops_at_max == 0 ]", THRESHOLD_FAILED),
        ("fail", "", THRESHOLD_FAILED),
        ("fail", limit, THRESHOLD_FAILED),
        ("fail", "thresholds: [ failed < 60% ]", 0),
        ("fail", "thresholds: [ failed < 1%, failed_iterations <= 50% ]", 0),
    ];
    for (on_max, thresholds, code) in rows {
        let server = Recorder::start();
        let text = format!(
            "target: {}\nworkflows:\n  w:\n    load: {{ vus: 2, iterations: 2 }}\n    steps:\n      \
             - while: {{ condition: vu.id == 1, max: 5, on_max: {on_max}, steps: [ {{ get: /job }} ] }}\n      \
             - get: /after\n{thresholds}\n",
            server.url
        );

        let (ended, summary) = world.run_test(&world.write("test.yaml", text), &[]);

        ended.expect(code);
        let asked = |path: &str| server.paths().iter().filter(|known| *known == path).count();
        assert_eq!((asked("/job"), asked("/after")), (10, if on_max == "fail" { 2 } else { 4 }));
        assert_eq!(metric(&summary, "loops_at_max", "count"), Some(2.0));
        let shown = ended.to_string();
        assert!(shown.contains("w: `while vu.id == 1` stopped at its `max`, 2 times"), "{shown}");
        let reason = " w  `while vu.id == 1` reached its maximum of 5      2\n";
        assert_eq!(shown.contains(reason), on_max == "fail", "{shown}");
    }
}

#[test]
fn durations_have_thresholds_and_give_way_to_a_custom_metric() {
    let (world, server) = (World::new(), Recorder::start());
    let run = |rest: &str, step: &str| {
        let text = format!(
            "target: {}\n{rest}\nworkflows:\n  w:\n    load: {{ vus: 1, iterations: 2 }}\n    steps:\n      \
             - group: {{ name: pay, steps: [ {{ get: / }}, {{ pause: 100ms }} ] }}\n      - {step}\n",
            server.url
        );
        world.run_test(&world.write("test.yaml", text), &[])
    };
    let holding = "thresholds: [ iteration_duration.min >= 195ms, 'group_duration.min{group=pay} >= 95ms', loops_at_max == 0 ]";
    let custom =
        "metrics: { iteration_duration: distribution }\nthresholds: [ iteration_duration.min > 6 ]";

    run(holding, "pause: 100ms").0.expect(0);
    run("thresholds: [ 'group_duration.max{group=pay} < 50ms' ]", "pause: 1ms")
        .0
        .expect(THRESHOLD_FAILED);
    let (ended, summary) = run(custom, "record: { iteration_duration: \"7\" }");
    ended.expect(0);
    assert_eq!(metric(&summary, "iteration_duration", "count"), Some(2.0));
}

/// A server whose bodies are hard to read.
fn awkward() -> MockServer {
    MockServer::http(|request| {
        let json = |bytes: usize| {
            format!(r#"{{"next":"p2","ERROR":"{}"}}"#, "x".repeat(bytes)).into_bytes()
        };
        let (head, body) = match request.target.as_str() {
            "/large" => ("200 OK", json(3 << 20)),
            "/huge" => ("200 OK", json(17 << 20)),
            "/cut" => ("200 OK\r\ncontent-length: 5000", json(10)),
            "/gzip" => (
                "200 OK\r\ncontent-encoding: gzip",
                encode("gzip", &json(5_000)).unwrap()[..30].to_vec(),
            ),
            "/plain" => ("200 OK\r\ncontent-encoding: gzip", json(10)),
            "/form" => {
                let (style, menu) = ("p { color: red }\n".repeat(1_000), "<a>Menu</a>".repeat(500));
                let page = format!(
                    "<title>Sign up</title><style>{style}</style><nav>{menu}</nav><p>This field is required"
                );
                ("403 Forbidden\r\ncontent-type: text/html", page.into_bytes())
            }
            _ => ("200 OK", b"{}".to_vec()),
        };
        let head = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n");
        Response::raw([head.as_bytes(), &body].concat()).then_close()
    })
}

#[test]
fn a_body_that_could_not_be_read_is_never_not_found() {
    let world = World::new();
    let by_json = "capture: { next: { json: $.next, default: none } }";
    let by_regex = "capture: { next: { regex: '\"next\":\"(\\w+)', default: none } }";
    let check = "check: { expect: '!body.contains(\"ERROR\")', warn: true }, capture: { next: { status: true } }";
    let rows = [
        ("/large", by_json, 0, Some("/page/p2")),
        ("/huge", by_json, 1, None),
        ("/huge", by_regex, 1, None),
        ("/gzip", by_regex, 1, None),
        ("/plain", by_json, 1, None),
        ("/cut", by_json, 1, None),
        ("/gzip", check, 1, None),
        ("/huge", check, 1, Some("/page/200")),
        ("/empty", by_json, 0, Some("/page/none")),
    ];
    for (path, look, failed, next) in rows {
        let server = awkward();
        let url = server.url();
        let steps = format!("{{ get: {path}, {look} }}, {{ get: \"/page/${{next}}\" }}");
        let text =
            format!("target: {url}\nworkflows: {{ w: {{ load: once, steps: [ {steps} ] }} }}\n");

        let (ended, summary) = world.run_test(&world.write("test.yaml", text), &[]);

        assert_eq!(summary["totals"]["failed"], failed, "{path}: {ended}");
        let log: Vec<String> =
            server.requests().iter().map(|request| request.target.clone()).collect();
        assert_eq!(
            log.iter().find(|path| path.starts_with("/page/")).map(String::as_str),
            next,
            "{path}"
        );
        assert!(summary["checks"].as_array().unwrap().iter().all(|check| check["passed"] == 0));
    }
}

#[test]
fn a_failure_shows_its_status_first_and_the_text_of_its_page() {
    let world = World::new();
    let server = awkward();
    let url = server.url();
    let step = "{ name: form, get: /form, capture: { id: { header: x-id } } }";
    let test = world.write(
        "test.yaml",
        format!("target: {url}\nworkflows: {{ w: {{ load: once, steps: [ {step} ] }} }}\n"),
    );

    let (ended, _) = world.run_test(&test, &["--out", "html=report.html"]);
    let short = world.run(["run", "test.yaml", "--debug"]).stdout;
    let whole = world.run(["run", "test.yaml", "--debug", "--step", "form"]).stdout;

    assert!(
        ended.to_string().contains("example: status 403, capture `id` found nothing"),
        "{ended}"
    );
    let report = std::fs::read_to_string(world.path("report.html")).unwrap();
    assert!(report.contains("Sign up\\nThis field is required"));
    assert!(
        short.contains("< Sign up\n  < This field is required") && short.lines().count() < 30,
        "{short}"
    );
    assert!(whole.contains("<title>Sign up</title>"), "{whole}");
}

#[test]
fn calls_of_scripts_count_from_their_start_also_if_they_are_cut() {
    let world = World::new();
    let ((control, _workers), target) = (world.system(1), world.target());
    let server = MockServer::silent();
    world.write("echo.proto", include_str!("../../../../examples/echo.proto"));
    let silent = server.address();
    let address = &target.address;
    let script = format!(
        "import http from 'k6/http'; import ws from 'k6/ws'; import grpc from 'k6/net/grpc';\n\
         const client = new grpc.Client(); client.load([], 'echo.proto');\n\
         export const options = {{ scenarios: {{ s: {{ executor: 'constant-vus', vus: 3, duration: '3s', gracefulStop: '0s' }} }} }};\n\
         export default function () {{\n\
           http.get('http://{address}/redirect/0');\n\
           if (__VU == 1) http.get('http://{silent}/');\n\
           if (__VU == 2) ws.connect('ws://{silent}/', () => {{}});\n\
           if (__VU == 3) {{ client.connect('{address}', {{ plaintext: true }}); new grpc.Stream(client, 'shop.Store/Echo'); }}\n\
         }}\n"
    );

    let job = world.submit(&control, &world.write("test.js", script));

    let counted = outcomes(&world.summary(&control, &job));
    assert_eq!(counted["cancelled"], 3, "{counted:?}");
    let result = control.get(&format!("/jobs/{job}/results"));
    for of in ["steps", "parts"] {
        let points = result["series"].as_array().unwrap().iter();
        let figures = points.filter_map(|point| point["figures"][of].as_array()).flatten();
        let started: u64 = figures.filter_map(|entry| entry[1]["started"].as_u64()).sum();
        assert_eq!(started, counted.values().sum::<u64>(), "{of}");
    }
}

fn pass_error_codes(program: &str) {
    let world = World::new();
    let server = awkward();
    let url = server.url();
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let script = format!(
        "import http from 'k6/http';\n\
         export const options = {{ blacklistIPs: ['127.0.0.2/32'] }};\n\
         export default function () {{\n\
           const urls = ['http://{closed}/', 'http://127.0.0.2:1/', 'http://[invalid/', '{url}/gzip', '{url}/plain'];\n\
           console.log('codes', urls.map((url) => http.get(url)).map((r) => `${{r.status}}/${{r.error_code}}`).join(' '));\n\
         }}\n"
    );
    let mut command = world.of(program);
    command.env("K6_NO_USAGE_REPORT", "true").arg("run").arg(world.write("test.js", script));

    let ended = Process::start(&mut command).end(WITHIN).to_string();

    assert!(ended.contains("codes 0/1212 0/1110 0/1020 0/1000 0/1701"), "{ended}");
}

#[test]
fn failures_have_their_error_codes() {
    pass_error_codes(crate::HYPERSCALE);
}

#[needs("k6")]
#[test]
fn failures_have_these_error_codes_in_k6_too() {
    pass_error_codes("k6");
}
