//! Generates `scenarios/scenarios.md`: the requirements (`scenarios/scenarios.tsv`) with their
//! tests (`scenarios/covered.tsv`). A test counts only if it is listed there, because a name alone
//! proves nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use crate::tree::{read, root, rust_files, shown};

fn file(name: &str) -> PathBuf {
    root().join("crates/cli/tests/scenarios").join(name)
}

/// A requirement in `scenarios.tsv`.
struct Row {
    id: String,
    group: String,
    given: String,
    level: String,
    priority: String,
}

fn rows() -> Vec<Row> {
    let text = fs::read_to_string(file("scenarios.tsv")).unwrap();
    let parse = |line: &str| {
        let cells: Vec<&str> = line.split('\t').collect();
        let [id, group, given, _, level, priority] = cells[..] else {
            panic!("a row has six cells: {line}")
        };
        let own = str::to_owned;
        let (id, group, given) = (own(id), own(group), own(given));
        Row { id, group, given, level: own(level), priority: own(priority) }
    };
    text.lines().map(parse).collect()
}

/// All tests by the ids that their names begin with: `dsp_03_sta_05_what` has two.
fn tests() -> BTreeMap<String, BTreeSet<String>> {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for path in rust_files() {
        for name in read(&path).lines().filter_map(test_name) {
            for id in ids(name) {
                found.entry(id).or_default().insert(format!("`{name}` ({})", shown(&path)));
            }
        }
    }
    found
}

fn test_name(line: &str) -> Option<&str> {
    let rest = line.trim_start();
    let rest = rest.strip_prefix("async ").unwrap_or(rest).strip_prefix("fn ")?;
    rest.split(['(', '<']).next()
}

/// The ids at the beginning of a name.
fn ids(name: &str) -> Vec<String> {
    let words: Vec<&str> = name.split('_').collect();
    let is_id = |pair: &[&str]| {
        let [letters, digits] = pair else { return false };
        let are_letters = letters.len() == 3 && letters.chars().all(|c| c.is_ascii_lowercase());
        are_letters && digits.len() == 2 && digits.chars().all(|c| c.is_ascii_digit())
    };
    let pairs = words.chunks(2).take_while(|pair| is_id(pair));
    pairs.map(|pair| format!("{}-{}", pair[0].to_uppercase(), pair[1])).collect()
}

/// The tests that `covered.tsv` lists for each row.
fn covered() -> BTreeMap<String, BTreeSet<String>> {
    let all = tests();
    let text = fs::read_to_string(file("covered.tsv")).unwrap();
    let mut covered = BTreeMap::new();
    for line in text.lines() {
        let (id, names) = line.split_once('\t').unwrap();
        let find = |name: &str| {
            let known = all.get(id).into_iter().flatten();
            let mut known = known.filter(|test| test.starts_with(&format!("`{name}`")));
            known
                .next()
                .unwrap_or_else(|| panic!("{id} names `{name}`, which is not there"))
                .clone()
        };
        covered.insert(id.to_owned(), names.split(' ').map(find).collect());
    }
    covered
}

fn document() -> String {
    let (rows, tests) = (rows(), covered());
    let has_test = |row: &&Row| tests.contains_key(&row.id);
    let (with, all) = (rows.iter().filter(has_test).count(), rows.len());
    let mut text = String::from("# Scenarios\n\n");
    text += "Requirements for the system, and the tests that verify them. The level is the best kind of \
             test for a requirement: U (unit or property test), S (simulator), or E (real processes). \
             Many requirements are also checked at once, as the invariants \
             (`INV-…`) of the [simulator](../../../../docs/internals/simulator.md#invariants).\n\n";
    text += "This page is generated from `scenarios.tsv`, the requirements, and `covered.tsv`, the \
             tests for each requirement: \
             `HYPERSCALE_WRITE_DOCS=1 cargo test --test repository`.\n\n";
    writeln!(text, "{with} of {all} requirements have a test.\n\n## Requirements without a test\n")
        .unwrap();
    for priority in ["P0", "P1", "P2"] {
        let missing = rows.iter().filter(|row| !has_test(row) && row.priority == priority);
        let missing: Vec<&str> = missing.map(|row| row.id.as_str()).collect();
        let missing = if missing.is_empty() { "none".to_owned() } else { missing.join(", ") };
        writeln!(text, "- {priority}: {missing}").unwrap();
    }
    let mut group = "";
    for row in &rows {
        if row.group != group {
            group = &row.group;
            writeln!(text, "\n## {group}\n\n| ID | requirement | level | priority | tests |")
                .unwrap();
            text += "|---|---|---|---|---|\n";
        }
        let shown = tests
            .get(&row.id)
            .map(|names| names.iter().cloned().collect::<Vec<String>>().join("<br>"));
        let Row { id, given, level, priority, .. } = row;
        let shown = shown.unwrap_or_else(|| "**none**".to_owned());
        writeln!(text, "| {id} | {given} | {level} | {priority} | {shown} |").unwrap();
    }
    text
}

#[test]
fn the_page_of_scenarios_is_current() {
    let path = file("scenarios.md");
    let expected = document();
    if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
        fs::write(&path, &expected).unwrap();
    }
    let written = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == expected,
        "scenarios.md is outdated; run HYPERSCALE_WRITE_DOCS=1 cargo test --test repository"
    );
}

#[test]
fn names_are_read_for_their_ids() {
    assert_eq!(ids("orp_02_sta_05_nothing_restarts"), ["ORP-02", "STA-05"]);
    assert_eq!(ids("a_name_of_its_own"), [""; 0]);
    assert_eq!(test_name("    async fn mem_02_what() {"), Some("mem_02_what"));
}
