//! The boundaries of `docs/internals/architecture.md` that the compiler does not enforce.

#![expect(clippy::unwrap_used, reason = "a test may fail")]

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
