//! Metrics and exit codes of scripts that could be wrong without any visible sign.

use hyperscale_testkit::{Ended, Process, Recorder, WITHIN, World, read_json};
use serde_json::json;

const IMPORTS: &str = "import http from 'k6/http'; import exec from 'k6/execution';
    import { check } from 'k6'; import { Counter } from 'k6/metrics';";
const EMPTY: &str = "export default function () {}";

fn run(world: &World, script: &str, flags: &[&str]) -> Ended {
    world.write("test.js", format!("{IMPORTS}\n{script}"));
    Process::start(world.command().args(["run", "test.js", "-q"]).args(flags)).end(WITHIN)
}

#[test]
fn a_test_that_our_limits_cut_is_inconclusive() {
    let world = World::new();
    let rows = [
        ("stretch: 0.2", "for (;;);", "without a pause"),
        ("memory: 8", "for (const all = [];;) all.push({})", "too much memory"),
        ("memory: 2", "for (let a = {}, i = 0;; i++) a['k' + i] = i", "too much memory"),
        (
            "memory: 8",
            "Promise.resolve([]).then((all) => { for (;;) all.push({}) })",
            "too much memory",
        ),
    ];
    for (limit, code, reason) in rows {
        let script = format!(
            "export const options = {{ ext: {{ hyperscale: {{ {limit} }} }} }};
             export default function () {{ {code} }}"
        );

        let ended = run(&world, &script, &[]);

        ended.expect(115);
        assert!(ended.stdout.contains(reason), "{ended}");
        let as_k6 = Process::start(world.command().args(["k6", "run", "test.js"]));
        as_k6.end(WITHIN).refuses(115, &["level=error msg=\"INCONCLUSIVE", reason]);
    }
}

#[test]
fn a_counter_that_adds_up_to_zero_is_in_the_summary_and_counts_are_integers() {
    let world = World::new();
    let script = "const [zero, both, unused] = ['zero', 'both', 'unused'].map((it) => new Counter(it));
        export default function () { zero.add(0); both.add(1); both.add(-1) }
        export const handleSummary = ({ metrics }) =>
          ({ stdout: [metrics.zero.values.count, metrics.both.values.count, 'unused' in metrics].join() })";

    let ended = run(&world, script, &["-i", "5", "--summary-export", "s.json"]);

    assert_eq!(ended.stdout, "0,0,false", "{ended}");
    let export = std::fs::read_to_string(world.path("s.json")).unwrap();
    assert!(export.contains("\"count\": 5,") && export.contains("\"count\": 0,"), "{export}");
}

#[test]
fn hosts_replace_addresses_and_a_number_is_not_masked() {
    let (world, target, replaced) = (World::new(), Recorder::start(), Recorder::start());
    let [to, from] = [&target, &replaced].map(|it| it.url.trim_start_matches("http://"));
    let script = format!(
        "export const options = {{ hosts: {{ '{from}': '{to}' }} }};
         export default () => check(http.get('http://{from}/x'), {{ [`status is ${{__ENV.MAX_TOKENS}}`]: true }})"
    );

    let ended = run(&world, &script, &["-e", "MAX_TOKENS=200", "--summary-mode=compact"]);

    assert_eq!((target.count("/x"), replaced.count("/")), (1, 0));
    assert!(ended.stdout.contains("✓ status is 200"), "{ended}");
}

#[test]
fn the_first_cause_decides_the_exit_code() {
    let failing = "export const options = { thresholds: { http_reqs: ['count>0'] } };";
    let rows = [
        ("export const handleSummary = () => ({ 'no/a': '', stderr: 'next' });", 0, "no/a"),
        (&format!("{failing} export function setup() {{ throw 'no login' }}"), 107, "no login"),
        ("exec.test.abort('TARGET is missing');", 108, "TARGET is missing"),
    ];
    for (script, code, words) in rows {
        run(&World::new(), &format!("{script} {EMPTY}"), &[]).refuses(code, &[words]);
    }
}

#[test]
fn setup_and_teardown_are_not_iterations() {
    let script = format!("export function setup() {{}} export function teardown() {{}} {EMPTY}");

    let ended = run(&World::new(), &script, &["-i", "2"]);

    assert!(ended.stdout.contains("\n Iterations    2 "), "{ended}");
}

#[test]
fn a_change_of_builtins_stays_with_its_vu() {
    let world = World::new();
    let script = |isolate: bool| {
        format!(
            "export const options = {{ ext: {{ hyperscale: {{ isolate: {isolate} }} }},
               scenarios: {{ all: {{ executor: 'per-vu-iterations', vus: 2 }} }} }};
             export default function () {{ console.log(`saw ${{Math.mine}}`); Reflect.set(Math, 'mine', 'another') }}"
        )
    };

    for isolate in [false, true] {
        let log = run(&world, &script(isolate), &["--cores", "1"]).stderr;

        assert_eq!(log.matches("saw undefined").count(), 2, "{log}");
    }
}

