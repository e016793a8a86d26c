//! No output destroys an input, another output, saved rows, or a baseline.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_system::files::is_private;
use hyperscale_testkit::{Ended, Recorder, World};

const SAVING_TEST: &str = "
workflows:
  main:
    load: { vus: 1, iterations: 5 }
    steps:
      - get: /
      - save: { file: ids.csv, values: { id: vu.iteration } }
";

/// The content of the file that a warning names as the place of the new result.
#[track_caller]
fn new_result(world: &World, ended: &Ended) -> String {
    let place = ended.stderr.lines().find_map(|line| line.split_once("the new result is in "));
    assert!(place.is_some(), "no new result is named: {ended}");
    world.read(place.unwrap().1)
}

/// A target that fails every request for `/` while the switch is on.
fn breakable_target() -> (MockServer, Arc<AtomicBool>) {
    let is_broken = Arc::new(AtomicBool::new(false));
    let switch = Arc::clone(&is_broken);
    let server = MockServer::http(move |request| {
        let fails = is_broken.load(Ordering::Relaxed) && request.target == "/";
        if fails { Response::status("500 Internal Server Error") } else { Response::ok() }
    });
    (server, switch)
}

#[test]
fn an_output_that_is_an_input_or_another_output_is_refused_before_any_load() {
    let (world, target) = (World::new(), Recorder::start());
    let test = "
include: [ shared.yaml ]
data: { users: { csv: users.csv } }
secrets: { KEY: { file: key.txt } }
workflows:
  main:
    load: once
    steps:
      - post: /${users.name}
        headers: { x-key: '${secrets.KEY}' }
        file: body.json
";
    let script = format!(
        "import http from 'k6/http'; import './lib.js'; const body = open('./body.json');
         export default function () {{ http.post('{}', body); }}",
        target.url
    );
    let inputs = [
        ("test.yaml", test),
        (
            "other.yaml",
            "include: [ shared.yaml ]\nworkflows: { w: { load: once, steps: [ get: / ] } }",
        ),
        ("shared.yaml", &format!("target: {}\n", target.url)),
        ("users.csv", "name\nann\n"),
        ("key.txt", "hunter2hunter2"),
        ("body.json", "{}"),
        ("app.env", "# No variables.\n"),
        ("script.js", &script),
        ("lib.js", "export const a = 1;"),
        ("urls.txt", &format!("{}/a\n", target.url)),
    ];
    for (name, content) in inputs {
        world.write(name, content);
    }
    std::fs::create_dir_all(world.path("state/hyperscale")).unwrap();
    std::fs::hard_link(world.path("users.csv"), world.path("linked.csv")).unwrap();

    for line in [
        "run test.yaml --out csv=users.csv",
        "run test.yaml --out requests=linked.csv",
        "run test.yaml --out json=./body.json",
        "run test.yaml --out html=shared.yaml",
        "run test.yaml --out jsonl=key.txt",
        "run test.yaml --out sqlite=test.yaml",
        "run test.yaml --env-file app.env --out junit=app.env",
        "run test.yaml --out json=new --out html=./new",
        "run other.yaml test.yaml --out json=users.csv",
        "submit test.yaml --gate 127.0.0.1:1 --out csv=users.csv",
        "capacity test.yaml --max-rate 10/s --out csv=users.csv",
        "run urls.txt --out markdown=urls.txt",
        "run script.js --summary-export body.json",
        "run script.js --console-output lib.js",
        "run script.js --summary-export new --out json=new",
        "k6 run script.js --out json=body.json",
        "k6 run script.js --log-output file=lib.js",
        "k6 run script.js --log-output file=script.js",
        "k6 archive script.js -O lib.js",
        "results last --out json=state/hyperscale/history.db",
        "results last --out json=new --out html=new",
    ] {
        let ended = world.run(line.split(' '));

        assert!(
            !ended.status.success() && ended.stderr.contains("would overwrite"),
            "{line}: {ended}"
        );
    }
    for (name, content) in inputs {
        assert_eq!(world.read(name), content);
    }
    assert_eq!(target.paths(), [""; 0]);
}

#[test]
fn a_file_of_handle_summary_that_is_an_input_goes_beside_it() {
    let world = World::new();
    world.write("users.json", "[]");
    let script = "open('./users.json'); export default function () {}
        export const handleSummary = () => ({ 'users.json': 'summary', 'other.txt': 'other' });";
    world.write("script.js", script);

    let ended = world.run(["k6", "run", "script.js"]);

    ended.expect(113);
    assert_eq!((world.read("users.json"), world.read("other.txt")), ("[]".into(), "other".into()));
    let (_, beside) = ended.stderr.split_once("it is in ").unwrap();
    assert_eq!(world.read(beside.split(['"', '\n']).next().unwrap()), "summary");
}

