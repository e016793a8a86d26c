//! Workers join a permanent cluster with a token.

use hyperscale_testkit::{Control, Ended, Process, WITHIN, World};

const ANY_PORT: &str = "127.0.0.1:0";

/// Starts a gate and a manager with `--init`, and returns the token that they print.
fn first_node(world: &World) -> (Control, String) {
    let flags = ["--init", "--cluster=blue", "--environment=staging", "--datacenter=eu"];
    let control = world.control_with(ANY_PORT, ANY_PORT, &flags);
    let command = format!("hyperscale worker --join {} --join-token ", control.nodes);
    let token = control.process.announced(&command);
    (control, token)
}

fn start_worker(world: &World, address: &str, token: &str, more: &[&str]) -> Process {
    let words = ["worker", "--cores=1", "--join", address, "--join-token", token];
    world.start(words.iter().chain(more))
}

#[track_caller]
fn wait_for_log(node: &Process, words: &str) {
    node.stderr.wait_for(words, &node.stdout);
}

#[track_caller]
fn wait_until_connected(worker: &Process) {
    wait_for_log(worker, "connected to the datacenter's leader");
}

fn run_line(world: &World, line: &str) -> Ended {
    world.run(line.split(' '))
}

/// Runs `hyperscale cert` on the first node's CA, and returns its output.
#[track_caller]
fn cert(world: &World, line: &str) -> String {
    let ended = run_line(world, &format!("cert {line} --ca data/ca"));
    ended.expect(0);
    ended.stdout
}

fn secret_of(token: &str) -> &str {
    token.rsplit('_').next().unwrap()
}

#[test]
fn two_workers_on_one_machine_join_with_the_printed_command_and_send_load() {
    let world = World::new();
    let target = world.target();
    let (control, token) = first_node(&world);
    let test = format!(
        "
workflows:
  main:
    load: {{ rate: 10/s, duration: 1s }}
    steps:
      - get: {}
",
        target.url("/")
    );
    world.write("test.yaml", test);

    let workers = [(); 2].map(|()| start_worker(&world, &control.nodes, &token, &["--log=debug"]));
    control.until_free(2);
    let submit = format!("submit test.yaml --watch --workers 2 --gate {}", control.api);
    run_line(&world, &submit).expect(0);

    assert_eq!(target.counted().requests, 10);
    for node in workers.iter().chain([&control.process]) {
        assert!(!node.stderr.text().contains(secret_of(&token)));
    }
}

#[test]
fn each_refusal_names_its_cause() {
    let world = World::new();
    let (control, token) = first_node(&world);
    let expired = cert(&world, "token create --token-only --ttl 1ms");
    let revoked = cert(&world, "token create --token-only");
    cert(&world, &format!("token revoke {revoked}"));
    let wrong = token.replace(secret_of(&token), &"0".repeat(32));
    run_line(&world, "cert init --out other").expect(0);
    let foreign = run_line(&world, "cert token create --ca other --token-only").stdout;
    // This gate's certificate is valid for a manager too.
    let addresses = ["--listen", ANY_PORT, "--api", ANY_PORT, "--join", &control.nodes];
    let gate = world.start(["gate", "--certs=data/certs"].iter().chain(&addresses));
    let gate_address = gate.announced("listening for nodes on ");

    let cases: [(&str, &str, i32, &str); 9] = [
        (&control.nodes, "an-api-token", 104, "is malformed"),
        (&control.nodes, &token[..100], 104, "is truncated"),
        (&control.nodes, &wrong, 112, "is wrong"),
        (&control.nodes, &expired, 112, "has expired"),
        (&control.nodes, &revoked, 112, "was revoked"),
        (&control.nodes, &foreign, 112, "another CA"),
        (&gate_address, &token, 112, "a gate, not a manager"),
        (&control.api, &token, 112, "not a port for nodes"),
        ("127.0.0.1", &token, 104, "has no port"),
    ];
    for (address, token, code, cause) in cases {
        let ended = start_worker(&world, address, token, &[]).end(WITHIN);

        ended.refuses(code, &[cause]);
        assert!(!ended.stderr.contains(secret_of(token)), "{ended}");
    }

    let elsewhere = start_worker(&world, &control.nodes, &token, &["--datacenter=local"]);
    elsewhere.end(WITHIN).refuses(104, &["datacenter is `eu`"]);
    assert!(!world.path("data/ca/joined").exists(), "no certificate was issued");
}