#[test]
fn open_replaces_invalid_bytes_as_k6_does_and_warns() {
    let world = World::new();
    std::fs::write(world.path("names.txt"), b"Jos\xe9").unwrap();

    let ended =
        run(&world, "const name = open('names.txt'); export default () => console.log(name)", &[]);

    assert!(ended.stderr.contains("Jos\u{fffd}"), "{ended}");
    assert!(ended.stderr.contains("line 1 is not valid UTF-8"), "{ended}");
}

#[test]
fn the_summary_of_a_script_that_stops_itself_has_the_thresholds_as_k6_has_them() {
    let rows = [
        ("if (__VU === 1) throw new Error('in a VU');", "", 107),
        ("export function setup() { throw new Error('in setup'); }", "", 107),
        ("", "exec.test.abort()", 108),
    ];
    for (init, iteration, code) in rows {
        let script = format!(
            "new Counter('n');
            export const options = {{ iterations: 3, thresholds: {{ n: ['count<1', 'count>0'] }} }};
            export default function () {{ {iteration} }}
            export const handleSummary = ({{ metrics }}) =>
              ({{ stdout: ['count<1', 'count>0'].map((it) => metrics.n.thresholds[it].ok).join() }});
            {init}"
        );

        let ended = run(&World::new(), &script, &[]);

        assert_eq!(ended.status.code(), Some(code), "{ended}");
        assert_eq!(ended.stdout, "true,false", "{ended}");
    }
}

#[test]
fn a_request_with_an_invalid_url_shows_its_cookies() {
    let script = "export default () =>
        console.log(http.get('ftp://127.0.0.1:1', { cookies: { a: 'b' } }).request.headers.Cookie[0])";

    let ended = run(&World::new(), script, &[]);

    assert!(ended.stderr.contains("a=b"), "{ended}");
}

#[test]
fn the_machine_readable_summary_has_the_schema_of_k6() {
    let world = World::new();
    let script = "import { check } from 'k6';
        const it = { f() {} }; it.all = [it];
        export default () => (check(__ITER, { first: (it) => it === 0 }), console.log(it));
        export const handleSummary = (data) => ({ stdout: data.version });";
    world.write("test.js", script);

    let flags = ["-i", "4", "--new-machine-readable-summary", "--summary-export", "out.json"];
    let ended = world.run(["k6", "run", "-q", "--log-format=raw", "test.js"].iter().chain(&flags));

    ended.expect(0);
    assert_eq!(ended.stdout, "1.0.0");
    assert!(ended.stderr.contains(r#"{"f":"[object Function]","all":["[Circular]"]}"#), "{ended}");
    let results = &read_json(&world.path("out.json"))["results"];
    assert_eq!(results["checks"]["results"], json!([{ "fails": 3, "name": "first", "passes": 1 }]));
    let failed = json!({ "matches": 3, "rate": 0.75, "total": 4 });
    assert_eq!(results["checks"]["metrics"][1]["values"], failed);
    let mut metrics = results["metrics"].as_array().unwrap().iter();
    assert_eq!(metrics.find(|it| it["name"] == "iterations").unwrap()["values"]["count"], 4.0);
}

#[test]
fn the_options_come_from_init_code_in_compatibility_mode() {
    let world = World::new();
    world.write("config.js", "exports.default = { iterations: 3 };");
    world.write(
        "test.js",
        "import config from './config.js';
         export const options = { iterations: config.iterations };
         export default () => console.log('an iteration');",
    );

    for command in [["k6", "run", "test.js"], ["run", "--like-k6", "test.js"]] {
        let ended = world.run(command);

        ended.expect(0);
        assert_eq!(ended.stderr.matches("an iteration").count(), 3, "{ended}");
    }
}

#[test]
fn a_scenario_gets_the_part_of_rps_that_the_others_do_not_use() {
    let world = World::new();
    let target = world.target();
    let script = format!(
        "import http from 'k6/http';
         const once = {{ executor: 'shared-iterations', iterations: 1 }};
         const load = {{ executor: 'constant-vus', vus: 2, duration: '2s' }};
         export const options = {{ rps: 20, scenarios: {{ a: once, b: once, c: once, load }} }};
         export default () => http.get('{}');",
        target.url("/json")
    );
    world.write("rps.js", script);

    world.run(["run", "rps.js"]).expect(0);

    // An equal part of the rate would allow 15 requests.
    let requests = target.counted().requests;
    assert!((22..=48).contains(&requests), "{requests}");
}
