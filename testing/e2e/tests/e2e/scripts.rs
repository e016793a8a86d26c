//! k6 scripts give the same requests, counts, and exit codes as in k6, also across datacenters.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use hyperscale_mock_server::{MockServer, Request, Response};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN, World, get_json, read_json, until};
use serde_json::Value;

use crate::playground::{Playground, play};

/// A server that responds to every request and records it.
struct RecordingServer {
    url: String,
    server: MockServer,
}

impl RecordingServer {
    fn start() -> Self {
        let server = MockServer::http(respond);
        Self { url: server.url(), server }
    }

    /// The recorded requests, in an order that does not depend on timing.
    fn sorted(&self) -> Vec<String> {
        let mut requests = Vec::new();
        for request in self.server.requests() {
            let headers: Vec<_> = request.text_headers().collect();
            requests.push(normalized(&request.method, &request.target, &headers, &request.body));
        }
        requests.sort();
        requests
    }
}

const PAGE: &str = "<!doctype html><html><head><title>Shop</title></head><body><a href='/one'>1</a> \
    <a class=second href='/two'>2</a><ul><li class=a>x</li><li class=b>y</li></ul><form id=login \
    method=post action='/login'><input type=hidden name=csrf value=token><input name=user>\
    <button type=submit>Go</button></form></body></html>";

fn respond(request: &Request) -> Response {
    let (route, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
    let number = || route.rsplit('/').next().and_then(|number| number.parse::<u64>().ok());
    let mut status = 200;
    let mut more = String::new();
    let mut delay = Duration::ZERO;
    if route.starts_with("/status/") {
        status = number().unwrap_or(200);
    } else if route.starts_with("/redirect/") {
        status = number().unwrap_or(302);
        more = format!("location: {}\r\n", query.trim_start_matches("to="));
    } else if route == "/sign-in" {
        status = 302;
        more = format!("set-cookie: {query}; Path=/\r\nlocation: /home\r\n");
    } else if route == "/set" {
        more = format!("set-cookie: {query}; Path=/\r\n");
    } else if route.starts_with("/slow/") {
        delay = Duration::from_millis(number().unwrap_or(0));
    }

    let body = match route {
        "/text" => "no JSON",
        "/html" => PAGE,
        _ => r#"{"token":"t","list":[1,{"a":"b"}]}"#,
    };
    let words = match status {
        404 => "Not Found",
        500 => "Internal Server Error",
        302 => "Found",
        _ => "OK",
    };
    let length = body.len();
    let kind = if route == "/html" { "text/html" } else { "application/json" };
    let mut response = format!(
        "HTTP/1.1 {status} {words}\r\ncontent-type: {kind}\r\nx-two: 1\r\nx-two: 2\r\n\
         {more}content-length: {length}\r\n\r\n"
    );
    if request.method != "HEAD" {
        response.push_str(body);
    }
    Response::raw(response).delay(delay)
}

/// A request without what differs from one run to the next.
fn normalized(method: &str, path: &str, headers: &[(String, String)], body: &[u8]) -> String {
    let mut text = format!("{method} {path}");
    let boundary =
        headers.iter().find_map(|(_, value)| value.split_once("boundary=")).map(|(_, b)| b);
    let mut shown: Vec<String> = (headers.iter())
        .filter(|(name, value)| match name.as_str() {
            "content-type" | "authorization" | "accept" => true,
            "user-agent" => !value.contains("k6/") && !value.contains("hyperscale/"),
            name => name.starts_with("x-") || name == "content-encoding",
        })
        .map(|(name, value)| format!("{name}: {value}"))
        .collect();
    if let Some((_, cookies)) = headers.iter().find(|(name, _)| name == "cookie") {
        let mut cookies: Vec<&str> = cookies.split("; ").collect();
        cookies.sort_unstable();
        shown.push(format!("cookie: {}", cookies.join("; ")));
    }
    shown.sort();
    for line in shown {
        text.push_str(&format!(" | {line}"));
    }
    let is_zip = headers.iter().any(|(name, _)| name == "content-encoding");
    if !is_zip {
        text.push_str(&format!(" | {}", String::from_utf8_lossy(body)));
    }
    match boundary {
        Some(boundary) => text.replace(boundary, "BOUNDARY"),
        None => text,
    }
}

fn scripts() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/cli/tests/scripts");
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut scripts: Vec<PathBuf> = entries.filter(|path| path.is_file()).collect();
    scripts.sort();
    scripts
}

