//! Logins with Debian's OpenSSH client and with a current one, whose messages differ.

use std::fs;

use hyperscale_test_requires::needs;
use hyperscale_testkit::{WITHIN, until};

use super::bed::{Bed, RUN_LIMIT};

const CLIENTS: [&str; 2] = ["ssh", "current-ssh"];

#[needs("current-ssh", "ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_failed_key_exchange_is_explained_in_the_words_of_ssh() {
    for client in CLIENTS {
        let bed = Bed::new().with_ssh_client(client);
        bed.configure_server("alpha", "KexAlgorithms diffie-hellman-group14-sha1");

        let ended = bed.run_test("--hosts alpha");

        ended.refuses(116, &["alpha", "no matching key exchange method", "group14-sha1"]);
    }
}

#[needs("current-ssh", "ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_login_that_a_busy_server_drops_behind_a_jump_host_is_repeated() {
    for client in CLIENTS {
        let bed = Bed::new().with_cached_binary().with_ssh_client(client);
        bed.world.write("ssh_config", "User tester\nHost alpha\n  ProxyJump jump\n");
        bed.configure_server("alpha", "MaxStartups 1");
        // This connection never logs in, so the server drops all others.
        bed.as_root("beta", "exec 3<>/dev/tcp/alpha/22; read -r <&3; sleep 600 &>/dev/null &");
        let blocker = bed.find_process("beta", "sleep 600").unwrap();

        let run = bed.start_over_ssh(
            "run test.yaml --out json=summary.json --hosts alpha --ssh-config ssh_config",
        );
        until("a dropped login", WITHIN, || {
            bed.server_log("alpha").contains("past MaxStartups").then_some(())
        });
        bed.as_root("beta", &format!("kill {blocker}"));

        run.end(RUN_LIMIT).expect(0);
        bed.expect_whole_test_from(&["alpha"]);
    }
}

#[needs("current-ssh", "ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_refused_login_is_not_repeated_and_its_reason_is_not_buried_in_the_banner() {
    for client in CLIENTS {
        let bed = Bed::new().with_ssh_client(client);
        fs::write(bed.path("alpha.ssh/banner"), "Authorized use only\n").unwrap();
        bed.configure_server("alpha", "Banner /etc/ssh/banner");

        let ended = bed.run_test("--hosts stranger@alpha");

        ended.refuses(116, &["Permission denied (publickey)", "ssh-add"]);
        assert!(!ended.stderr.contains("Authorized"), "{ended}");
        assert_eq!(bed.server_log("alpha").matches("Invalid user stranger").count(), 1);
    }
}

#[needs("current-ssh", "ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn settings_for_a_tunnel_do_not_apply_to_a_worker() {
    for client in CLIENTS {
        let bed = Bed::new().with_cached_binary().with_ssh_client(client);
        let config = "
            User tester
            SessionType none
            StdinNull yes
            ForkAfterAuthentication yes
        ";
        bed.world.write("ssh_config", config);

        bed.run_test("--hosts alpha --ssh-config ssh_config").expect(0);

        bed.expect_whole_test_from(&["alpha"]);
        bed.expect_nothing_left();
    }
}
