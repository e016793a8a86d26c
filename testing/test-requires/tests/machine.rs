//! Runs `cargo test` in a small project that has a copy of this crate, while the machine changes.

#![expect(clippy::unwrap_used, reason = "a test may fail")]

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const PROJECT: &str = "[workspace]\n[package]\nname = 'sample'\nedition = '2024'\n\
                       [lib]\ndoctest = false\n[dependencies]\nneeds.path = 'testing/test-requires'\n";
const COPY: &str = "[package]\nname = 'needs'\nedition = '2024'\n[lib]\nproc-macro = true\n";
const TESTS: &str = r#"
#[needs::needs("sample-tool")]
#[test]
fn program() {
    assert!(std::process::Command::new("sample-tool").status().unwrap().success());
}

#[needs::needs("npm:sample")]
#[test]
fn package() {
    std::fs::read(".ci/node/node_modules/sample/package.json").unwrap();
}
"#;

fn write(root: &Path, name: &str, text: &str) {
    let path = root.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Runs the tests, checks that they print each of `expected`, and returns all that they print.
#[track_caller]
fn expect(root: &Path, require_all: &str, expected: &[&str]) -> String {
    // Few directories, because a change in any of them causes a new build.
    let linker = env::split_paths(&env::var_os("PATH").unwrap()).find(|it| it.join("cc").exists());
    let rustc = Path::new(env!("CARGO")).with_file_name("rustc");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["test", "--offline", "--color=never", "--target-dir=target"]).current_dir(root);
    cargo.env("PATH", env::join_paths([root.join("bin"), linker.unwrap()]).unwrap());
    let output = cargo.env("RUSTC", rustc).env("HYPERSCALE_REQUIRE_ALL", require_all).output();
    let output = output.unwrap();
    let printed = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
    for words in expected {
        assert!(printed.contains(words), "no {words:?} in {printed}");
    }
    printed
}

/// Creates a project with these tests and this `needs.txt`, and returns its directory.
fn create_project(name: &str, tests: &str, needs: &str) -> PathBuf {
    let root = &Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    if root.exists() {
        fs::remove_dir_all(root).unwrap();
    }
    write(root, "Cargo.toml", PROJECT);
    write(root, "src/lib.rs", tests);
    write(root, "testing/test-requires/Cargo.toml", COPY);
    write(root, "testing/test-requires/build.rs", include_str!("../build.rs"));
    write(root, "testing/test-requires/src/lib.rs", include_str!("../src/lib.rs"));
    write(root, "testing/test-requires/needs.txt", needs);
    root.clone()
}

#[test]
fn tests_are_ignored_while_something_is_missing_and_fail_if_all_is_required() {
    let root = &create_project("needs", TESTS, "sample-tool\nnpm:sample\n");
    let no_program = "program ... ignored, needs the program `sample-tool`";
    let no_package = "package ... ignored, needs the npm package `sample`";

    expect(root, "", &[no_program, no_package, "Compiling"]);
    let again = expect(root, "", &[no_program, no_package]);
    assert!(!again.contains("Compiling"), "{again}");

    write(root, "bin/sample-tool", "#!/bin/sh\n");
    fs::set_permissions(root.join("bin/sample-tool"), fs::Permissions::from_mode(0o755)).unwrap();
    expect(root, "", &["program ... ok", no_package]);
    write(root, ".ci/node/node_modules/sample/package.json", "{}");
    expect(root, "", &["program ... ok", "package ... ok"]);

    fs::remove_file(root.join("bin/sample-tool")).unwrap();
    expect(root, "", &[no_program, "package ... ok"]);
    expect(root, "1", &["program ... FAILED", "package ... ok"]);

    write(root, "src/lib.rs", "#[needs::needs(\"other\")] #[test] fn unknown() {}");
    expect(root, "1", &["unknown need \"other\""]);
    write(root, "src/lib.rs", "#[test] #[needs::needs(\"sample-tool\")] fn misplaced() {}");
    expect(root, "1", &["put `#[needs]` above `#[test]`"]);
}

#[test]
fn the_mysqld_of_mariadb_is_not_taken_for_mysql() {
    let test = "#[needs::needs(\"mysql:mysqld\")] #[test] fn server() {}";
    let root = &create_project("needs-mysql", test, "mysql:mysqld\n");

    for (version, result) in [
        ("10.11.14-MariaDB-0+deb12u2", "server ... ignored, needs the MySQL (not MariaDB) program"),
        ("9.6.0 for Linux on x86_64", "server ... ok"),
    ] {
        write(root, "bin/mysqld", &format!("#!/bin/sh\necho mysqld Ver {version}\n"));
        fs::set_permissions(root.join("bin/mysqld"), fs::Permissions::from_mode(0o755)).unwrap();

        expect(root, "", &[result]);
    }
}