/// The deterministic results of a script.
#[derive(Debug, PartialEq)]
struct Outcome {
    exit: Option<i32>,
    requests: Vec<String>,
    /// Counters, rates, checks and thresholds.
    export_counts: BTreeMap<String, String>,
}

pub(crate) fn export_counts(path: &Path) -> BTreeMap<String, String> {
    let mut export_counts = BTreeMap::new();
    if !path.exists() {
        return export_counts;
    }
    let summary = read_json(path);
    for (name, metric) in summary["metrics"].as_object().unwrap() {
        for (condition, failed) in metric["thresholds"].as_object().into_iter().flatten() {
            export_counts.insert(format!("{name}: {condition}"), failed.to_string());
        }
        let is_bytes = name.starts_with("data_");
        for count in ["count", "passes", "fails"].iter().filter(|_| !is_bytes) {
            if let Some(count_of) = metric[count].as_f64() {
                export_counts.insert(format!("{name} {count}"), count_of.to_string());
            }
        }
    }
    let mut groups = vec![&summary["root_group"]];
    while let Some(group) = groups.pop() {
        groups.extend(group["groups"].as_object().into_iter().flatten().map(|(_, group)| group));
        for (_, check) in group["checks"].as_object().into_iter().flatten() {
            let counts = format!("{} {}", check["passes"], check["fails"]);
            export_counts.insert(format!("check {}", check["path"]), counts);
        }
    }
    export_counts
}

fn run(world: &World, script: &Path, with_k6: bool) -> (Outcome, Ended) {
    let server = RecordingServer::start();
    let export = if with_k6 { "k6.json" } else { "own.json" };
    let mut command = if with_k6 { world.of("k6") } else { world.command() };
    command.env("TARGET", &server.url);
    // Some scripts test behavior that only `hyperscale k6` shares with k6.
    let is_strict = std::fs::read_to_string(script).unwrap().contains("`hyperscale k6`");
    command.args((is_strict && !with_k6).then_some("k6"));
    // Otherwise k6 looks for extensions in every `require()`, also in those that never run.
    command.envs(with_k6.then_some(("K6_AUTO_EXTENSION_RESOLUTION", "false")));
    command.args(["run", "--quiet", "--summary-export", export]).arg(script);
    let ended = Process::start(&mut command).end(WITHIN);
    let export_counts = export_counts(&world.path(export));
    (Outcome { exit: ended.status.code(), requests: server.sorted(), export_counts }, ended)
}

/// k6 would fetch libraries, and there may be no network. It also lacks what later versions added.
fn is_beyond_k6(script: &Path) -> bool {
    script.ends_with("newer.js")
        || std::fs::read_to_string(script).unwrap().contains("https://jslib")
}

/// Checks all scripts, two at a time. `check` describes what is wrong with one.
fn check_scripts(check: impl Fn(&World, &Path) -> Option<String> + Sync) {
    let only = std::env::var("HYPERSCALE_SCRIPT").unwrap_or_default();
    let mut scripts = scripts();
    scripts.retain(|path| path.to_string_lossy().contains(&only));
    assert!(!scripts.is_empty(), "no script matches {only:?}");
    let left = Mutex::new(scripts.iter());
    let wrong = Mutex::new(Vec::new());
    let _turn_of_all_scripts = World::new();
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let Some(script) = left.lock().unwrap().next() else { return };
                    if let Some(problem) = check(&World::new(), script) {
                        let name = script.file_name().unwrap().display();
                        wrong.lock().unwrap().push(format!("{name}: {problem}"));
                    }
                }
            });
        }
    });
    let wrong = wrong.into_inner().unwrap();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Whether a script provokes errors, which fail it under the default limits of `hyperscale run`.
fn provokes_errors(script: &Path) -> bool {
    let names = "async-arguments dns errors exceptions fail habits jslib-http jslib-testing promises \
        rejection throws-option values";
    names.split(' ').any(|name| script.file_stem().unwrap() == name)
}

