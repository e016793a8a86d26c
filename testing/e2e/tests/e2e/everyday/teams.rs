//! Included files, environments, and suites.

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Recorder, SmallCluster, WITHIN, World, read_json};
use rustix::process::Signal;
use serde_json::json;

use super::Server;

fn test(path: &str, more: &str) -> String {
    format!(
        "include: shared.yaml\nworkflows: {{ w: {{ load: {{ vus: 1, iterations: 2 }}, steps: [ {{ get: {path} }} ] }} }}\n{more}"
    )
}

fn read(world: &World, name: &str) -> String {
    std::fs::read_to_string(world.path(name)).unwrap()
}

#[needs("node")]
#[test]
fn a_test_with_includes_works_here_and_on_a_cluster_that_has_none_of_its_files() {
    let (world, elsewhere) = (World::new(), World::new());
    let server = Server::start(&world, "everyday.cjs");
    std::fs::create_dir_all(world.path("tests/shared")).unwrap();
    for (name, text) in [
        ("tests/shared/shop.yaml", include_str!("../../fixtures/suite/shared/shop.yaml")),
        ("tests/orders.yaml", include_str!("../../fixtures/suite/orders.yaml")),
        ("tests/reports.yaml", include_str!("../../fixtures/suite/reports.yaml")),
    ] {
        world.write(name, text.replace("https://staging.example.com", &server.url));
    }
    world.write("tests/shared/users.csv", "name,password\nann,a\n");
    let cluster = SmallCluster::start(&elsewhere, 1);

    let suite = world.run("run tests --environment staging -c 1 -n 1 --no-thresholds".split(' '));
    let line = format!(
        "submit tests/orders.yaml --environment staging -c 1 -n 1 --no-thresholds --watch --gate {} \
         --api-token {}",
        cluster.control.api,
        hyperscale_testkit::local_token(&cluster.control.api).unwrap()
    );
    let submitted = world.run(line.split(' '));

    suite.expect(0);
    submitted.expect(0);
    assert!(
        suite.stdout.contains("SUITE PASSED: 2 of 2 tests")
            && submitted.stdout.contains("orders (staging)"),
        "{suite}"
    );
    server.has_logged(&[
        ("200 GET /orders Bearer of-ann", 2),
        ("200 GET /reports Bearer of-auditor", 1),
    ]);
}

#[test]
fn a_suite_runs_all_tests_and_has_one_file_and_one_exit_code() {
    let (world, server) = (World::new(), Recorder::start());
    world.write("shared.yaml", format!("target: {}\n", server.url));
    world.write("a.yaml", test("/a", ""));
    world.write("b.yaml", test("/b", "thresholds: [ requests.count > 9 ]"));
    world.write("c.yml", test("/c", "target: http://127.0.0.1:1"));
    world.write("d.yaml", test("/d", ""));

    let ended = world.run(
        "run . -o junit=all.xml -o json=all.json -o markdown=- -o html=report.html".split(' '),
    );

    ended.expect(99);
    assert_eq!(server.paths(), ["/a", "/a", "/b", "/b", "/d", "/d"]);
    assert!(ended.stdout.starts_with("## SUITE FAILED: 2 of 4 tests succeeded\n"), "{ended}");
    assert!(ended.stdout.contains("| ✗ | `requests.count > 9` | `2` |"), "{ended}");
    assert!(
        ended.stderr.contains("left out: ./shared.yaml") && ended.stderr.contains("✗ ./c.yml"),
        "{ended}"
    );
    let all = read_json(&world.path("all.json"));
    let tests = all["tests"].as_array().unwrap().iter();
    let found: Vec<_> =
        tests.map(|it| json!([it["exit_code"], it["summary"]["totals"]["requests"]])).collect();
    assert_eq!(json!(found), json!([[0, 2], [99, 2], [114, null], [0, 2]]));
    let junit = read(&world, "all.xml");
    assert!(junit.contains("<testsuites tests=\"5\" failures=\"1\" errors=\"1\""), "{junit}");
    assert_eq!(junit.matches("<testsuite ").count(), 4, "{junit}");
    assert_eq!(
        ["a", "b", "c", "d"].map(|it| world.path(&format!("report-{it}.html")).exists()),
        [true, true, false, true]
    );
}

#[test]
fn a_suite_with_a_mistake_sends_nothing() {
    let (world, server) = (World::new(), Recorder::start());
    world.write("shared.yaml", format!("target: {}\noutputs: [ json: out.json ]\n", server.url));
    world.write("a.yaml", test("/a", ""));
    world.write("b.yaml", test("/b", ""));
    world.write("c.yaml", test("/c", "").replace("workflows", "workflow"));

    for (line, words) in [
        ("run .", "c.yaml:2:1"),
        (
            "run a.yaml b.yaml",
            "b.yaml would overwrite out.json, the file of the output `json` of a.yaml",
        ),
        ("run a.yaml b.yaml -o json=b.yaml", "would overwrite b.yaml, which this command reads"),
        ("run a.yaml b.yaml --open", "--open is for one test"),
        ("run a.yaml --environment prod", "unknown environment `prod`"),
        ("run a.yaml http://127.0.0.1:1", "run `http://127.0.0.1:1` alone"),
    ] {
        world.run(line.split(' ')).refuses(104, &[words]);
    }

    assert_eq!(server.paths(), [""; 0]);
}

#[test]
fn an_interrupt_ends_the_whole_suite() {
    let (world, server) = (World::new(), Recorder::start());
    world.write("shared.yaml", format!("target: {}\n", server.url));
    world.write(
        "a.yaml",
        test("/a", "").replace("vus: 1, iterations: 2", "rate: 20/s, duration: 5m"),
    );
    world.write("b.yaml", test("/b", ""));
    let suite = world.start("run a.yaml b.yaml -o junit=all.xml".split(' '));
    server.until_count("/a", 10);

    suite.signal(Signal::INT);

    suite.end(WITHIN).expect(105);
    assert_eq!(server.count("/b"), 0);
    assert!(read(&world, "all.xml").contains("not run, because the suite was interrupted"));
}
