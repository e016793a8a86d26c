//! `--on ssh` with hosts whose glibc is older than that of the machine that builds.

use std::process::Command;

use hyperscale_test_requires::needs;

use super::bed::{Bed, RUN_LIMIT, output_of};

/// Makes a root directory whose only programs are those of BusyBox, and whose C library is the
/// one in `$packages`.
const MAKE_OLD_ROOT: &str = r#"
mkdir -p /run/old/{bin,dev,etc,home,lib64,proc,tmp,usr/lib64}
cd /run/old
for directory in dev etc home proc tmp; do mount --rbind /$directory $directory; done
mount --bind "$packages"/*/sysroot/lib64 lib64
cp "$packages/lib/libgcc_s.so.1" usr/lib64
# Unlike a user's build, the one of .ci/run links the system's OpenSSL, which RHEL 9 has too.
cp /usr/lib/*/lib{crypto,ssl}.so.3 usr/lib64
cp /bin/busybox bin
chroot . /bin/busybox --install -s /bin
printf '#!/bin/sh\nexec /bin/sh "$@"\n' > bin/bash
chmod 755 bin/bash
"#;

/// This script uses the functions that Hyperscale does not take from glibc, and one that it does.
const SCRIPT: &str = "
import http from 'k6/http';

export const options = { vus: 2, iterations: 10 };

export default function () {
  http.get(`http://target/load/${Math.hypot(3, 4) + Math.sinh(0) + Math.cosh(0) + Math.log(1)}`);
}
";

/// Returns machines on which a login to alpha finds only this version of glibc.
fn bed_with_glibc(version: &str) -> Bed {
    let bed = Bed::new();
    let packages = output_of(&mut Command::new(format!("glibc-{version}")));
    bed.as_root("alpha", &format!("packages='{}'{MAKE_OLD_ROOT}", packages.trim_end()));
    bed.configure_server("alpha", "ChrootDirectory /run/old");
    bed.world.write("script.js", SCRIPT);

    let banner = bed.as_root("client", "ssh alpha /lib64/libc.so.6");
    assert!(banner.contains(&format!("version {version}")), "{banner}");
    bed
}

#[track_caller]
fn expect_script_to_run(bed: &Bed, flags: &str) {
    let line = format!("run script.js {flags}");

    bed.start_over_ssh(&line).end(RUN_LIMIT).expect(0);

    assert_eq!(bed.requests_to("/load/6"), [("alpha".to_owned(), 10)].into());
    bed.expect_nothing_left();
}

#[needs("glibc-2.17", "ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_host_that_is_too_old_gets_the_command_for_a_portable_binary() {
    let bed = bed_with_glibc("2.17");

    let ended = bed.run_test("--hosts alpha");

    ended.refuses(116, &["alpha", "`packaging/build linux x86_64`", "--binary"]);
}

/// The stage `portable` runs this test. Its optimized build is too slow for the stage `machines`.
#[test]
#[ignore = "needs the binary that `.ci/run portable` builds"]
fn the_portable_binary_runs_on_the_glibc_of_centos_7() {
    let binary = std::env::var("HYPERSCALE_PORTABLE_BINARY").unwrap();
    let bed = bed_with_glibc("2.17");

    expect_script_to_run(&bed, &format!("--hosts alpha --binary {binary}"));
}

#[needs("glibc-2.34", "ip", "nft", "nginx", "sshd", "privilege:root")]
#[test]
fn a_build_from_debian_12_runs_on_the_glibc_of_rhel_9() {
    let bed = bed_with_glibc("2.34");

    expect_script_to_run(&bed, "--hosts alpha");
}