#[test]
fn scripts_end_with_their_exit_codes() {
    check_scripts(|world, script| {
        let expected = match script.file_name().unwrap().to_str().unwrap() {
            "abort.js" | "abort-all.js" | "setup-aborts.js" => 108,
            "setup-late.js" => 100,
            "teardown-throws.js" | "setup-throws.js" => 107,
            "broken.js" => 99,
            _ if provokes_errors(script) => 99,
            _ => 0,
        };
        let (own, ended) = run(world, script, false);
        (own.exit != Some(expected)).then(|| ended.to_string())
    });
}

#[needs("k6")]
#[test]
fn scripts_do_here_what_they_do_in_k6() {
    check_scripts(|world, script| {
        if is_beyond_k6(script) {
            return None;
        }
        let (own, mut theirs) = (run(world, script, false).0, run(world, script, true).0);
        if provokes_errors(script) && theirs.exit == Some(0) {
            theirs.exit = Some(99);
        }
        (own != theirs).then(|| differences(&own, &theirs))
    });
}

fn differences(own: &Outcome, theirs: &Outcome) -> String {
    let mut text = String::new();
    if own.exit != theirs.exit {
        text.push_str(&format!("\n  exit: {:?}, in k6 {:?}", own.exit, theirs.exit));
    }
    let only = |all: &[String], others: &[String]| -> Vec<String> {
        let count =
            |list: &[String], one: &String| list.iter().filter(|known| *known == one).count();
        all.iter().filter(|one| count(all, one) > count(others, one)).cloned().collect()
    };
    for request in only(&own.requests, &theirs.requests) {
        text.push_str(&format!("\n  only here: {request}"));
    }
    for request in only(&theirs.requests, &own.requests) {
        text.push_str(&format!("\n  only in k6: {request}"));
    }
    let names = own
        .export_counts
        .keys()
        .chain(theirs.export_counts.keys())
        .collect::<std::collections::BTreeSet<_>>();
    for name in names {
        let (here, there) = (own.export_counts.get(name), theirs.export_counts.get(name));
        if here != there {
            text.push_str(&format!("\n  {name}: {here:?}, in k6 {there:?}"));
        }
    }
    text
}

fn pass_socket_scripts(program: &str) {
    let world = World::new();
    let target = world.start(["target", "--listen", "127.0.0.1:0"]);
    let target = format!("TARGET=ws://{}", target.announced("listening on http://"));
    for name in ["ws.js", "websockets.js", "group.js"] {
        let script = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../crates/cli/tests/scripts/sockets")
            .join(name);
        let mut command = world.of(program);
        // The scripts provoke errors, so they run by the rules of k6.
        command.args((program != "k6").then_some("k6"));
        command.args(["run", "-e", &target]).arg(&script);
        Process::start(&mut command).end(WITHIN).expect(0);
    }
}

#[test]
fn scripts_with_sockets_pass() {
    pass_socket_scripts(crate::HYPERSCALE);
}

#[needs("k6")]
#[test]
fn scripts_with_sockets_pass_in_k6_too() {
    pass_socket_scripts("k6");
}

#[test]
fn examples_pass_against_the_target_that_they_name() {
    let world = World::new();
    let target = world.start(["target", "--listen", "127.0.0.1:0"]);
    let target = format!("BASE_URL=http://{}", target.announced("listening on http://"));
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/k6");
    for name in ["shop.js", "typed.ts"] {
        let mut command = world.command();
        command.args(["run", "--smoke", "-e", &target]).arg(examples.join(name));
        Process::start(&mut command).end(WITHIN).expect(0);
    }
}

#[test]
fn a_script_from_standard_input_sees_the_tls_details_of_its_peer() {
    let world = World::new();
    let target = world.start(["target", "--tls", "--listen", "127.0.0.1:0"]);
    let address = target.announced("listening on https://");
    let port = address.rsplit(':').next().unwrap();
    world.write(
        "test.js",
        "import http from 'k6/http'; import { check } from 'k6';\n\
         export const options = { insecureSkipTLSVerify: true, thresholds: { checks: ['rate==1'] } };\n\
         export default () => { const r = http.get(__ENV.TARGET); check(r, {\n\
           tls: () => r.tls_version === 'tls1.3' && r.tls_cipher_suite.startsWith('TLS_'),\n\
           peer: () => r.remote_ip === '127.0.0.1' && r.remote_port > 0 }); };\n",
    );
    let command = format!("\"$0\" run - -e TARGET=https://localhost:{port} < test.js");

    Process::start(&mut world.shell(&command)).end(WITHIN).expect(0);
}

