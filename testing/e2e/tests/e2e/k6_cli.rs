//! `hyperscale k6`, compared with the real k6.

use std::process::Command;

use hyperscale_mock_server::MockServer;
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, Recorder, WITHIN, World, read_json};
use serde_json::Value;

const EMPTY: &str = "export default function () {}";

/// A world in which `./k6` is a link to Hyperscale.
fn world() -> World {
    let world = World::new();
    std::os::unix::fs::symlink(crate::HYPERSCALE, world.path("k6")).unwrap();
    world
}

/// A shell command in which `$K6` is a program.
fn command(world: &World, program: &str, line: &str) -> Command {
    let mut command = world.shell(line);
    command.env("K6", program).env("XDG_CONFIG_HOME", world.path("config"));
    command
}

fn own(world: &World, line: &str) -> Ended {
    Process::start(&mut command(world, "./k6", line)).end(WITHIN)
}

fn real(world: &World, line: &str) -> Ended {
    // Its REST API would take a fixed port.
    Process::start(&mut command(world, "k6 --address=127.0.0.1:0", line)).end(WITHIN)
}

/// Runs a command line with both tools, and asserts that the exit codes and the results of `of`
/// match.
#[track_caller]
fn same<T: PartialEq + std::fmt::Debug>(world: &World, line: &str, of: impl Fn(&Ended) -> T) -> T {
    let (own, real) = (own(world, line), real(world, line));
    own.expect_no_panic();
    assert_eq!(own.status.code(), real.status.code(), "{line}\nown: {own}\nk6: {real}");
    assert_eq!(of(&own), of(&real), "{line}\nown: {own}\nk6: {real}");
    of(&own)
}

fn json(ended: &Ended) -> Value {
    serde_json::from_str(&ended.stdout).unwrap_or_else(|error| panic!("{error}: {ended}"))
}

#[needs("k6")]
#[test]
fn every_flag_of_k6_is_known() {
    let world = world();
    same(&world, "$K6 version | cut -c1-11; $K6 --version | cut -c1-11", |it| it.stdout.clone());
    same(&world, "$K6 version --json", |ended| json(ended)["version"].clone());
    for command in ["run", "inspect", "archive", "version"] {
        let line = format!("$K6 {command} --help");
        let (own, real) = (own(&world, &line).stdout, real(&world, &line).stdout);
        let flags = real.lines().filter(|it| it.starts_with("  -") || it.starts_with("      --"));
        let flags = flags.map(|line| {
            let words = line.split_whitespace().take_while(|word| word.starts_with('-'));
            words.collect::<Vec<_>>().join(" ")
        });
        let flags: Vec<String> = flags.collect();

        assert!(flags.len() > 10, "{real}");
        for flag in flags {
            let is_shown = [' ', '[', '\n'].iter().any(|end| own.contains(&format!("{flag}{end}")));
            assert!(is_shown, "{command} lacks {flag}");
        }
    }
}

/// `testing/differential/run k6 api` compares the API itself with k6's.
#[test]
fn the_rest_api_fails_only_for_a_port_that_the_test_needs() {
    let world = world();
    world.write("a.js", EMPTY);
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();

    own(&world, &format!("$K6 run --address {address} a.js")).refuses(106, &[&address]);
    own(&world, "$K6 run --address 127.0.0.1:0 a.js").expect(0);
    own(&world, "$K6 run --address= a.js").expect(0);
}

#[test]
fn the_variables_of_a_kubernetes_service_get_no_warning() {
    let world = world();
    world.write("a.js", EMPTY);
    let of_service = "K6_A_SERVICE_HOST=1 K6_A_SERVICE_PORT_API=1 K6_A_PORT=1 K6_A_PORT_6565_TCP=1";

    let ended = own(&world, &format!("{of_service} K6_B_PORT=1 $K6 run a.js"));

    ended.refuses(0, &["K6_B_PORT"]);
    assert!(!ended.stderr.contains("K6_A_"), "{ended}");
}