#[test]
fn a_worker_that_has_joined_restarts_without_a_valid_token() {
    let world = World::new();
    let (control, token) = first_node(&world);
    wait_until_connected(&start_worker(&world, &control.nodes, &token, &[]));
    wait_until_connected(&start_worker(&world, &control.nodes, &token, &["--data-dir=worker"]));

    cert(&world, &format!("token revoke {token}"));

    wait_until_connected(&start_worker(&world, &control.nodes, &token, &[]));
    let without_token = ["worker", "--cores=1", "--data-dir=worker", "--join", &control.nodes];
    wait_until_connected(&world.start(without_token));
}

#[test]
fn a_revoked_worker_is_locked_out_and_returns_with_a_new_token() {
    let world = World::new();
    let (control, token) = first_node(&world);
    let mut worker = start_worker(&world, &control.nodes, &token, &["--certs=worker"]);
    wait_until_connected(&worker);

    cert(&world, &format!("token revoke {token} --workers"));

    wait_for_log(&worker, "certificate was revoked");
    worker.kill();
    assert!(cert(&world, "token list").ends_with("UTC  revoked"));
    let command = cert(&world, "token create");
    let flags = ["--cores=1", "--certs=worker"];
    wait_until_connected(&world.start(command.split(' ').skip(1).chain(flags)));
}

#[test]
fn a_worker_without_a_writable_home_waits_for_its_token_file_and_its_manager() {
    let world = World::new();
    let mut command = world.command();
    command.args(["worker", "--cores=1", "--join=@managers", "--join-token-file=token"]);
    // Even root cannot create a directory below a file.
    command.env("XDG_STATE_HOME", world.write("home", "")).env("TMPDIR", world.path(""));
    let worker = Process::start(&mut command);
    wait_for_log(&worker, "is missing or empty");

    let control = world.control_with(ANY_PORT, ANY_PORT, &["--init", "--write-join-token=token"]);
    wait_for_log(&worker, "cannot join @managers");
    world.write("managers", &control.nodes);

    wait_until_connected(&worker);
    assert!(worker.stderr.text().contains("at every start"));
    assert!(!control.process.stdout.text().contains("hsj1_"));
}

#[test]
fn a_restart_keeps_the_tokens_and_prints_no_new_one() {
    let world = World::new();
    let (mut first, token) = first_node(&world);
    first.process.kill();

    for setup in [&["--init"][..], &["--certs=data/certs", "--ca=data/ca"]] {
        let names = ["--cluster=blue", "--environment=staging", "--datacenter=eu"];
        let control = world.control_with(ANY_PORT, ANY_PORT, &[setup, &names].concat());

        assert!(control.process.announced("to add a worker").contains("cert token create"));
        let new_name = format!("--name=worker-{}", control.process.id());
        wait_until_connected(&start_worker(&world, &control.nodes, &token, &[&new_name]));
    }
}

#[test]
fn a_first_node_with_unsafe_settings_creates_nothing() {
    let world = World::new();
    let cases = [
        ("--cores=1", "needs --data-dir"),
        ("--data-dir=data --allow-python", "could read the CA's key"),
        ("--data-dir=data --allow-plugin=all", "could read the CA's key"),
        ("--data-dir=data --certs=certs", "its own certificates"),
        ("--data-dir=data --peers=127.0.0.1:1", "would not trust"),
        ("--data-dir=data --join-token=any", "creates a new cluster"),
    ];

    for (flags, cause) in cases {
        let line = format!("serve --init --listen={ANY_PORT} --api={ANY_PORT} {flags}");

        run_line(&world, &line).refuses(104, &[cause]);
        assert!(!world.path("data").exists(), "{flags}");
    }
}