#[test]
fn the_summary_of_a_script_is_alone_on_standard_output() {
    let (world, server) = (World::new(), RecordingServer::start());
    let script = world.write(
        "test.js",
        "import http from 'k6/http';\n\
         export const options = { iterations: 3 };\n\
         export const setup = () => ({ a: 1 });\n\
         export default () => { http.get(__ENV.TARGET); console.log('hello'); };\n\
         export const handleSummary = (data) => ({ stdout: JSON.stringify(data) });\n",
    );
    let target = format!("TARGET={}", server.url);
    let script = script.to_str().unwrap();
    let flags = ["run", "-q", "-e", &target, "--rps", "2", "--console-output", "log.txt", script];

    let ended = world.run(flags);

    ended.expect(0);
    let data: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!(data["setup_data"]["a"], 1);
    assert_eq!(data["metrics"]["http_reqs"]["values"]["count"], 3.0, "the load stays the script's");
    let took = data["state"]["testRunDurationMs"].as_f64().unwrap();
    assert!(took >= 900.0, "two requests a second took {took} ms");
    assert_eq!(std::fs::read_to_string(world.path("log.txt")).unwrap(), "hello\n".repeat(3));
}

#[test]
fn a_script_runs_over_datacenters_with_one_setup_and_unique_numbers() {
    let (world, server) =
        (World::new().with_missing_load().on_all_cores(), RecordingServer::start());
    let playground = Playground::start(
        &world,
        &["--gates", "1", "--datacenters", "2", "--managers", "1", "--workers", "2"],
    );
    until("free cores in both datacenters", WITHIN, || {
        let cluster = get_json(&playground.apis[0], "/api/v1/cluster")?;
        let is_free =
            |known: &&Value| known["is_fresh"] == true && known["free_cores"].as_u64() > Some(1);
        let free = cluster["datacenters"].as_array()?.iter().filter(is_free).count();
        (free == 2).then_some(())
    });
    let script = world.write(
        "test.js",
        "import http from 'k6/http'; import exec from 'k6/execution';\n\
         export const options = { scenarios: { load: { executor: 'constant-vus', vus: 8, duration: '12s', gracefulStop: '2s' } },\n\
           thresholds: { http_reqs: ['count>50'], checks: ['rate==0'] }, ext: { hyperscale: { run: { datacenters: 'all', split: 'even' } } } };\n\
         export function setup() { http.get(`${__ENV.TARGET}/setup`); return { token: 'abc' }; }\n\
         export default function (data) { http.get(`${__ENV.TARGET}/n/${exec.scenario.iterationInTest}/${data.token}`); }\n\
         export function teardown(data) { http.get(`${__ENV.TARGET}/teardown/${data.token}`); }\n",
    );
    let (gates, target) = (playground.gates(), format!("TARGET={}", server.url));
    let script = script.to_str().unwrap();
    let submitted = world.start([
        "submit",
        script,
        "--watch",
        "--gate",
        &gates,
        "-e",
        &target,
        "--out",
        "json=summary.json",
    ]);
    until("load", WITHIN, || (server.sorted().len() > 100).then_some(()));
    play(&world, &["kill", "dc-1-worker-0"]).expect(0);

    let ended = submitted.end(WITHIN);
    ended.expect(0);

    let requests = server.sorted();
    let with = |start: &str| requests.iter().filter(|request| request.starts_with(start)).count();
    assert_eq!((with("GET /setup"), with("GET /teardown/abc")), (1, 1));
    let mut numbers: Vec<&String> =
        requests.iter().filter(|request| request.starts_with("GET /n/")).collect();
    let all = numbers.len();
    numbers.dedup();
    assert_eq!(numbers.len(), all, "no number comes twice, also after a worker has died");
    let summary = read_json(&world.path("summary.json"));
    assert!(!summary["gaps"].as_array().unwrap().is_empty(), "{summary:#}");
}

