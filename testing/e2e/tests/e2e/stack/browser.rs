//! Browsers, against Django's admin and the target.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use hyperscale_mock_server::{MockServer, discard_input};
use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, SmallCluster, WITHIN, World, is_long, outcomes, sums_up};
use serde_json::{Value, json};

use super::{metric, requests};
use crate::applications::{Application, PASSWORD};

const VITALS: [&str; 4] = ["ttfb", "fcp", "lcp", "cls"];

fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// A world with browsers, which are set up once for all tests.
pub(super) fn set_up(world: World) -> World {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    let directory = DIRECTORY.get_or_init(|| {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("browser");
        let mut command = world.command();
        command.args(["browser", "setup"]).env("HYPERSCALE_BROWSER_DIR", &directory);
        Process::start(&mut command).end(WITHIN).refuses(0, &["starts; browsers are set up"]);
        directory
    });
    std::fs::create_dir_all(world.path("share/hyperscale")).unwrap();
    std::os::unix::fs::symlink(directory, world.path("share/hyperscale/browser")).unwrap();
    world
}

/// Runs a test with `LOGINS` logins and 30 other requests on 1 and on 3 workers.
fn logs_in_beside_http_load(name: &str, test: &str, requests_of_login: u64) {
    // Beside seven other tests on two cores, three browsers need 17 s only to start.
    let (world, logins) = (set_up(World::quiet().on_all_cores()), if is_long() { 50 } else { 3 });
    let django = Application::django(&world);
    let test =
        test.replace("127.0.0.1:8000", &django.address).replace("LOGINS", &logins.to_string());
    let file = world.write(name, test.replace("secret", &json!(PASSWORD).to_string()));
    let (control, mut workers) = (world.control(), Vec::new());
    let worker =
        || world.worker_with(&control, &["--cores", "1", "--allow-target", &django.address]);
    for (round, count) in [(1, 1), (2, 3)] {
        workers.extend((workers.len()..count).map(|_| worker()));
        control.until_free(count);
        let job = world.submit(&control, &file);
        let watched = world.start(["watch", &job, "--gate", &control.api]).end(5 * WITHIN);
        let summary = world.summary(&control, &job);

        watched.expect(0);
        sums_up(&summary);
        let all = logins * requests_of_login + 30;
        assert_eq!(outcomes(&summary), [("ok".to_owned(), all)].into(), "{summary:#}");
        assert_eq!(django.get("/logins")["sessions"], round * logins);
        for vital in VITALS {
            let count = metric(&summary, &format!("browser_web_vital_{vital}"), "count");
            assert_eq!(
                json!(count),
                json!(f64::from(2 * u32::try_from(logins).unwrap())),
                "{vital}"
            );
        }
        let [ttfb, lcp] = ["ttfb", "lcp"]
            .map(|vital| metric(&summary, &format!("browser_web_vital_{vital}"), "med").unwrap());
        assert!(0.0 < ttfb && ttfb < lcp, "{ttfb} {lcp}");
    }
    for log in workers.iter().map(|worker| worker.stderr.text()) {
        assert!(!log.contains("target refused"), "Chromium sends requests of its own: {log}");
    }
}

#[needs("chromium", "node", "python:django")]
#[test]
fn the_example_logs_in_to_djangos_admin() {
    let example = std::fs::read_to_string(repository("examples/browser.yaml")).unwrap();
    let test = example
        .replace("vus: 2, duration: 1m", "vus: 3, total: LOGINS")
        .replace("vus: 20, duration: 1m", "vus: 3, total: 30")
        .replace("      - pause: 2s\n", "")
        // Tests share their machine, and the start of a browser counts toward the timeout.
        .replace("timeout: 30s", "timeout: 90s")
        .replace("open: /admin/", "open: /admin/\n          wait: 25s")
        .replace("2.5s", "25s");

    logs_in_beside_http_load("login.yaml", &test, 1);
}

