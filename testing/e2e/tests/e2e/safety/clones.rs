//! Nodes that start from a copy of another node's data directory.

use hyperscale_testkit::{Process, WITHIN, World, read_json};

fn copy(world: &World, from: &str, to: &str) {
    Process::start(world.of("cp").args(["-a", from, to])).end(WITHIN).expect(0);
}

#[test]
fn cloned_workers_share_the_load_and_a_restarted_one_keeps_its_id() {
    let world = World::new();
    let target = world.target();
    let control = world.control();
    let start_worker =
        |directory| world.worker_with(&control, &["--cores", "1", "--data-dir", directory]);
    let identity = |directory| read_json(&world.path(directory).join("worker.json"));
    let mut original = start_worker("original");
    control.until_free(1);
    let id = identity("original")["node"].clone();

    copy(&world, "original", "clone");
    original.kill();
    let workers = ["original", "clone"].map(start_worker);
    for worker in &workers {
        worker.stderr.wait_for("connected to the datacenter's leader", &worker.stdout);
    }

    assert_eq!(identity("original")["node"], id);
    assert_ne!(identity("clone")["node"], id);
    control.until_free(2);
    world
        .run([
            "submit",
            &target.url("/"),
            "-n",
            "100",
            "--cores",
            "2",
            "--watch",
            "--gate",
            &control.api,
        ])
        .expect(0);
    assert_eq!(target.counted().requests, 100);

    start_worker("original").end(WITHIN).refuses(113, &["another worker is using this directory"]);
}

#[test]
fn a_cloned_gate_or_manager_is_refused_and_the_original_goes_on() {
    let world = World::new();
    let target = world.target();
    let certificates = world.certificates("local");
    let start = |line: &str| {
        Process::start(world.command().args(line.split(' ')).arg("--certs").arg(&certificates))
    };
    let start_manager =
        |directory| start(&format!("manager --listen 127.0.0.1:0 --data-dir {directory}"));
    let manager = start_manager("manager");
    let address = manager.announced("listening for nodes on ");
    let start_gate = |directory| {
        start(&format!("gate --join {address} --api 127.0.0.1:0 --data-dir {directory}"))
    };
    let gate = start_gate("gate");
    let api = gate.announced("API on http://").replace("/api/v1", "");
    let _worker = start(&format!("worker --join {address} --cores 1"));
    let submit =
        || world.run(["submit", &target.url("/"), "-n", "10", "--watch", "--gate", &api]).expect(0);
    submit();

    for (process, directory) in [(&manager, "manager"), (&gate, "gate")] {
        // A snapshot has all files as of one moment.
        process.signal(rustix::process::Signal::STOP);
        copy(&world, directory, &format!("{directory}-clone"));
        process.signal(rustix::process::Signal::CONT);
    }

    let message = ["the data directory is a copy", "empty data directory"];
    start_gate("gate-clone").end(WITHIN).refuses(113, &message);
    for _restart in 0..2 {
        start_manager("manager-clone").end(WITHIN).refuses(113, &message);
    }
    submit();
    assert_eq!(target.counted().requests, 20);
}
