//! Load shedding in a manager that is really overloaded.

use hyperscale_testkit::{Control, Process, WITHIN, World, free_addresses, http, until};

/// The priority classes that a manager sheds, least important first.
const CLASSES: [&str; 3] = ["bulk", "progress", "dispatch"];

fn shed(metrics: &str) -> [bool; 3] {
    let (_, text) = http(metrics, "GET", "/metrics", &[], "");
    CLASSES.map(|class| {
        let name = format!("hyperscale_manager_shed_total{{class=\"{class}\"}} ");
        text.lines().find_map(|line| line.strip_prefix(&name)).unwrap() != "0"
    })
}

#[test]
fn a_manager_without_memory_sheds_by_priority_and_still_renews_leases_and_stops_jobs() {
    let world = World::new();
    let (target, other) = (world.target(), world.target());
    let certificates = world.certificates("local").display().to_string();
    let [nodes, metrics] = free_addresses(2).try_into().unwrap();
    let start = |words: &str| -> Process {
        world.start(words.split_whitespace().chain(["--certs", &certificates]))
    };
    let manager = format!("manager --listen {nodes} --metrics {metrics} --data-dir manager");
    let mut healthy = start(&manager);
    let process = start(&format!("gate --join {nodes} --api 127.0.0.1:0 --data-dir gate"));
    let api = process.announced("API on http://").replace("/api/v1", "");
    let _worker = start(&format!("worker --join {nodes} --cores 2"));
    let gate = Control { process, nodes, api };
    gate.until_free(2);
    let submit = |url: String, load: &str| {
        let text =
            format!("workflows: {{ main: {{ load: {load}, steps: [ {{ get: '{url}' }} ] }} }}");
        world.submit(&gate, &world.write("test.yaml", text))
    };
    let running = submit(target.url("/"), "{ rate: 20/s, duration: 10m }");
    target.until_counted(10);

    healthy.kill();
    let mut starved = start(&format!("{manager} --memory 1MiB"));
    starved.announced("metrics on http://");

    until("the shedding of reports", WITHIN, || {
        let shed = shed(&metrics);
        assert!(shed.is_sorted_by(|less, more| less >= more), "out of order: {shed:?}");
        shed[1].then_some(())
    });
    starved.stderr.wait_for("state=Overloaded", &starved.stdout);
    let waiting = submit(other.url("/"), "{ vus: 1, iterations: 5 }");
    until("the refusal of a new job", WITHIN, || {
        assert_eq!(other.counted().requests, 0, "the overloaded manager accepted a new job");
        (shed(&metrics) == [true; 3]).then_some(())
    });

    let withdrawn = submit(other.url("/"), "{ vus: 1, iterations: 7 }");
    world.run(["cancel", &withdrawn, "--gate", &gate.api]).expect(0);
    let summary = world.summary(&gate, &withdrawn);

    assert_eq!(summary["status"], "cancelled", "{summary:#}");
    assert_eq!(summary["partial"], false, "no datacenter is missing: {summary:#}");

    // Longer than a lease lasts.
    target.until_counted(target.counted().requests + 20 * 12);
    world.run(["cancel", &running, "--gate", &gate.api]).expect(0);
    let summary = world.summary(&gate, &running);

    assert_eq!(summary["status"], "cancelled", "{summary:#}");
    assert_eq!(summary["totals"]["requests"], target.counted().requests, "no count is lost");
    assert_eq!(other.counted().requests, 0, "the new job waits");

    starved.kill();
    let _relieved = start(&manager);

    assert_eq!(world.summary(&gate, &waiting)["totals"]["requests"], 5);
}
