//! The reports of a job that ran on a cluster.

use hyperscale_testkit::{World, read_json};
use serde_json::Value;

#[test]
fn results_come_in_all_kinds_and_outlive_the_gate() {
    let world = World::new();
    let target = world.target();
    let (mut control, _workers) = world.system(1);
    let text = format!(
        "name: kinds\ntarget: {}\nthresholds: [ \"failed < 1%\" ]\nworkflows: {{ main: {{ \
         load: {{ vus: 2, iterations: 30 }}, steps: [ {{ get: / }} ] }} }}\n",
        target.url("")
    );
    let job = world.submit(&control, &world.write("test.yaml", text));
    control.until_ended(&job);
    control.process.kill();
    let control = world.control_at(&control.nodes, &control.api);
    control.until_free(1);

    let listed = world.run(["jobs", "--output", "json", "--gate", &control.api]);
    let status = world.run(["status", &job, "--gate", &control.api]);
    let mut arguments = vec!["results", &job, "--gate", &control.api];
    let outs = ["json=a.json", "csv=a.csv", "html=a.html", "junit=a.xml"];
    arguments.extend(outs.iter().flat_map(|out| ["--out", *out]));
    let results = world.run(arguments);

    listed.expect(0);
    let listed: Value = serde_json::from_str(&listed.stdout).unwrap();
    assert_eq!(listed[0]["job"], job.as_str(), "{listed}");
    assert_eq!(listed[0]["state"]["status"], "completed", "{listed}");
    status.expect(0);
    assert!(status.stdout.contains("kinds") && status.stdout.contains("completed"), "{status}");
    results.expect(0);
    assert_eq!(read_json(&world.path("a.json"))["totals"]["requests"], 60);
    let read = |name: &str| std::fs::read_to_string(world.path(name)).unwrap();
    assert!(read("a.csv").lines().count() > 1);
    assert!(read("a.html").starts_with("<!doctype html>"), "{}", &read("a.html")[..80]);
    assert!(read("a.xml").contains("<testsuite"));
    for name in ["a.json", "a.csv", "a.html", "a.xml"] {
        assert!(results.stdout.contains(name), "{name} is not named: {results}");
    }
}
