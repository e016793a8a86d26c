//! Invalid test files, and files that would exhaust the machine.

use std::fs::File;
use std::path::{Path, PathBuf};

use hyperscale_test_requires::needs;
use hyperscale_testkit::{Ended, Process, WITHIN, World};

/// Runs a command on a test file, limited to 256 MiB of memory and a few seconds of CPU time.
#[track_caller]
fn read(world: &World, command: &str, file: &Path) -> Ended {
    let seconds = if cfg!(debug_assertions) { 5 } else { 1 };
    let memory = if cfg!(target_os = "linux") { "ulimit -v 262144;" } else { "" };
    let mut limited = world.shell(&format!("{memory} ulimit -t {seconds}; exec \"$0\" \"$@\""));
    limited.arg(command).arg(file);
    let ended = Process::start(&mut limited).end(WITHIN);
    assert!(ended.status.code().is_some(), "it reached a limit: {ended}");
    ended
}

#[track_caller]
fn refused(world: &World, file: &Path, words: &[&str]) {
    for command in ["validate", "run", "submit"] {
        read(world, command, file).refuses(104, words);
    }
}

#[needs("system:linux")]
#[test]
fn files_that_cannot_be_read_are_named() {
    let world = World::new();
    refused(&world, Path::new("nowhere.yaml"), &["nowhere.yaml", "No such file"]);
    std::fs::create_dir(world.path("directory")).unwrap();
    world.run(["plan", "directory"]).refuses(104, &["directory", "Is a directory"]);
    for command in ["run", "validate"] {
        world.run([command, "directory"]).refuses(104, &["there is no test file in directory"]);
    }
    refused(&world, Path::new("/proc/self/mem"), &["/proc/self/mem"]);
}

#[test]
fn files_that_are_huge_are_refused_unread() {
    let world = World::new();
    let huge = world.path("huge.yaml");
    File::create(&huge).unwrap().set_len(100 << 20).unwrap();
    refused(&world, &huge, &["huge.yaml", "bytes"]);
    refused(&world, Path::new("/dev/zero"), &["/dev/zero", "bytes"]);
    let lines = world.write("lines.yaml", "a: b\n".repeat((20 << 20) / 5));
    refused(&world, &lines, &["lines.yaml", "bytes"]);
}

#[test]
fn deeply_nested_files_are_refused() {
    let world = World::new();
    let deep: [(&str, String); 4] = [
        ("lists", "[".repeat(500_000)),
        ("maps", "{a: ".repeat(200_000)),
        ("dashes", "- ".repeat(400_000)),
        ("indents", (0..1_400).map(|n| format!("{}a:\n", " ".repeat(n))).collect()),
    ];
    for (name, text) in deep {
        let file = world.write("deep.yaml", text);
        let ended = read(&world, "validate", &file);
        ended.refuses(104, &["deep.yaml"]);
        assert!(ended.stderr.len() < 4_000, "{name}: {} bytes are said", ended.stderr.len());
    }
}

#[test]
fn exponential_and_circular_files_are_refused() {
    let world = World::new();
    let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
    for n in 1..40 {
        let again = format!("*a{}, ", n - 1).repeat(9);
        bomb.push_str(&format!("a{n}: &a{n} [{}]\n", again.trim_end_matches(", ")));
    }
    refused(&world, &world.write("bomb.yaml", bomb), &["bomb.yaml"]);
    refused(&world, &world.write("self.yaml", "a: &a [ *a ]\n"), &["self.yaml"]);
    let of_blocks = |blocks: &str| {
        format!(
            "target: http://127.0.0.1:1\nblocks:\n{blocks}workflows: {{ main: {{ load: once, \
             steps: [ {{ use: a }} ] }} }}\n"
        )
    };
    let circle = of_blocks("  a: [ { use: b } ]\n  b: [ { use: c } ]\n  c: [ { use: a } ]\n");
    refused(&world, &world.write("circle.yaml", circle), &["circle.yaml", "`a`"]);
    // Twice as many steps with each block.
    let mut doubling: String = (0..40)
        .map(|n| {
            let next = n + 1;
            format!("  b{n}: [ {{ use: b{next} }}, {{ use: b{next} }} ]\n")
        })
        .collect();
    doubling.push_str("  b40: [ { get: / } ]\n  a: [ { use: b0 } ]\n");
    refused(&world, &world.write("steps.yaml", of_blocks(&doubling)), &["steps.yaml"]);
}

#[test]
fn data_files_that_are_missing_or_huge_are_named() {
    let world = World::new();
    let test = |file: &str| -> PathBuf {
        let text = format!(
            "target: http://127.0.0.1:1\ndata: {{ rows: {{ csv: {file} }} }}\nworkflows: {{ \
             main: {{ load: once, steps: [ {{ get: \"/${{rows.a}}\" }} ] }} }}\n"
        );
        world.write("test.yaml", text)
    };
    refused(&world, &test("none.csv"), &["none.csv", "No such file"]);
    File::create(world.path("huge.csv")).unwrap().set_len(100 << 20).unwrap();
    refused(&world, &test("huge.csv"), &["huge.csv", "bytes"]);
    world.write("binary.csv", b"a,b\n\xff\xfe\x00,1\n");
    refused(&world, &test("binary.csv"), &["binary.csv"]);
}
