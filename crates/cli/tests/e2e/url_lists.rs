//! Files of URLs, plain lines as data, and the names of steps that come from data.

use std::collections::BTreeMap;

use hyperscale_mock_server::{MockServer, Response};
use hyperscale_testkit::{Recorder, World};
use serde_json::Value;

/// The requests of each step in `result.json`.
fn requests_by_step(world: &World) -> BTreeMap<String, u64> {
    let summary: Value = serde_json::from_str(&world.read("result.json")).unwrap();
    let steps = summary["steps"].as_array().unwrap().iter();
    steps
        .map(|step| {
            (
                step["name"].as_str().unwrap().to_owned(),
                step["totals"]["requests"].as_u64().unwrap(),
            )
        })
        .collect()
}

#[test]
fn a_file_of_urls_runs_in_order_and_its_import_does_the_same() {
    let paths = ["/items/138", "/users/7/orders?page=2&q=a%20b", "/items/97", "/$%7Bx%7D"];
    for command in [&["run", "urls.txt"], &["run", "test.yaml"]] {
        let (world, target) = (World::new(), Recorder::start());
        let lines = paths.map(|path| format!("{}{path}\r\n", target.url)).concat();
        world.write("urls.txt", format!("\u{feff}# The shop\r\n{lines}\r\n"));
        world.run(["import", "urls.txt", "-o", "test.yaml", "--strict"]).expect(0);

        let load = ["--vus", "1", "--iterations", "4", "--out", "result.json"];
        world.run([&command[..], &load].concat()).expect(0);

        assert_eq!(target.paths(), paths);
        let steps = [
            ("main/GET /items/:id", 2),
            ("main/GET /users/:id/orders", 1),
            ("main/GET /$%7Bx%7D", 1),
        ];
        assert_eq!(
            requests_by_step(&world),
            steps.map(|(name, count)| (name.to_owned(), count)).into()
        );
    }
}

#[test]
fn a_trial_run_sends_the_first_url_of_each_group() {
    let world = World::new();
    let target = MockServer::http(|request| match request.target.as_str() {
        "/pay" => Response::status("500 Broken"),
        _ => Response::ok(),
    });
    let paths = ["/items/1", "/items/2", "/pay", "/items/3", "/cart"];
    world.write("urls.txt", paths.map(|path| format!("{}{path}\n", target.url())).concat());

    for command in [
        "run urls.txt --smoke",
        "run urls.txt --debug",
        "import urls.txt -o test.yaml --verify",
        "run test.yaml --smoke",
    ] {
        let earlier = target.requests().len();

        world.run(command.split(' ')).expect(99);

        let sent = Vec::from_iter(target.requests().iter().map(|request| request.target.clone()));
        assert_eq!(sent[earlier..], ["/items/1", "/pay", "/cart"], "{command}");
    }
}

#[test]
fn only_the_lines_that_delete_are_called_dangerous() {
    let world = World::new();
    world.write("urls.txt", "/items/1\nPOST /items\nDELETE /items/2\n");

    let import = world.run(["import", "urls.txt", "-o", "test.yaml"]);

    import.refuses(0, &["when you run the test: main/DELETE /items/:id\n"]);
}

#[test]
fn names_beyond_the_limit_share_one_step() {
    let (world, target) = (World::new(), Recorder::start());
    let rare: String = (0..120).map(|number| format!("rare-{number:03}\n")).collect();
    world.write("terms.txt", format!("{rare}\n  tea, green \ntea, green\n"));
    let test = format!(
        r#"
target: {}
data:
  terms: {{ lines: terms.txt }}
workflows:
  w:
    load: {{ vus: 1, iterations: 122 }}
    steps:
      - name: search ${{terms}}
        get: /search
        query: {{ q: "${{terms}}" }}
        check: status == 200
thresholds:
  - checks{{step="w/search rare-000"}} == 100%
"#,
        target.url
    );
    world.write("test.yaml", test);

    let run = world.run(["run", "test.yaml", "--out", "result.json"]);

    run.refuses(0, &["there are 121 different names"]);
    let steps = requests_by_step(&world);
    assert_eq!((steps.len(), steps["w/search tea, green"], steps["w/other"]), (101, 2, 21));
    assert_eq!(target.paths().len(), 122);
}

#[test]
fn using_up_unique_rows_is_not_called_missing_load() {
    let (world, target) = (World::new(), Recorder::start());
    world.write("codes.txt", "a\nb\nc\n");
    let test = format!(
        r#"
target: {}
data:
  codes: {{ lines: codes.txt, pick: unique, on_end: stop }}
workflows:
  w:
    load: {{ vus: 2, duration: 1m }}
    steps:
      - get: /redeem/${{codes}}
thresholds: [ failed < 1% ]
"#,
        target.url
    );
    world.write("test.yaml", test);

    let run = world.run(["run", "test.yaml"]);

    run.expect(0);
    assert!(run.stdout.contains("the load ended when the unique rows were used up"), "{run}");
    assert!(!run.stdout.contains("is missing"), "{run}");
}
