//! The settings that keep `cargo test` quick still work, and hide no test.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use crate::tree::{crate_directories, files, read, root, rust_files, shown};

/// The sets of features with which Cargo compiles each package, if it follows these kinds of
/// dependencies. A package that macros use too can have two sets.
fn feature_sets(edges: &str) -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--color=never", "--prefix=none", "--format={p}|{f}"])
        .args(["--edges", edges])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let mut sets = BTreeMap::<String, BTreeSet<String>>::new();
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        if let Some((package, features)) = line.trim_end_matches(" (*)").split_once('|') {
            sets.entry(package.to_owned()).or_default().insert(features.to_owned());
        }
    }
    sets
}

#[test]
fn the_tests_compile_no_dependency_of_the_program_again() {
    let for_program = feature_sets("normal,build");
    let for_tests = feature_sets("normal,build,dev");

    assert!(for_tests.len() > for_program.len(), "the dependencies of the tests were found");
    for (package, features) in &for_program {
        assert_eq!(
            features, &for_tests[package],
            "tests change the features of {package}; add them to testing/shared-features/Cargo.toml"
        );
    }
}

/// Whether the documentation in this source file has an example that rustdoc would test.
fn has_doctest(source: &str) -> bool {
    let fences = source
        .lines()
        .map(str::trim_start)
        .filter_map(|line| line.strip_prefix("/// ```").or_else(|| line.strip_prefix("//! ```")));
    let mut opening_fences = fences.step_by(2);
    opening_fences.any(|language| !["text", "json", "sh", "sql", "yaml"].contains(&language))
}

fn has_attribute(source: &str, starts: &[&str]) -> bool {
    source.lines().any(|line| starts.iter().any(|start| line.trim_start().starts_with(start)))
}

/// An empty test target takes seconds to build, and a disabled one would skip new tests silently.
#[test]
fn a_library_has_test_targets_exactly_if_it_has_tests() {
    for directory in crate_directories().iter().filter(|path| path.join("src/lib.rs").exists()) {
        let manifest = read(&directory.join("Cargo.toml"));
        let section = manifest.split("\n\n").find(|section| section.contains("[lib]"));
        let settings: Vec<&str> = section.unwrap_or_default().lines().collect();
        let sources: Vec<String> =
            files(&directory.join("src"), "rs").iter().map(|path| read(path)).collect();

        let has_tests =
            sources.iter().any(|source| has_attribute(source, &["#[test]", "#[tokio::test"]));
        let has_doctests = sources.iter().any(|source| has_doctest(source));

        let name = shown(directory);
        assert_eq!(settings.contains(&"test = false"), !has_tests, "`test = false` in {name}");
        assert_eq!(
            settings.contains(&"doctest = false"),
            !has_doctests,
            "`doctest = false` in {name}"
        );
    }
}

#[test]
fn cargo_test_ignores_no_test() {
    let conditions = ["#[ignore", "#[needs", "#[hyperscale_test_requires"];

    for path in rust_files().iter().filter(|path| shown(path).starts_with("crates/")) {
        let can_be_ignored = has_attribute(&read(path), &conditions);

        assert!(!can_be_ignored, "{} has a test that belongs in testing/e2e", shown(path));
    }
}

/// The lines of one table in the manifest of the workspace.
fn workspace_table(header: &str) -> Vec<String> {
    let manifest = read(&root().join("Cargo.toml"));
    let lines = manifest.lines().skip_while(|line| *line != header).skip(1);
    lines.take_while(|line| !line.starts_with('[')).map(str::to_owned).collect()
}

#[test]
fn packages_optimize_all_code_that_they_link() {
    let release = workspace_table("[profile.release.package]");
    let dist = workspace_table("[profile.dist.package]");

    let unoptimized: Vec<&str> = release
        .iter()
        .filter_map(|line| line.split_once(" = { opt-level = 0"))
        .map(|(name, _)| name)
        .filter(|name| !dist.iter().any(|line| line.starts_with(&format!("{name} ="))))
        .collect();

    assert_eq!(unoptimized, ["rquickjs-sys"], "give the others a level in the profile `dist`");
}
