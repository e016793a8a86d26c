//! A new user's first own test: a login against httpbin behind nginx. It has three mistakes, and
//! each message leads to the fix. `readme.rs` plays what comes before; `--nocapture` shows the
//! session.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{
    Ended, Process, WITHIN, World, free_addresses, is_whole, try_http, until,
};

use crate::others::{certify, lines, nginx};

const PASSWORD: &str = "open-sesame-7";

const FIRST_DRAFT: &str = r#"
target: TARGET
secrets: { PASSWORD: { env: PASSWORD } }
workflows:
  shop:
    load: { vus: 4, iterations: 5 }
    each_vu:
      setup:
        - name: login
          post: /anything/login
          json: { user: "ann-${vu.id}", password: "${secrets.PASSWORD}" }
          capture: { token: { json: $.user } }
    steps:
      - name: profile
        get: /bearer
        auth: { bearer: "${token}" }
        check: json("$.token") == token
      - { name: catalog, get: /brotli, check: json("$.brotli") == true }
      - name: upload
        post: /post
        multipart: { note: hello }
        check: json("$.form.note") == "hello"
      - sleep: 10ms
thresholds: [ failed == 0% ]
"#;

fn enter(world: &World, test: &str, line: &str) -> Ended {
    world.write("shop.yaml", test);
    let mut command = world.command();
    let ended = Process::start(command.args(line.split(' ')).env("PASSWORD", PASSWORD)).end(WITHIN);
    println!("$ hyperscale {line}\n{}{}", ended.stderr, ended.stdout);
    assert!(!ended.to_string().contains(PASSWORD), "{ended}");
    ended
}

#[needs("nginx", "openssl", "python:httpbin")]
#[test]
fn a_login_test_is_written_debugged_and_run_on_a_cluster() {
    let world = World::new();
    let addresses = free_addresses(2);
    let [front, app] = &addresses[..] else { panic!("two addresses") };
    let (host, port) = app.split_once(':').unwrap();
    let serve = format!("import httpbin; httpbin.app.run('{host}', {port})");
    let _httpbin = Process::start(world.of("python3").args(["-c", &serve]));
    until("httpbin responds", WITHIN, || try_http(app, "GET", "/get", &[], "").ok());
    certify(&world);
    let server = format!(
        "server {{ listen {front} ssl http2; ssl_certificate cert.pem; ssl_certificate_key key.pem; \
         location / {{ proxy_pass http://{app}; }} }}"
    );
    let _nginx = nginx(&world, &server, front);

    let test = FIRST_DRAFT.replace("TARGET", &format!("https://{front}"));
    enter(&world, &test, "validate shop.yaml").refuses(104, &["`sleep`", "pause"]);

    let test = test.replace("sleep:", "pause:");
    let untrusted = enter(&world, &test, "run shop.yaml");
    assert!(!untrusted.status.success() && untrusted.stderr.contains("tls.ca"), "{untrusted}");

    let test = test + "defaults: { tls: { ca: cert.pem } }\n";
    let debugged = enter(&world, &test, "run shop.yaml --debug");
    for shown in ["capture `token` found nothing", "\"json\":", "POST /anything/login"] {
        assert!(debugged.stdout.contains(shown), "no {shown:?}: {debugged}");
    }

    let test = test.replace("$.user", "$.json.user");
    let (control, _workers) = world.system(2);
    let before = lines(&world, "access.log");
    for command in ["run -q".to_owned(), format!("submit --watch --gate {}", control.api)] {
        enter(&world, &test, &format!("{command} shop.yaml --out json=summary.json")).expect(0);
        is_whole(&world, 4 * (1 + 5 * 3));
    }
    until("nginx has logged the same requests", WITHIN, || {
        (lines(&world, "access.log") == before + 2 * 64).then_some(())
    });
}

/// Mistakes in test files have a gallery of their own, in `hyperscale-yaml`.
#[test]
fn typical_mistakes_get_the_line_to_write() {
    let world = World::new();
    let target = world.target();
    let url = target.url("/");
    let script = |name: &str, init: &str, body: &str| {
        let imports = "import http from 'k6/http'; import { sleep } from 'k6';";
        world.write(name, format!("{imports} {init}; export default function () {{ {body} }}"));
    };
    script("import.js", "", "check(1, {})");
    script("variable.js", "", "http.get(`${__ENV.BASE}/a`)");
    script("options.js", "const options = { vus: 5, duration: '1s' }", "");
    script("sleep.js", "", "sleep('1s')");
    script("patient.js", "", &format!("http.get('{url}', {{ timeout: Infinity }})"));
    world.write("load.toml", "[run]\nvus = 1");
    for (line, expected) in [
        ("$0 run import.js", "add `import { check } from 'k6'`"),
        ("$0 run variable.js", "-e NAME=VALUE"),
        ("$0 run variable.js", "Error rate    100"),
        ("$0 run options.js", "write `export const options`"),
        ("$0 run sleep.js", "as in sleep(1)"),
        ("$0 run patient.js", "Requests      1 "),
        ("$0 run sleep.ts", "did you mean sleep.js?"),
        ("$0 run --config sleep.js", "pass sleep.js without it"),
        ("$0 run --config load.toml sleep.js", "belongs in the test file"),
        ("HYPERSCALE_CORES= $0 run sleep.js", "variable HYPERSCALE_CORES"),
        ("HYPERSCALE_OTLP_ENDPOINT=http://ann:secret@host $0 serve", "`http://***@host`"),
        (&format!("$0 run {url} --debug -b '[1]'"), "POST /"),
        (&format!("$0 run {url} --debug -b '[1]'"), "content-type: application/json"),
    ] {
        let ended = Process::start(&mut world.shell(&line.replace("$0", "\"$0\""))).end(WITHIN);
        ended.expect_no_panic();
        assert!(ended.to_string().contains(expected), "{line}: no {expected:?} in {ended}");
    }
}
