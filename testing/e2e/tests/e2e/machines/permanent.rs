//! A permanent cluster whose workers join with a token.

use std::fs;

use hyperscale_test_requires::needs;
use hyperscale_testkit::is_whole;

use super::bed::{BINARY, Bed, HOSTS, RUN_LIMIT};

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn three_machines_give_their_first_result_after_four_commands() {
    let bed = Bed::without_firewall();
    for host in HOSTS {
        fs::hard_link(&BINARY.path, bed.path(host).join("usr/local/bin/hyperscale")).unwrap();
    }
    fs::copy(bed.world.path("test.yaml"), bed.home("alpha").join("test.yaml")).unwrap();

    let server = bed.as_user("alpha", "hyperscale serve --init --data-dir data");
    let join_command = server.stdout.wait_for("hyperscale worker --join", &server.stderr);
    let workers = ["beta", "gamma"].map(|host| bed.as_user(host, &join_command));
    for worker in &workers {
        worker.stderr.wait_for("joined: connected", &worker.stdout);
    }
    // Without `--workers`, one worker would be enough for this small load.
    let submit_command = "hyperscale submit test.yaml --watch --workers 3 --out json=summary.json";
    let ended = bed.as_user("alpha", submit_command).end(RUN_LIMIT);

    ended.expect(0);
    fs::copy(bed.home("alpha").join("summary.json"), bed.world.path("summary.json")).unwrap();
    is_whole(&bed.world, 60);
    assert_eq!(bed.received(), 60);
    assert_eq!(bed.senders(), HOSTS);
}
