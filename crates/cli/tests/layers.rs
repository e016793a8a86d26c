//! The boundaries of `docs/internals/architecture.md` that the compiler does not enforce.

#![expect(clippy::unwrap_used, reason = "a test may fail")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

fn mentions_of_http(path: &Path, found: &mut Vec<String>) {
    // The adapter for k6 scripts implements `k6/http` and metrics such as `http_req_duration`.
    if path.with_extension("").ends_with("engine/src/script") {
        return;
    }
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries.for_each(|entry| mentions_of_http(&entry.unwrap().path(), found));
    }
    let text = fs::read_to_string(path).unwrap();
    let code = text.lines().take_while(|line| *line != "mod tests {");
    let lines = code.filter(|line| line.to_lowercase().contains("http"));
    found.extend(lines.map(|line| format!("{}: {line}", path.display())));
}

#[test]
fn plans_metrics_and_the_engine_do_not_know_http() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut found = Vec::new();

    for name in ["plan", "metrics", "engine"] {
        mentions_of_http(&crates.join(name).join("src"), &mut found);
    }

    assert!(found.is_empty(), "this belongs in `protocols`:\n{}", found.join("\n"));
}

/// The modules of `cli` that the code in a file or directory imports.
fn imports(path: &Path, found: &mut BTreeSet<String>) {
    if path.is_dir() {
        return fs::read_dir(path)
            .unwrap()
            .for_each(|entry| imports(&entry.unwrap().path(), found));
    }
    if !path.exists() || path.ends_with("tests.rs") {
        return;
    }
    let text = fs::read_to_string(path).unwrap();
    for after in text.split("mod tests {").next().unwrap().split("crate::").skip(1) {
        let paths = after.strip_prefix('{').map_or(after, |list| list.split('}').next().unwrap());
        let paths = paths.split(',').take(if after.starts_with('{') { usize::MAX } else { 1 });
        let first = |path: &str| path.trim().split([':', ';']).next().unwrap().to_owned();
        found.extend(paths.map(first));
    }
}

#[test]
fn no_command_uses_another_and_no_modules_of_cli_form_a_circle() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut graph = BTreeMap::<String, BTreeSet<String>>::new();
    for entry in fs::read_dir(&source).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
        imports(&path, graph.entry(name).or_default());
    }
    assert!(graph["commands"].contains("exit") && graph["config"].contains("commands"));
    assert!(!graph["commands"].contains("commands"), "a command imports another");

    // Modules that import nothing of the rest go, until only circles are left.
    while let Some(leaf) = (graph.iter())
        .find(|(name, used)| used.iter().all(|other| other == *name || !graph.contains_key(other)))
        .map(|(name, _)| name.clone())
    {
        graph.remove(&leaf);
    }

    assert!(graph.is_empty(), "these are in a circle, or import one: {graph:#?}");
}

#[test]
fn no_role_depends_on_rendering() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");

    for name in ["results", "gate", "manager", "worker", "sim"] {
        let manifest = fs::read_to_string(crates.join(name).join("Cargo.toml")).unwrap();

        assert!(!manifest.contains("hyperscale-report"), "`{name}` must use only `results`");
    }
}
