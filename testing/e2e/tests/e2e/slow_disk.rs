//! A disk that hangs under a gate and its manager, while their workers send load.

use std::process::Command;

use hyperscale_testkit::{LEASE, Recorder, SmallCluster, World, missing, pass};

/// A library that holds each sync while the file `HANG` exists, and then creates the file `HELD`.
const HANGING_SYNC: &str = r#"
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_later(long call, int file) {
    while (access(HANG, F_OK) == 0) {
        close(open(HELD, O_CREAT | O_WRONLY, 0600));
        usleep(50000);
    }
    return syscall(call, file);
}

int fsync(int file) { return sync_later(SYS_fsync, file); }
int fdatasync(int file) { return sync_later(SYS_fdatasync, file); }
"#;

/// A world whose programs load that library.
fn world_with_hanging_sync() -> World {
    let world = World::new();
    let library = world.path("hanging-sync.so");
    let [hang, held] = ["hang", "held"].map(|name| world.path(name).display().to_string());

    let mut compiler = Command::new("cc");
    compiler.args([
        "-shared",
        "-fPIC",
        &format!("-DHANG=\"{hang}\""),
        &format!("-DHELD=\"{held}\""),
    ]);
    compiler.arg(world.write("hanging-sync.c", HANGING_SYNC)).arg("-o").arg(&library);
    assert!(compiler.status().unwrap().success());
    world.with_variable("LD_PRELOAD", library)
}

#[test]
fn the_load_goes_on_while_the_disk_hangs_for_longer_than_a_lease() {
    let (world, target) = (world_with_hanging_sync(), Recorder::start());
    let cluster = SmallCluster::start(&world, 1);
    let test = "
target: TARGET
workflows:
  main:
    load: { rate: 10/s, duration: 9s }
    steps: [ get: /x ]
";
    let test = world.write("test.yaml", test.replace("TARGET", &target.url));
    let job = cluster.submit(&test);
    target.until_count("/x", 10);

    let hang = world.write("hang", "");
    // This makes the ledger write too, besides the checkpoints.
    let _second_job = world.start(["submit", "--gate", &cluster.control.api, "test.yaml"]);
    pass(2 * LEASE);
    std::fs::remove_file(hang).unwrap();
    let (ended, summary) = cluster.watch(&job);

    assert!(world.path("held").exists(), "no write has waited");
    assert_eq!(summary["gaps"], serde_json::json!([]), "{ended}");
    assert!(missing(&summary["account"][0], "no_leader") < 1.0, "{ended}");
}