#[needs("k6")]
#[test]
fn an_archive_can_be_archived_again_with_other_options() {
    let world = world();
    world.write("data.txt", "from the file");
    world.write("lib.js", "export const text = open('./data.txt');");
    world.write("a.js", "import { text } from './lib.js'; export default () => console.log(text);");
    own(&world, "$K6 archive a.js -O a.tar && rm a.js lib.js data.txt").expect(0);

    own(&world, "$K6 archive a.tar --iterations 3 -O b.tar").expect(0);

    let lines =
        same(&world, "$K6 run b.tar", |ended| ended.stderr.matches("from the file").count());
    assert_eq!(lines, 3);
}

#[test]
fn what_is_not_applied_is_reported_or_refused() {
    let world = world();
    let options = "vu: 3, ext: { hyperscale: { memroy: 1 } }";
    world.write("a.js", format!("export const options = {{ {options} }}; {EMPTY}"));
    world.write("b.js", format!("export const options = {{ noCookiesReset: 'yes' }}; {EMPTY}"));
    world.write("c.json", r#"{ "lingre": true, "vus": null }"#);

    let flags = "--profiling-enabled -c c.json --traces-output otel --compatibility-mode base";
    let warned =
        own(&world, &format!("K6_FEATURES=a K6_VSU=1 K6_OTEL_HEADERS=a $K6 run {flags} a.js"));

    let named = "`vu` `memroy` `lingre` K6_FEATURES K6_VSU --profiling-enabled \
                 --traces-output --compatibility-mode K6_OTEL_HEADERS";
    warned.refuses(0, &named.split(' ').collect::<Vec<_>>());
    own(&world, "$K6 run --paused --gate 127.0.0.1:1 a.js").refuses(104, &["--paused"]);
    let browser =
        "{ ui: { executor: 'shared-iterations', options: { browser: { type: 'firefox' } } } }";
    world.write("d.js", format!("export const options = {{ scenarios: {browser} }}; {EMPTY}"));
    own(&world, "$K6 run d.js").refuses(104, &["scenario ui must be `chromium`"]);
    own(&world, "$K6 run --once -i 2 --log-ns-timestamps a.js")
        .refuses(104, &["--once and --iterations", "000Z"]);
    own(&world, "$K6 run b.js").refuses(104, &["`noCookiesReset` is invalid"]);
    own(&world, "$K6 cloud run a.js").refuses(255, &["k6 cloud", "--gate"]);
    world.run(["run", "b.js"]).refuses(104, &["`noCookiesReset` is invalid"]);
    world.run(["run", "a.js"]).refuses(104, &["did you mean `vus`?"]);
    world.write("e.js", EMPTY);
    world.run(["run", "e.js", "-o", "json=s.json"]).refuses(0, &["k6-json="]);
}

#[needs("k6")]
#[test]
fn flags_variables_script_and_file_have_the_precedence_of_k6() {
    let world = world();
    let script = "import exec from 'k6/execution';
        export const options = { iterations: 3, userAgent: 'script', batch: 3, throw: true };
        export function setup() { const o = exec.test.options;
          return [o.userAgent, o.batch, o.batchPerHost, o.throw, o.tags, __ENV.A] }
        export default function () {}
        export const handleSummary = (data) =>
          ({ stdout: JSON.stringify([data.setup_data, data.metrics.iterations.values.count]) })";
    world.write("a.js", script);
    world.write("c.json", r#"{ "duration": "9s", "batch": 2, "batchPerHost": 2 }"#);
    let lines = [
        "A=system K6_BATCH=4 K6_TAGS=a:b $K6 -q --config=c.json run a.js --throw=false",
        "K6_CONFIG=c.json K6_BATCH=4 K6_DURATION=9s $K6 run -qw -u2 -i=5 --batch 5 --tag a=b=c -eA=1 - <a.js",
        "A=system K6_USER_AGENT=x $K6 run -i1 -i2 --quiet=true --include-system-env-vars=false a.js",
    ];
    for line in lines {
        same(&world, line, json);
    }
}

#[needs("k6")]
#[test]
fn exit_codes_are_those_of_k6() {
    let world = world();
    let failing = "import exec from 'k6/execution'; import { sleep } from 'k6';
        export const options = { thresholds: { iterations: ['count>5'] } };";
    let scripts = [
        ("empty", EMPTY.to_owned()),
        ("syntax", "export default function ({".to_owned()),
        ("nothing", String::new()),
        ("init", format!("throw 'no'; {EMPTY}")),
        ("fails", format!("{failing} {EMPTY}")),
        ("marked", format!("{failing} export default () => exec.test.fail('no')")),
        ("aborted", format!("{failing} export default () => exec.test.abort('no')")),
        ("teardown", format!("{failing} {EMPTY} export function teardown() {{ throw 'no' }}")),
        ("waits", format!("{failing} export default () => {{ console.log('up'); sleep(1) }}")),
    ];
    scripts.iter().for_each(|(name, script)| drop(world.write(name, script)));
    let rows = [
        ("run", 255),
        ("run --nope empty", 255),
        ("run -d 5 empty", 255),
        ("run -o nope empty", 255),
        ("run --execution-segment 2 empty", 255),
        ("run missing", 255),
        ("run syntax", 255),
        ("run nothing", 255),
        ("run -c missing empty", 104),
        ("run -u 0 -d 1s empty", 104),
        ("run -d 0 empty", 104),
        ("run init", 107),
        ("run --summary-export no/folder empty", 0),
        ("run --http-debug fails", 99),
        ("run --no-thresholds=true fails", 0),
        ("run marked", 110),
        ("run aborted", 108),
        ("run teardown", 107),
    ];
    for (words, code) in rows {
        assert_eq!(same(&world, &format!("$K6 {words}"), |it| it.status.code()), Some(code));
    }
    for program in ["./k6", "k6 --address=127.0.0.1:0"] {
        let line = "exec $K6 run -d 30s --log-format raw --log-output stdout waits";
        let run = Process::start(&mut command(&world, program, line));
        run.announced("up");
        run.signal(rustix::process::Signal::INT);
        run.end(WITHIN).expect(105);
    }
}

#[needs("k6")]
#[test]
fn what_k6_does_not_start_runs_nothing() {
    let world = world();
    let rest = "export function setup() { console.log('was set up') } export default function () {}
        export const handleSummary = () => ({ stdout: 'summary' })";
    let options = |options: &str| format!("export const options = {{ {options} }};");
    for (variable, start, exit) in [
        ("", options("thresholds: { iterations: 'count>0' }"), 104),
        ("", options("thresholds: { 'iterations{team}': ['count<9'] }"), 104),
        ("", options("thresholds: { 'iterations{team:}': ['count<9'] }"), 104),
        ("", options("thresholds: { 'iterations{team:a': ['count<9'] }"), 104),
        ("K6_THROW=1", String::new(), 104),
        ("", options("vus: 3, iterations: 3") + "if (__VU === 3) throw new Error('no user');", 107),
    ] {
        world.write("a.js", format!("{start} {rest}"));
        let seen = same(&world, &format!("{variable} $K6 run -q a.js"), |it| {
            (it.status.code(), it.stdout.contains("summary"), it.stderr.contains("was set up"))
        });

        assert_eq!(seen, (Some(exit), exit == 107, false), "{variable} {start}");
    }
}

#[needs("k6")]
#[test]
fn a_grpc_client_is_not_connected_until_the_server_answers() {
    let world = world();
    let silent = MockServer::silent();
    let script = "import grpc from 'k6/net/grpc'; export default function () {}
        export function setup() { new grpc.Client().connect(__ENV.AT, { plaintext: true, timeout: '200ms' }) }";
    world.write("a.js", script);

    let line = format!("$K6 run -e AT={} a.js", silent.address());

    assert_eq!(same(&world, &line, |it| it.status.code()), Some(107));
}

#[needs("k6")]
#[test]
fn the_console_has_the_formats_of_k6() {
    let world = world();
    world.write(
        "a.js",
        r#"export default () => { console.log('a "b"', {c: 1}); console.warn('w') }"#,
    );
    let run = "$K6 run -q --no-summary a.js";
    let lines = [
        format!("{run} 2>&1"),
        format!("{run} --log-format=json --log-output=stdout"),
        format!("K6_LOG_FORMAT=raw {run} --log-output=file=log,level=warning; cat log; rm log"),
        format!("{run} --console-output log --log-output none 2>&1; cat log; rm log"),
    ];
    for line in lines {
        let line = format!(r#"({line}) | sed -E 's/"20[0-9T:+-]+Z?"/TIME/'"#);
        assert_ne!(same(&world, &line, |ended| ended.stdout.clone()), "");
    }
}

#[test]
fn http_debug_shows_each_request_of_the_whole_test() {
    let (world, target) = (world(), Recorder::start());
    world.write(
        "a.js",
        "import http from 'k6/http'; export default () => http.get(__ENV.URL);
        export function handleSummary() { /* So the usual one is shown. */ }",
    );
    for (flag, bodies) in [("--http-debug", 0), ("--http-debug=full", 3)] {
        let ended =
            world.run(["k6", "run", "-i3", flag, "-e", &format!("URL={}/x", target.url), "a.js"]);

        ended.expect(0);
        assert_eq!(
            ended.stderr.matches(r#"msg="Request:\nGET /x HTTP/1.1\n"#).count(),
            3,
            "{ended}"
        );
        assert_eq!(ended.stderr.matches(r"\n\nok\n").count(), bodies, "{ended}");
        assert!(ended.stdout.contains("http_reqs") && !ended.stdout.contains("DONE"), "{ended}");
    }
}

const SCENARIOS: &str = "export const options = { setupTimeout: 1500, tlsVersion: 'tls1.2', dns: { ttl: '1m' },
  thresholds: { http_reqs: ['count<5', { threshold: 'rate<1', abortOnFail: true, delayAbortEval: 900 }] },
  executionSegment: __ENV.PART, systemTags: ['url', 'name'], cloud: { name: 'x' }, scenarios: {
  a: { executor: 'ramping-vus', gracefulRampDown: '2s', stages: [{ duration: '10s', target: '20' },
       { duration: '20s', target: 0 }, { duration: '1h', target: 4 }, { duration: 5000, target: 0 }] },
  b: { executor: 'constant-arrival-rate', rate: 5, duration: '60s', preAllocatedVUs: 2, maxVUs: 8, startTime: '20s' },
  c: { executor: 'shared-iterations', vus: 2, iterations: 4, maxDuration: '1s', gracefulStop: '0s' } } };";

#[needs("k6")]
#[test]
fn inspect_prints_what_k6_prints() {
    let world = world();
    world.write("a.js", format!("{SCENARIOS} {EMPTY}"));
    world.write("b.js", format!("export const options = {{ duration: '90s' }}; {EMPTY}"));
    for words in ["a.js", "--execution-requirements a.js", "--execution-requirements b.js"] {
        same(&world, &format!("K6_VUS=3 PART=1/3 $K6 inspect {words}"), json);
    }
    same(&world, "$K6 inspect --execution-requirements -e PART=50% a.js", json);
}

#[needs("k6")]
#[test]
fn each_tool_runs_the_archives_of_the_other() {
    let (world, long) = (world(), "ü x".repeat(40));
    std::fs::create_dir_all(world.path(&format!("src/{long}"))).unwrap();
    world.write("src/near.txt", "near");
    let far = world.write(&format!("src/{long}/far.txt"), "far");
    world.write("src/lib.js", "export const near = open('./near.txt')");
    let script = format!(
        "import {{ near }} from '../lib.js'; const far = open({far:?});
         export const options = {{ duration: '1h' }}; {EMPTY}
         export const handleSummary = (data) =>
           ({{ stdout: [near, far, __ENV.A, __ENV.B, data.metrics.iterations.values.count].join() }})"
    );
    world.write(&format!("src/{long}/a.js"), script);
    let archive = format!("$K6 archive -i 3 -e A=a -e B=b 'src/{long}/a.js' -O");
    own(&world, &format!("{archive} - >own.tar")).expect(0);
    real(&world, &format!("{archive} real.tar")).expect(0);
    std::fs::remove_dir_all(world.path("src")).unwrap();

    for file in ["own.tar", "real.tar"] {
        let shown =
            same(&world, &format!("$K6 run -q -e B=c {file}"), |it| it.stdout.trim().to_owned());
        assert_eq!(shown, "near,far,a,c,3");
    }
    assert_eq!(own(&world, "$K6 run - <real.tar").stdout, "near,far,a,b,3");
    assert_eq!(world.run(["run", "real.tar"]).stdout.trim(), "near,far,a,b,3");
}

#[needs("k6")]
#[test]
fn a_segment_has_the_load_that_it_has_in_k6() {
    let world = world();
    let script = "export const options = { thresholds: {}, scenarios: {
          shared: { executor: 'shared-iterations', vus: 5, iterations: 23 },
          each: { executor: 'per-vu-iterations', vus: 7, iterations: 2 },
          rate: { executor: 'constant-arrival-rate', rate: 10, duration: '1050ms', preAllocatedVUs: 9 } } };
        for (const name in options.scenarios) options.thresholds[`iterations{scenario:${name}}`] = ['count>=0'];
        export default function () {}
        export const handleSummary = (data) => ({ stdout: JSON.stringify(
          Object.keys(options.thresholds).sort().map((name) => data.metrics[name].values.count)) })";
    world.write("a.js", script);
    let sequence = "--execution-segment-sequence 0,0.2,1/2,1";
    let segments = [format!("20% {sequence}"), format!("1/5:1/2 {sequence}"), "2/3:1".to_owned()];
    for segment in segments {
        same(&world, &format!("$K6 run -q a.js --execution-segment {segment}"), json);
    }
    world.write("b.js", format!("{EMPTY} export const setup = () => 1, teardown = console.log"));
    let idle = own(&world, "K6_EXECUTION_SEGMENT=1/2:1 $K6 run b.js --summary-export s.json");
    idle.refuses(0, &["has no load", "msg=1 "]);
    assert_eq!(read_json(&world.path("s.json"))["metrics"]["iterations"], Value::Null);
}

#[needs("k6")]
#[test]
fn no_vu_connection_reuse_connects_once_in_each_iteration() {
    let (world, target) = (world(), Recorder::start());
    let script = "import http from 'k6/http';
        export const options = { iterations: 2, noCookiesReset: true };
        const isNew = (response) => response.timings.connecting > 0;
        export default function () {
          const url = __ENV.URL, cookie = http.cookieJar().cookiesForURL(url).a !== undefined;
          http.cookieJar().set(url, 'a', 'b');
          console.log(isNew(http.get(url)), isNew(http.get(url)), cookie);
        }";
    world.write("a.js", script);
    let line =
        format!("URL={} $K6 run -q --log-format raw --no-vu-connection-reuse a.js", target.url);

    let shown = same(&world, &line, |ended| ended.stderr.trim().to_owned());

    assert_eq!(shown, "true false false\ntrue false true");
}

#[test]
fn a_gate_runs_the_test_and_the_flags_of_kubernetes_apply() {
    let world = world();
    let (control, _workers) = world.system(1);
    let options = "export const options = { thresholds: { iterations: ['count<4'] } };";
    world.write("a.js", format!("{options} {EMPTY}"));

    let ended =
        own(&world, &format!("$K6 run -i 4 --summary-export s.json --gate {} a.js", control.api));

    ended.refuses(99, &["thresholds on metrics 'iterations' have been crossed"]);
    assert!(control.get("/jobs").to_string().contains("job_"), "it ran elsewhere: {ended}");
    assert_eq!(read_json(&world.path("s.json"))["metrics"]["iterations"]["count"], 4);
    own(&world, "$K6 run --on kubernetes --workers 2 --min-workers 3 a.js")
        .refuses(104, &["--workers"]);
}

#[test]
fn many_arrival_rates_drop_nothing_at_their_start() {
    let world = World::quiet();
    let script = format!(
        "export const options = {{ scenarios: {{}}, thresholds: {{ iterations: ['count==12'] }} }};
         for (let i = 0; i < 12; i++) options.scenarios['s' + i] =
           {{ executor: 'constant-arrival-rate', rate: 1, duration: '1s', preAllocatedVUs: 2 }};
         {EMPTY}"
    );
    world.write("test.js", script);

    let ended = world.run(["run", "test.js", "-q"]);

    ended.expect(0);
}
