//! `--on ssh` with hosts that cannot run a worker.

use std::fs;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Process, WITHIN};

use super::bed::{Bed, files_below};

/// Asserts that a run on all hosts ends with these words, and has no effect.
#[track_caller]
fn expect_no_start(bed: &Bed, words: &[&str]) {
    bed.run_test("--hosts alpha,beta,gamma").refuses(116, words);
    assert_eq!(bed.received(), 0);
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn an_unreachable_host_is_named_and_no_load_is_sent() {
    let bed = Bed::new().with_cached_binary();
    bed.as_root("gamma", "ip link set eth0 down");

    expect_no_start(&bed, &["gamma", "No route to host"]);
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn with_min_workers_the_other_hosts_send_the_load_of_an_unreachable_one() {
    let bed = Bed::new().with_cached_binary();
    bed.as_root("gamma", "ip link set eth0 down");

    let ended = bed.run_test("--hosts alpha,beta,gamma --min-workers 2");

    ended.refuses(0, &["gamma", "No route to host", "starting with 2 of 3 workers"]);
    bed.expect_whole_test_from(&["alpha", "beta"]);
    bed.expect_nothing_left();
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_host_with_an_unknown_key_is_refused_and_stays_unknown() {
    let bed = Bed::new().with_cached_binary();
    bed.as_root("client", "ssh-keygen -R beta");
    let known_hosts = bed.path("client/.ssh/known_hosts");
    let before = fs::read_to_string(&known_hosts).unwrap();

    expect_no_start(&bed, &["beta", "Host key verification failed"]);

    assert_eq!(fs::read_to_string(&known_hosts).unwrap(), before);
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_full_disk_is_named_and_keeps_no_part_of_the_binary() {
    let bed = Bed::new().with_cached_binary();
    bed.as_root("beta", "mount -t tmpfs -o size=1m,mode=700,uid=tester tmpfs /home/tester");

    expect_no_start(&bed, &["beta", "No space left on device"]);

    assert_eq!(bed.as_root("beta", "find /home/tester -type f"), "");
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_host_of_another_architecture_is_named_and_receives_no_binary() {
    let bed = Bed::new().with_cached_binary();
    fs::remove_dir_all(bed.home("beta").join(".cache")).unwrap();
    fs::write(bed.path("beta/usr/local/bin/uname"), "#!/bin/sh\necho Linux riscv64\n").unwrap();
    bed.as_root("beta", "chmod 755 /usr/local/bin/uname");

    expect_no_start(&bed, &["beta", "riscv64", std::env::consts::ARCH, "--binary"]);

    assert!(files_below(&bed.home("beta")).is_empty());
}

#[needs("ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_host_name_is_never_taken_for_an_option_or_for_shell_code() {
    let bed = Bed::new();
    // With this common kind of setting, ssh itself passes the names to a shell.
    bed.world.write("ssh_config", "ProxyCommand echo %r %h\n");

    for name in [
        "-V",
        "-Emarker",
        "eu=-oProxyCommand=>marker",
        "alpha -E marker",
        "alpha;>marker",
        "$(>marker)",
        "`>marker`@alpha",
        "ssh://$(>marker):22",
        "alpha\n>marker",
    ] {
        let mut command = bed.client();
        command.args(["run", "test.yaml", "--on", "ssh", "--ssh-config", "ssh_config"]);
        let ended = Process::start(command.arg(format!("--hosts={name}"))).end(WITHIN);

        assert!(!bed.world.path("marker").exists(), "{name}: {ended}");
        ended.refuses(104, &["invalid host"]);
    }
}