#[needs("chromium", "node", "python:django")]
#[test]
fn a_script_logs_in_to_djangos_admin() {
    let script = "
        import { browser } from 'k6/browser';
        import http from 'k6/http';
        const executor = 'shared-iterations';
        export const options = {
          scenarios: {
            people: { executor, vus: 3, iterations: LOGINS, options: { browser: { type: 'chromium' } } },
            crowd: { executor, vus: 3, iterations: 30, exec: 'crowd' },
          },
          thresholds: { browser_web_vital_lcp: ['p(95)<25000', 'min>1'] },
        };
        export const crowd = () => void http.get('http://127.0.0.1:8000/admin/login/');
        export default async function () {
          const page = await browser.newPage();
          await page.goto('http://127.0.0.1:8000/admin/');
          await page.locator('#id_username').type('ann');
          await page.locator('#id_password').fill(secret);
          await Promise.all([page.waitForNavigation(), page.locator('[type=submit]').click()]);
          await page.locator('#user-tools').textContent();
          await page.close();
        }";

    logs_in_beside_http_load("login.js", script, 6);
}

#[needs("chromium", "node")]
#[test]
fn the_methods_of_k6_work() {
    let world = set_up(World::new());
    let target = world.target();
    let script = repository("crates/cli/tests/browser/k6-methods.js");

    let (ended, summary) = world.run_test(&script, &["-e", &format!("TARGET={}", target.url(""))]);

    ended.expect(0);
    assert_eq!(summary["checks"].as_array().unwrap().len(), 21, "{ended}");
}

#[needs("chromium", "node")]
#[test]
fn several_vus_have_events_routes_tags_and_matchers_also_on_two_workers() {
    let world = set_up(World::quiet());
    let target = world.target();
    let script = repository("crates/cli/tests/browser/k6-events.js");
    let (script, url) = (script.to_str().unwrap(), format!("TARGET={}", target.url("")));
    let cluster = SmallCluster::start(&world, 2);

    let there = ["submit", script, "-e", &url, "--watch", "--gate", &cluster.control.api];
    let there = world.start(there).end(5 * WITHIN);
    let has_written_screenshots = |ended: &hyperscale_testkit::Ended| {
        ended.expect(0);
        assert!(ended.stdout.contains("a page dropped requests to"), "{ended}");
        for vu in 1..=3 {
            let image = std::fs::read(world.path(&format!("shots/{vu}.png"))).unwrap();
            assert!(image.starts_with(b"\x89PNG") && image.ends_with(b"IEND\xaeB`\x82"));
            assert!(image.len() > 800_000, "{}", image.len());
        }
        std::fs::remove_dir_all(world.path("shots")).unwrap();
    };

    has_written_screenshots(&there);
    has_written_screenshots(&world.start(["run", script, "-e", &url]).end(5 * WITHIN));
}

#[needs("chromium", "node")]
#[test]
fn a_browser_reaches_only_allowed_targets_and_no_files() {
    let world = set_up(World::new());
    let (allowed, other) = (world.target(), world.target());
    let control = world.control();
    let worker = world.worker_with(&control, &["--cores", "1", "--allow-target", &allowed.address]);
    control.until_free(1);
    let (file, image) = (world.write("own.js", "1"), world.path("image.png"));
    let values = json!([allowed.url("/"), other.url("/"), file, image]);
    let script = format!(
        "import {{ browser }} from 'k6/browser';
        import {{ check }} from 'k6';
        export const options = {{ thresholds: {{ checks: ['rate==1'] }} }};
        const [allowed, other, path, image] = {values};
        export default async function () {{
          const page = await browser.newPage();
          await page.goto(allowed);
          await page.screenshot({{ path: image }});
          await page.setContent('<form><input type=file></form>');
          for (const [words, call] of [
            ['Failed to fetch', () => page.evaluate((url) => fetch(url, {{ mode: 'no-cors' }}).then(() => 1), other)],
            ['--allow-target', () => page.goto(other)],
            ['status 404', () => page.goto(allowed + 'status/404')],
            ['cannot open', () => page.goto('file://' + path)],
            ['option `proxy`', () => browser.newContext({{ proxy: {{ server: other }} }})],
            ['option `path`', () => page.context().addInitScript({{ path }})],
            ['not paths', () => page.setInputFiles('[type=file]', path)],
            ['only supported as code', () => page.waitForURL(() => true)],
            ['Page.workers() of k6/browser', async () => page.workers()],
          ]) {{
            const said = await call().then(() => '', String);
            check(said, {{ [words]: () => said.includes(words) }});
          }}
        }}"
    );

    let job = world.submit(&control, &world.write("rules.js", script));
    let summary = world.summary(&control, &job);

    let checks = summary["checks"].as_array().unwrap();
    assert!(checks.len() == 9 && checks.iter().all(|it| it["failed"] == 0), "{summary:#}");
    assert!(allowed.counted().requests > 0 && other.counted().requests == 0);
    assert!(!image.exists());
    let log = worker.stderr.text();
    let refusal = log.lines().find(|line| line.contains("target refused")).unwrap();
    assert!(refusal.contains(super::port(&other.address)), "{refusal}");
}

