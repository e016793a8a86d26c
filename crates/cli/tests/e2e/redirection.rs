//! Outputs whose path names a descriptor that the shell has redirected to a file.
//!
//! These tests use their own link in place of `/dev/stdout`, which a bug could remove if they run
//! as root. The entries of `/dev/fd` cannot be removed.

use std::fs;
use std::os::unix::fs::symlink;

use hyperscale_testkit::{Ended, Process, WITHIN, World};

/// Runs a shell script in which `load` runs a test of one request.
fn run_script(world: &World, url: &str, script: &str) -> Ended {
    let script = format!(r#"set -e; load() {{ "$0" run {url} -n 1 "$@"; }}; {script}"#);
    Process::start(&mut world.shell(&script)).end(WITHIN)
}

#[test]
fn a_report_shares_redirected_standard_output_with_other_text() {
    let world = World::new();
    let target = world.target();
    symlink("/dev/fd/1", world.path("stdout")).unwrap();
    let script = "{ echo before; load --out junit=stdout; echo after; } > log";

    run_script(&world, &target.url("/json"), script).expect(0);

    let log = fs::read_to_string(world.path("log")).unwrap();
    assert!(log.starts_with("before\n") && log.ends_with("\nafter\n"), "{log}");
    assert!(log.contains("<?xml") && log.contains("\nReports\n"), "{log}");
    assert!(world.path("stdout").is_symlink());
}

#[test]
fn reports_rows_streams_and_samples_continue_where_their_descriptor_is() {
    let world = World::new();
    let target = world.target();
    let script = "
        echo before > json
        exec 3>> json 4> failures 5> jsonl 6> k6-json
        for number in 4 5 6; do echo before >&$number; done
        load -o json=/dev/fd/3 -o failures=/dev/fd/4 -o jsonl=/dev/fd/5 -o k6-json=/dev/fd/6 \
            --threshold 'failed <= 100%'
        for number in 3 4 5 6; do echo after >&$number; done";

    run_script(&world, &target.url("/status/500"), script).expect(0);

    for kind in ["json", "failures", "jsonl", "k6-json"] {
        let text = fs::read_to_string(world.path(kind)).unwrap();
        assert!(text.starts_with("before\n{") && text.ends_with("}\nafter\n"), "{kind}: {text}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_report_is_appended_to_the_log_of_another_process() {
    let world = World::new();
    let target = world.target();
    let log = world.write("log", "before\n");
    let script = "exec 3>> log; load --out json=/proc/$$/fd/3; echo after >&3";

    run_script(&world, &target.url("/json"), script).expect(0);

    let log = fs::read_to_string(log).unwrap();
    assert!(log.starts_with("before\n{") && log.ends_with("}\nafter\n"), "{log}");
}

#[test]
fn a_descriptor_that_is_not_open_for_writing_is_refused_before_the_load() {
    let world = World::new();
    let target = world.target();
    world.write("input", "");

    for script in ["load --out json=/dev/fd/9 9< input", "load --out json=/dev/fd/9 9>&-"] {
        let ended = run_script(&world, &target.url("/json"), script);

        ended.refuses(113, &["descriptor 9", "9> FILE"]);
    }
    assert_eq!(target.counted().requests, 0);
}

#[test]
fn a_run_passes_although_nobody_reads_its_log() {
    let world = World::new();
    let target = world.target();
    let script = "{ load --log info 2>&1; echo $? > code; } | true";

    run_script(&world, &target.url("/json"), script).expect(0);

    assert_eq!(fs::read_to_string(world.path("code")).unwrap(), "0\n");
    assert_eq!(target.counted().requests, 1);
}