#[test]
fn only_a_sound_full_run_replaces_saved_rows() {
    let world = World::new();
    let (target, is_broken) = breakable_target();
    // The second request succeeds, so that errors alone do not fail the test.
    let test = SAVING_TEST.replace("      - save", "      - get: /ok\n      - save");
    world.write("test.yaml", format!("target: {}{test}", target.url()));
    world.write("ids.csv", "id\nold\n");

    let smoke = world.run(["run", "test.yaml", "--smoke"]);
    let failed = world.run(["run", "test.yaml", "--threshold", "requests > 100"]);
    is_broken.store(true, Ordering::Relaxed);
    let broken = world.run(["run", "test.yaml", "--force"]);

    assert_eq!(world.read("ids.csv"), "id\nold\n");
    assert_eq!(new_result(&world, &smoke).lines().count(), 1 + 1);
    assert_eq!(new_result(&world, &failed).lines().count(), 1 + 5);
    assert!(broken.stderr.contains("ids.csv is not written"), "{broken}");

    is_broken.store(false, Ordering::Relaxed);
    world.run(["run", "test.yaml"]).expect(0);
    assert_eq!(world.read("ids.csv").lines().count(), 1 + 5);
    assert!(is_private(&world.path("ids.csv")).unwrap());
}

#[test]
fn a_row_beyond_the_limit_fails_the_run() {
    let world = World::new();
    let target =
        MockServer::http(|_| Response::ok().body(format!(r#"{{"id":"{}"}}"#, "x".repeat(200_000))));
    let test = "
workflows:
  main:
    load: once
    steps:
      - get: /
        capture: { id: { json: $.id } }
      - save: { file: ids.csv, values: id }
";
    world.write("test.yaml", format!("target: {}{test}", target.url()));

    let ended = world.run(["run", "test.yaml"]);

    ended.expect(99);
    assert!(ended.stdout.contains("ids.csv lacks 1 row"), "{ended}");
}

#[test]
fn a_regression_does_not_become_the_baseline() {
    let world = World::new();
    let (target, is_broken) = breakable_target();
    let test = "
thresholds: [ failed <= 100% ]
workflows: { main: { load: { vus: 1, iterations: 100 }, steps: [ get: /, get: /ok ] } }";
    world.write("test.yaml", format!("target: {}{test}", target.url()));
    world.run(["run", "test.yaml", "--out", "main.json"]).expect(0);
    let baseline = world.read("main.json");
    world.write("base/main.json", &baseline);
    is_broken.store(true, Ordering::Relaxed);

    for flags in ["--baseline=main.json --out ./main.json", "--baseline=base --out base/new.json"] {
        for _attempt in 0..2 {
            let ended = world.run(format!("run test.yaml --force {flags}").split(' '));

            // On a busy machine, the comparison is inconclusive.
            assert!(matches!(ended.status.code(), Some(99 | 115)), "{ended}");
            assert!(new_result(&world, &ended).contains("HTTP 500"), "{ended}");
        }
    }
    assert!(!world.path("base/new.json").exists());

    let mut flawed: serde_json::Value = serde_json::from_str(&baseline).unwrap();
    flawed["generator"]["limited"] = true.into();
    world.write("flawed.json", flawed.to_string());
    world
        .run("run test.yaml --force --baseline=flawed.json --out flawed.json".split(' '))
        .expect(115);
    assert_eq!(world.read("flawed.json"), flawed.to_string());

    let smoke = world.run(["run", "test.yaml", "--force", "--smoke", "--out", "main.json"]);
    assert!(new_result(&world, &smoke).contains("smoke run"));
    let as_html = ["run", "test.yaml", "--baseline=main.json", "--out", "html=main.json"];
    world.run(as_html).refuses(104, &["would overwrite"]);
    world.run(["run", "test.yaml", "--set=target=http://127.0.0.1:1", "--out", "main.json"]);
    assert_eq!(world.read("main.json"), baseline);
}

#[cfg(unix)]
#[test]
fn only_the_owner_and_admins_get_saved_values_from_a_gate() {
    let tokens = "ann:run:ann-secret,eve:run:eve-secret,ops:admin:ops-secret";
    let (world, target) =
        (World::new().with_variable("HYPERSCALE_TOKENS", tokens), Recorder::start());
    let control = world.control();
    let _worker = world.worker(&control);
    world.write("test.yaml", format!("target: {}{SAVING_TEST}", target.url));
    let run_as = |client: &str, line: &str| {
        world.run(format!("{line} --gate {} --api-token {client}-secret", control.api).split(' '))
    };
    let job = run_as("ann", "submit test.yaml").stdout.trim().to_owned();
    run_as("eve", &format!("watch {job}")).expect(0);

    for client in ["ann", "ops"] {
        run_as(client, &format!("results {job} --out saved={client}")).expect(0);
        assert_eq!(world.read(&format!("{client}/ids.csv")).lines().count(), 1 + 5);
    }
    let refused = run_as("eve", &format!("results {job} --out saved=eve"));
    assert!(refused.status.code() == Some(112) && !world.path("eve/ids.csv").exists(), "{refused}");

    let path = format!("/api/v1/jobs/{job}/results");
    let as_eve = [("authorization", "Bearer eve-secret")];
    let (_, body) = hyperscale_testkit::http(&control.api, "GET", &path, &as_eve, "");
    let result: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(result["saved_rows"][0]["lines"], "");
}