#[test]
fn hostile_scripts_end_themselves_and_nothing_else() {
    let world = World::new();
    let server = RecordingServer::start();
    let script = "
import http from 'k6/http';
import { sleep } from 'k6';

export const options = {
  ext: { hyperscale: { memory: 32 } },
  scenarios: {
    bad: { executor: 'per-vu-iterations', vus: 1, iterations: 1, exec: 'bad' },
    good: { executor: 'per-vu-iterations', vus: 1, iterations: 20, exec: 'good' },
  },
};

export function bad() { CODE }

export function good() {
  http.get('URL');
  sleep(0.1);
}
";
    let hoard = "const all = []; while (true) all.push('x'.repeat(1e6) + all.length)";
    // An iteration that reaches a limit of Hyperscale makes the test inconclusive, and an ordinary
    // exception fails it.
    let rows = [
        ("loop", "while (true) {}", "without a pause", 115),
        ("catch", "while (true) { try { while (true) {} } catch {} }", "without a pause", 115),
        ("recursion", "const f = () => f() + 1; f()", "RangeError", 99),
        ("memory", hoard, "out of memory", 115),
        ("throw", "throw null", "null", 99),
        ("regex", "/(a+)+$/.test('a'.repeat(40) + 'b')", "without a pause", 115),
    ];

    for (name, code, error, exit_code) in rows {
        let url = format!("{}/{name}", server.url);
        world.write("test.js", script.replace("CODE", code).replace("URL", &url));

        let ended = world.run(["run", "test.js", "--quiet", "--cores", "1"]);

        ended.expect(exit_code);
        ended.expect_no_panic();
        assert!(ended.stderr.contains(error), "{name}: {ended}");
        let blames_limit = ended.stdout.contains("iterations of bad reached a resource limit");
        assert_eq!(blames_limit, exit_code == 115, "{name}: {ended}");

        let requests = server.sorted();
        let good =
            requests.iter().filter(|request| request.ends_with(&format!("/{name} | "))).count();
        assert_eq!(good, 20, "{name}: {ended}");
    }
}

#[test]
fn errors_of_a_script_are_reported_before_any_load() {
    let world = World::new();
    let rows = [
        (
            "import sql from 'k6/x/ssh';\nexport default () => {}",
            "x.js:1:17: cannot import \"k6/x/ssh\"",
        ),
        ("import { a } from './none.js';\nexport default () => a", "there is no such file"),
        ("export default function () { let a = ; }", "x.js:1:38"),
        (
            "export const options = { thresholds: { nothing: ['count>0'] } };\nexport default () => {}",
            "unknown metric \"nothing\"",
        ),
        (
            "export const options = { scenarios: { a: { executor: 'shared-iterations', exec: 'no' } } };\nexport default () => {}",
            "exports no function `no`",
        ),
        (
            "import http from 'k6/http';\nhttp.get('http://h/');\nexport default () => {}",
            "not available in the init context",
        ),
        ("open('./none.txt');\nexport default () => {}", "there is no"),
        ("null.x;\nexport default () => {}", "x.js:1:"),
    ];
    for (code, expected) in rows {
        let script = world.write("x.js", code);
        let ended = world.run(["run", script.to_str().unwrap()]);
        // As in k6, invalid options do not count as a script exception.
        let is_option = code.starts_with("export const options");
        ended.refuses(if is_option { 104 } else { 107 }, &[expected]);
    }
}

/// The path and content of each file below a directory.
fn files_below(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| match path.is_dir() {
            true => files_below(&path),
            false => vec![(path.clone(), std::fs::read(&path).unwrap())],
        })
        .collect()
}

