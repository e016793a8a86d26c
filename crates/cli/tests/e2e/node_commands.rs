//! The commands that start and list the nodes of a cluster.

use std::collections::BTreeSet;

use hyperscale_testkit::{WITHIN, World, http, until};
use serde_json::Value;

/// A gate, a manager and a worker in processes of their own, with certificates that were made for
/// them, and a token.
#[test]
fn roles_in_processes_of_their_own_work_together_with_certificates_and_tokens() {
    let world = World::new();
    let target = world.target();
    world.run(["cert", "init", "--out", "ca"]).expect(0);
    for role in ["gate", "manager", "worker"] {
        world.run(["cert", "node", "--ca", "ca", "--out", role, "--roles", role]).expect(0);
    }
    let manager = world.start([
        "manager",
        "--listen",
        "127.0.0.1:0",
        "--certs",
        "manager",
        "--data-dir",
        "manager-data",
    ]);
    let nodes = manager.announced("listening for nodes on ");
    let gate = world.start([
        "gate",
        "--join",
        &nodes,
        "--certs",
        "gate",
        "--api",
        "127.0.0.1:0",
        "--data-dir",
        "gate-data",
        "--token",
        "viewer:view:secret-view",
        "--token",
        "ci:run:secret-run",
    ]);
    let api = gate.announced("API on http://").trim_end_matches("/api/v1").to_owned();
    let _worker = world.start(["worker", "--join", &nodes, "--certs", "worker", "--cores", "1"]);
    until("a free core", WITHIN, || {
        let token = [("authorization", "Bearer secret-view")];
        let (status, body) = http(&api, "GET", "/api/v1/datacenters", &token, "");
        let views: Value = serde_json::from_str(&body).ok().filter(|_| status == 200)?;
        (views[0]["free_cores"] == 1).then_some(())
    });
    let url = target.url("/");
    let submit = |more: &[&str]| {
        let flags = ["submit", &url, "-n", "20", "-c", "2", "--watch", "--gate", &api];
        world.run(flags.iter().chain(more))
    };

    let anonymous = submit(&[]);
    let wrong = submit(&["--api-token", "secret-wrong"]);
    let viewer = submit(&["--api-token", "secret-view"]);
    let run = submit(&["--api-token", "secret-run"]);

    run.expect(0);
    assert_eq!(target.counted().requests, 20);
    anonymous.refuses(112, &["token"]);
    wrong.refuses(112, &["token"]);
    viewer.refuses(112, &["view"]);
    for refused in [anonymous, wrong, viewer] {
        assert!(!refused.stderr.contains("secret-"), "secrets are not shown: {refused}");
    }
}

#[test]
fn nodes_are_listed_with_their_roles() {
    let world = World::new();
    let control = world.control();
    let _worker = world.worker(&control);
    control.until_free(1);

    let nodes = world.run(["nodes", "--gate", &control.api, "--output", "json"]);

    nodes.expect(0);
    let nodes: Value = serde_json::from_str(&nodes.stdout).unwrap();
    let roles: BTreeSet<&str> =
        nodes.as_array().unwrap().iter().map(|node| node["role"].as_str().unwrap()).collect();
    assert_eq!(roles, ["gate", "manager", "worker"].into());
}

/// A node changes the settings of its process first, so these cannot be library tests.
#[test]
fn a_node_names_the_flag_that_is_missing_or_invalid() {
    let world = World::new();

    world.run(["worker"]).refuses(104, &["--join"]);
    world.run(["worker", "--join", "127.0.0.1:1"]).refuses(104, &["--certs"]);
    world.run(["serve", "--api", "0.0.0.0:0"]).refuses(104, &["--token"]);
    let without_tls = ["serve", "--api", "0.0.0.0:0", "--token", "ci:run:12345678"];
    world.run(without_tls).refuses(104, &["--api-certs", "--api-behind-proxy"]);
    world.run(["serve", "--token", "a:king:12345678"]).refuses(104, &["NAME:ROLE:TOKEN"]);
}