#[needs("chromium", "node")]
#[test]
fn each_kind_of_failure_has_a_screenshot_in_the_report() {
    // The product gives a screenshot 3 s, which a crowded machine can exceed.
    let world = set_up(World::quiet());
    let target = world.target();
    let form = "data:text/html,<input id=a><input id=b type=checkbox><select><option>x<option>y</select>\
                <button onclick='document.title=[a.value,b.checked,document.all[5].value]'>Go</button>";
    let test = format!(
        r##"
target: {}
defaults: {{ timeout: 40s }}
workflows:
  main:
    load: {{ vus: 1, iterations: 2 }}
    on_error: continue
    steps:
      - name: form
        browser:
          do: [ {{ open: "{form}" }}, {{ fill: {{ "#a": 007 }} }}, {{ press: {{ "#a": x }} }}, {{ tick: "#b" }},
                {{ select: {{ select: y }} }}, {{ hover: button }}, {{ click: text=Go }}, {{ wait_for: button }} ]
        check: [ 'json("$.title") == "007x,true,y"', 'json("$.text").contains("Go")' ]
      - {{ name: text, browser: {{ do: [ {{ expect: {{ button: Stop }} }} ], wait: 200ms }} }}
      - {{ name: element, browser: {{ do: [ {{ click: nav }} ], wait: 200ms }} }}
      - {{ name: missing, browser: {{ open: /status/404 }} }}
      - {{ name: expected, browser: {{ open: /status/404 }}, check: [ status == 404 ] }}
      - {{ name: unfinished, browser: {{ open: /status/500, do: [ {{ click: a }} ] }}, check: [ status == 500 ] }}
      - {{ name: reset, browser: {{ open: /reset }} }}
      - {{ name: fresh, browser: {{ open: /headers }}, check: [ '!json("$.text").contains("sweet")' ] }}
      - {{ name: cookie, browser: {{ open: /cookie/sweet }} }}
      - {{ name: kept, browser: {{ open: /headers }}, check: [ 'json("$.text").contains("sweet")' ] }}
      - {{ name: stall, browser: {{ open: /stall, wait: 300ms }} }}
"##,
        target.url("")
    );

    let (ended, summary) = world.run_test(&world.write("t.yaml", test), &["--out", "html=r.html"]);

    let twice = |step: &Value| {
        let mut counts = step["totals"]["outcomes"].as_object().unwrap().iter();
        counts.find(|(_, count)| **count == 2).map_or("mixed".to_owned(), |(name, _)| name.clone())
    };
    let found: Vec<String> = summary["steps"].as_array().unwrap().iter().map(twice).collect();
    let wanted = "ok check_failed timeout http_4xx ok http_5xx reset ok ok ok timeout";
    assert_eq!(found.join(" "), wanted, "{ended}");
    let report = std::fs::read_to_string(world.path("r.html")).unwrap();
    assert!(report.contains("expected `Stop` in `button`, but it has `Go`"));
    let before_each = report.match_indices(r#""screenshot":"/9j/"#).map(|(at, _)| &report[..at]);
    let outcomes = before_each.map(|text| text.rsplit(r#""outcome":""#).next().unwrap());
    let mut outcomes: Vec<&str> = outcomes.map(|text| text.split('"').next().unwrap()).collect();
    outcomes.sort_unstable();
    outcomes.dedup();
    assert_eq!(outcomes, ["check_failed", "http_4xx", "http_5xx", "reset", "timeout"]);
}

/// The real Chromium refuses about one capture in six that follows its own error page.
#[needs("node")]
#[test]
fn a_screenshot_waits_for_the_first_frame_of_a_page() {
    let script = "
        const { screenshot } = require(process.argv[1]);
        let refusals = 2;
        const send = async (method) => {
          if (method !== 'Page.captureScreenshot') return { cssVisualViewport: { clientWidth: 800 } };
          if (refusals-- > 0) throw new Error('Unable to capture screenshot');
          return { data: 'image' };
        };
        const page = { isClosed: () => false, context: () => ({ newCDPSession: async () => ({ send, detach() {} }) }) };
        screenshot(page, { outcome: 'http_5xx', error: '' }, 'open').then(console.log);";
    let driver = repository("crates/load/protocol-browser/src/browser/driver/failure.cjs");

    let output = std::process::Command::new("node").args(["-e", script]).arg(driver).output();

    assert_eq!(String::from_utf8(output.unwrap().stdout).unwrap(), "image\n");
}

#[needs("chromium", "node")]
#[test]
fn browsers_that_use_up_the_cpu_are_the_bottleneck() {
    let world = set_up(World::quiet());
    // As many threads as cores, for 3 s.
    let busy = "for (let i = 0; i < navigator.hardwareConcurrency; i++) \
                new Worker(URL.createObjectURL(new Blob(['for(;;);'])))";
    let script = format!(
        "import {{ browser }} from 'k6/browser';
        export default async function () {{
          const page = await browser.newPage();
          await page.evaluate(() => {{ {busy} }});
          await page.waitForTimeout(3000);
        }}"
    );

    let (ended, summary) = world.run_test(&world.write("busy.js", script), &[]);

    let reason = summary["generator"]["reason"].as_str().unwrap_or_default();
    assert!(reason.contains("browsers used up the free CPU"), "{ended}");
}

#[test]
fn a_machine_without_browsers_names_the_command() {
    let world = World::new();
    let target = world.target();
    let step = json!({ "browser": { "open": target.url("/") } });
    let test = json!({ "workflows": { "main": { "load": "once", "steps": [step] } } });

    let ended =
        world.run(["run", "--debug", world.write("t.yaml", test.to_string()).to_str().unwrap()]);

    assert!(ended.to_string().contains("run `hyperscale browser setup`"), "{ended}");
    world.write("t.js", "import { browser } from 'k6/browser'; export default async () => { await browser.newPage() }");
    world.run(["run", "t.js"]).expect(108);
    world.run(["browser", "setup", "--browser", "none"]).refuses(104, &["`none` is not a file"]);
}

#[needs("chromium", "node", "npm:playwright-core", "python:django")]
#[test]
fn the_example_plug_in_fills_a_form_in_order_and_reports_the_status() {
    let world = World::new();
    let django = Application::django(&world);
    let (run, url) =
        (repository("examples/plugins/browser.js"), format!("http://{}", django.address));
    let fill = json!({ "#id_username": "ann", "#id_password": PASSWORD });
    let calls = [
        json!({ "open": format!("{url}/admin/"), "fill": fill, "click": "[type=submit]" }),
        json!({ "open": format!("{url}/none") }),
    ];
    world.write("browser.js", std::fs::read(run).unwrap());
    let steps = calls
        .map(|call| json!({ "plugin": { "run": "browser.js", "call": call }, "timeout": "40s" }));
    let main = json!({ "load": { "vus": 2, "iterations": 1 }, "steps": steps });
    world.write("t.yaml", json!({ "workflows": { "main": main } }).to_string());
    let mut command = world.command();
    command
        .env("NODE_PATH", repository(".ci/node/node_modules"))
        .env("BROWSER", crate::pages::chromium());

    let ended = Process::start(command.args(["run", "t.yaml", "--out", "json=s.json"])).end(WITHIN);

    let summary = hyperscale_testkit::read_json(&world.path("s.json"));
    let wanted = [("ok".to_owned(), 2), ("http_4xx".to_owned(), 2)];
    assert_eq!(outcomes(&summary), wanted.into(), "{ended}");
    assert_eq!(django.get("/logins")["sessions"], 2);
}

#[needs("python3")]
#[test]
fn the_example_plug_in_in_python_handles_calls_at_once() {
    let world = World::new();
    // The server responds only when all eight calls have connected.
    let all_connected = std::sync::Barrier::new(8);
    let server = MockServer::raw(move |mut stream| {
        all_connected.wait();
        std::io::Write::write_all(&mut stream, b"hi\n")?;
        discard_input(&stream)
    });
    let call = json!({ "to": server.address().to_string(), "say": "hi" });
    world.write("echo.py", std::fs::read(repository("examples/plugins/echo.py")).unwrap());
    let steps = json!([{ "plugin": { "run": "echo.py", "call": call } }]);
    let main = json!({ "load": { "vus": 8, "iterations": 1 }, "steps": steps });
    let test = world.write("t.yaml", json!({ "workflows": { "main": main } }).to_string());

    let (ended, summary) = world.run_test(&test, &["--cores", "1"]);

    assert_eq!((requests(&summary), outcomes(&summary)["ok"]), (8, 8), "{ended}");
    assert_eq!(server.connection_count(), 8);
}

#[needs("chromium", "node", "python3")]
#[test]
fn steps_see_what_a_person_sees() {
    let world = set_up(World::new());
    world.write(
        "index.html",
        "<p>Cart <span hidden>Order placed</span></p><a href=absent target=_blank>Tab</a>
         <button id=ask onclick='this.innerText = confirm()'>Ask</button>
         <button id=grow onclick=\"setTimeout(() => document.body.insertAdjacentHTML('afterbegin',
           '<h1 style=height:600px>Late</h1>'), 1500)\">Grow</button>",
    );
    let address = hyperscale_testkit::free_addresses(1).remove(0);
    let _server = Process::start(world.of("python3").args([
        "-m",
        "http.server",
        "-b",
        "127.0.0.1",
        super::port(&address),
    ]));
    super::until_listening(&address);
    let top = format!("target: http://{address}\ndefaults: {{ timeout: 40s }}");
    let steps = [
        "browser: { open: /, do: [ click: '#ask', expect: { '#ask': 'true' } ], wait: 20s }",
        "browser: { do: [ expect: { p: Order placed } ], wait: 200ms }",
        "browser: { do: [ click: a ], wait: 20s }",
    ];
    let (outcomes, shown) = super::run_once_with(&world, &top, &steps);
    assert_eq!(outcomes, ["ok", "check_failed", "http_4xx"], "{shown}");

    let test = format!(
        "{top}\nworkflows: {{ main: {{ load: once, steps: [ browser: {{ open: /, wait: 20s }}, \
         browser: {{ do: [ click: '#grow', wait_for: h1, hover: a ], wait: 20s }} ] }} }}"
    );
    let script = format!(
        "import browser from 'hyperscale/browser';
        export default function () {{
          browser.call({{ open: 'http://{address}', wait: '20s' }});
          browser.call({{ do: [{{ click: '#grow' }}, {{ wait_for: 'h1' }}, {{ hover: 'a' }}], wait: '20s' }});
        }}"
    );
    for file in [world.write("shift.yaml", test), world.write("shift.js", script)] {
        let (ended, summary) = world.run_test(&file, &[]);
        let [count, shift] =
            ["count", "max"].map(|it| metric(&summary, "browser_web_vital_cls", it));
        assert!(count == Some(1.0) && shift > Some(0.005), "{count:?} {shift:?} {ended}");
    }
}

#[needs("chromium", "node")]
#[test]
fn a_step_uploads_files_inside_a_frame_and_returns_to_the_page() {
    let world = set_up(World::quiet().on_all_cores());
    let server = MockServer::http(|request| {
        let html = match request.target.as_str() {
            "/" => "<h1>Outer</h1><iframe id=editor src=/form></iframe>",
            "/form" => {
                "<form method=post action=/saved enctype=multipart/form-data>\
                 <input type=file name=photos multiple><button>Send</button></form>"
            }
            _ => "<h1>Saved</h1>",
        };
        hyperscale_mock_server::Response::ok().header("content-type", "text/html").body(html)
    });
    world.write("photos/ann.png", "the photo");
    world.write("note.txt", "the note");
    let test = r##"
data:
  users: { values: [ ann ] }
workflows:
  w:
    load: once
    steps:
      - timeout: 2m
        browser:
          open: URL
          wait: 30s
          do:
            - frame: "#editor"
            - upload:
                input: [ "photos/${users}.png", note.txt ]
            - click: text=Send
            - expect: { h1: Saved }
            - frame: top
            - expect: { h1: Outer }
"##;

    let (ended, summary) =
        world.run_test(&world.write("test.yaml", test.replace("URL", &server.url())), &[]);

    assert_eq!(outcomes(&summary), [("ok".to_owned(), 1)].into(), "{ended}");
    let requests = server.requests();
    let form = requests.iter().find(|request| request.method == "POST").unwrap().body_text();
    for part in
        ["\"ann.png\"\r\nContent-Type: image/png\r\n\r\nthe photo\r\n", "\r\n\r\nthe note\r\n"]
    {
        assert!(form.contains(part), "{form}");
    }
}