#[test]
fn secrets_of_scripts_are_in_nothing_that_a_run_leaves() {
    let world = World::new();
    let target = world.target();
    let secret = "Zq/x+9&Kw7=Jj";
    let script = "import http from 'k6/http'; import { check, group } from 'k6'; import exec from 'k6/execution';
        import { Counter } from 'k6/metrics';
        const token = __ENV.API_TOKEN, counter = new Counter('own');
        export const options = { iterations: 3 };
        export default () => {
          http.get(`${__ENV.TARGET}/${encodeURIComponent(token)}/x`);
          http.get(`${__ENV.TARGET}/status/500?a=${token}`, { tags: { name: `n ${token}`, own: token } });
          group(`g ${token}`, () => check(1, { [`${'x'.repeat(295)} ${token}`]: () => false, [token]: () => true }));
          counter.add(1, { tag: token });
          console.log(token);
          if (exec.vu.iterationInInstance === 1) exec.test.fail(`f ${token}`);
          if (exec.vu.iterationInInstance === 2) exec.test.abort(`a ${token}`);
          throw new Error(`e ${token}`);
        };";
    world.write("test.js", script);
    let outputs = ["json=o.json", "html=o.html", "csv=o.csv", "junit=o.xml", "jsonl=o.jsonl"];
    let mut command = world.command();
    command.args(["run", "test.js", "--summary-export", "k6.json"]);
    command.arg("-e").arg(format!("API_TOKEN={secret}"));
    command.arg("-e").arg(format!("TARGET=http://{}", target.address));
    for output in outputs {
        command.args(["--out", output]);
    }

    let ended = Process::start(&mut command).end(WITHIN);

    let mut left = files_below(&world.path(""));
    assert!(left.len() >= outputs.len() + 3, "{ended}");
    left.push(("the terminal".into(), format!("{}{}", ended.stdout, ended.stderr).into_bytes()));
    for (path, bytes) in left {
        let text = String::from_utf8_lossy(&bytes);
        // In clear text, URL-encoded, and truncated.
        for form in [secret, "Zq%2Fx%2B9", "Zq/x"] {
            assert!(!text.contains(form), "{form} is in {}: {ended}", path.display());
        }
    }
}

/// Compiling cannot be interrupted, and takes quadratic time in the number of variables.
#[test]
fn a_script_that_hangs_its_core_fails_the_test() {
    let world = World::new();
    let slow = "const lets = Array.from({ length: 6e4 }, (_, at) => `let v${at};`).join(''); \
                Function(lets + 'x;'.repeat(5e6))";
    world.write("stuck.js", format!("export default function () {{ {slow} }}"));

    let ended = world.run(["run", "stuck.js", "--quiet", "--cores", "1"]);

    assert!(!ended.status.success(), "{ended}");
    assert!(ended.stdout.contains("a load thread hung"), "{ended}");
}

/// Runs a scenario on two cores. For each iteration: `iterationInTest`, `__VU`, `__ITER`, and a
/// global counter.
fn iterations_of(scenario: &str, pause: &str) -> Vec<Vec<usize>> {
    let (world, server) = (World::new(), RecordingServer::start());
    let script = format!(
        "import http from 'k6/http'; import exec from 'k6/execution'; import {{ sleep }} from 'k6';\n\
         export const options = {{ scenarios: {{ load: {{ {scenario} }} }} }}; let count = 0;\n\
         export default function () {{\n\
           http.get(['{}', exec.scenario.iterationInTest, __VU, __ITER, count++].join('/')); sleep({pause}); }}",
        server.url
    );
    world.write("test.js", script);
    world.run(["run", "test.js", "--quiet", "--cores", "2", "--max-missing", "100%"]).expect(0);
    let numbers = |line: &String| line.split(['/', ' ']).filter_map(|n| n.parse().ok()).collect();
    let mut all: Vec<Vec<usize>> = server.sorted().iter().map(numbers).collect();
    all.sort();
    all
}

#[test]
fn iterations_are_numbered_without_gaps_and_vus_keep_their_state() {
    for scenario in [
        "executor: 'ramping-vus', startVUs: 2, stages: [2, 0, 0, 2, 2].map((target) => ({ target, duration: '0.6s' }))",
        "executor: 'constant-arrival-rate', rate: 100, duration: '2s', preAllocatedVUs: 2",
    ] {
        let all = iterations_of(scenario, "__VU * 0.05");

        assert!(all.len() > 2 && all.iter().map(|one| one[0]).eq(0..all.len()), "{all:?}");
        let mut of_first_vu = all.iter().filter(|one| one[1] == 1).enumerate();
        assert!(of_first_vu.all(|(at, one)| one[2..] == [at, at]), "{all:?}");
    }
}

