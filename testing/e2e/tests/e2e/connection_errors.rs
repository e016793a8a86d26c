//! Nodes and clients that cannot connect name the cause, at the default log level.

use hyperscale_testkit::{Process, World};

const WORKER_CERTIFICATES: &str = "data/development-certificates/worker";

/// Waits for the line of a node's log that contains `words`.
#[track_caller]
fn log_line(node: &Process, words: &str) -> String {
    node.stderr.wait_for(words, &node.stdout)
}

#[test]
fn a_worker_explains_each_wrong_address_once_and_joins_through_the_right_one() {
    let world = World::new();
    let control = world.control();
    let mut command = world.command();
    command.args(["gate", "--listen", "127.0.0.1:0", "--api", "127.0.0.1:0"]);
    command.args(["--join", "127.0.0.1:1", "--certs", "data/development-certificates/node"]);
    let gate = Process::start(&mut command);
    let gate_address = gate.announced("listening for nodes on ");
    let url = format!("http://{}", control.nodes);
    world.write("managers", &url);
    let seeds = format!("127.0.0.1,@managers,{gate_address},{}", control.api);

    let worker =
        world.start(["worker", "--cores", "1", "--join", &seeds, "--certs", WORKER_CERTIFICATES]);

    let mistakes = [
        ("has no port", "127.0.0.1:7700"),
        ("is a URL", url.as_str()),
        ("belongs to a gate, not a manager", gate_address.as_str()),
        ("such as a gate's API", control.api.as_str()),
    ];
    for (cause, address) in mistakes {
        let line = log_line(&worker, cause);
        assert!(line.contains(address), "{line}");
    }

    // The worker tries the wrong addresses several times before it reads the file again.
    world.write("managers", format!("{url}\n{}\n", control.nodes));
    control.until_free(1);
    let log = worker.stderr.text();
    for (cause, _) in mistakes {
        assert_eq!(log.matches(cause).count(), 1, "{log}");
    }
}

#[test]
fn both_nodes_report_a_certificate_that_is_revoked_while_they_are_connected() {
    let world = World::new();
    let (control, workers) = world.system(1);
    let certificate = format!("{WORKER_CERTIFICATES}/node.pem");
    let ca = "data/development-certificates/ca";

    world.run(["cert", "revoke", "--ca", ca, &certificate]).expect(0);
    let list = std::fs::read(world.path(ca).join("revoked")).unwrap();
    world.write("data/development-certificates/node/revoked", list);

    log_line(&control.process, "the peer's certificate was revoked");
    log_line(&workers[0], "this node's certificate was revoked");
}

#[test]
fn a_client_explains_a_wrong_gate_address() {
    let world = World::new();
    let control = world.control();
    let mistakes = [
        ("127.0.0.1".to_owned(), "has no port"),
        (control.nodes.clone(), "port for nodes"),
        (format!("https://{}", control.nodes), "port for nodes"),
        (format!("https://{}", control.api), "use `http://`"),
        (format!("http://{}/api/v1", control.api), "remove `/api/v1`"),
    ];

    for (gate, cause) in mistakes {
        let ended = world.run(["jobs", "--gate", &gate]);

        ended.refuses(112, &[cause]);
        assert!(!ended.stderr.contains("check that the gate is running"), "{ended}");
    }
}