#[test]
fn a_fast_vu_takes_shared_iterations_from_a_slow_one_on_another_core() {
    let all =
        iterations_of("executor: 'shared-iterations', vus: 2, iterations: 8", "(__VU - 1) * 2");

    assert!(all.iter().map(|one| one[0]).eq(0..8), "{all:?}");
    assert!(all.iter().filter(|one| one[1] == 1).count() > 4, "{all:?}");
}

#[test]
fn a_script_never_sees_a_truncated_body() {
    // An unoptimized build that starves while it decodes 60 MiB counts as hung.
    let world = World::quiet();
    let server = MockServer::http(|request| {
        let mib = [60, 65][request.index];
        let head = b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n".to_vec();
        Response::raw([head, vec![b'x'; mib << 20]].concat()).then_close()
    });
    let address = server.address();
    let code = format!("console.log('MiB', http.get('http://{address}').body.length >> 20)");
    world.write("test.js", format!("import http from 'k6/http'; export default () => {code}"));

    let ended = world.run(["run", "test.js", "--quiet", "--iterations", "2"]).to_string();

    assert!(ended.contains("MiB 60") && ended.contains("too large to read"), "{ended}");
}

#[test]
fn scripts_find_named_secret_sources_and_variables_behind_helpers() {
    let world = World::new();
    world.write(
        "test.js",
        "import secrets from 'k6/secrets'; const env = (name) => __ENV[name];\n\
         export default async () => console.log('found', env('SHOP_REGION'), Object.keys(__ENV).some((name) => /unnamed/i.test(name)),\n\
           (await secrets.get('key')).length, (await secrets.source('b').get('key')).length)",
    );
    let mut command = world.command();
    command.env("SHOP_REGION", "eu").env("UNNAMED", "1").args(["run", "test.js", "--quiet"]);
    command
        .args(["--secret-source=mock=default,key=first", "--secret-source=mock=name=b,key=second"]);

    let ended = Process::start(&mut command).end(WITHIN);

    assert!(ended.to_string().contains("found eu true 5 6"), "{ended}");
}

#[test]
fn debugging_sends_nothing_after_setup_has_aborted() {
    let (world, server) = (World::new(), RecordingServer::start());
    world.write("test.js", include_str!("../../../../crates/cli/tests/scripts/setup-aborts.js"));

    let ended = world.run(["run", "test.js", "--debug", "-e", &format!("TARGET={}", server.url)]);

    assert!(!ended.status.success() && server.sorted().is_empty(), "{ended}");
}

#[test]
fn verdicts_are_those_of_k6() {
    let arrivals = "executor: 'constant-arrival-rate', duration: '3s'";
    let rows = [
        ("vus: 4, iterations: 20".to_owned(), "if (__VU === 3) throw 'no'", "0.1", 107),
        (
            "tags: { env: 'x' }, thresholds: { 'checks{env:x}': ['rate==0.5'] }".to_owned(),
            "export function setup() { check(0, { a: false }) } \
             export function teardown() { check(0, { a: true }) }",
            "0",
            0,
        ),
        (
            "thresholds: { iteration_duration: ['max<1000'] }".to_owned(),
            "for (const since = Date.now(); Date.now() - since < 1000;);",
            "0",
            0,
        ),
        (
            format!(
                "scenarios: {{ a: {{ {arrivals}, rate: 10, preAllocatedVUs: 2, maxVUs: 50 }} }}, \
                 thresholds: {{ vus_max: ['value<3'] }}"
            ),
            "",
            "2",
            99,
        ),
        (
            "scenarios: { a: { executor: 'ramping-vus', startVUs: 4, gracefulRampDown: '2s', \
             stages: [{ duration: '1s', target: 0 }, { duration: '1s', target: 0 }] } }, \
             thresholds: { iterations: ['count==0'] }"
                .to_owned(),
            "",
            "10",
            0,
        ),
    ];
    for (options, init, pause, exit) in rows {
        let world = World::new();
        let script = format!(
            "import {{ check, sleep }} from 'k6'; export const options = {{ {options} }};\n\
             {init}\nexport default () => sleep({pause})"
        );
        world.write("test.js", script);

        let ended = world.run(["run", "test.js", "--quiet"]);

        assert_eq!(ended.status.code(), Some(exit), "{options}: {ended}");
    }
}
