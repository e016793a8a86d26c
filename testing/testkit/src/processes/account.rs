//! Checks the load account of every job that a test has run. Each world does so when it is dropped.

use std::path::{Path, PathBuf};

use hyperscale_api::Query;
use hyperscale_history::History;
use serde_json::Value;

/// Checks each result that a gate or `run` has stored below a directory.
pub(super) fn check_histories(directory: &Path) {
    for path in histories(directory) {
        let unreadable = format!("cannot read {}", path.display());
        let history = History::open_read_only(&path).expect(&unreadable);
        let page = history.list(&Query { limit: Some(200), ..Query::default() });
        for run in page.expect(&unreadable).runs {
            let Some(result) = history.result(run.job).expect(&unreadable) else { continue };
            // Results of earlier releases have no account.
            if !result.summary.account.is_empty() {
                adds_up(&serde_json::to_value(&result.summary).unwrap());
            }
        }
    }
}

fn histories(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let found = entries.flat_map(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => histories(&entry.path()),
        Ok(kind) if kind.is_file() && entry.file_name() == "history.db" => vec![entry.path()],
        _ => Vec::new(),
    });
    found.collect()
}

/// Asserts that planned = done + cut + missing, that all missing load has a cause, and that load is
/// repeated only in a partial result.
#[track_caller]
pub fn adds_up(summary: &Value) {
    let accounts = summary["account"].as_array().unwrap();
    let context = || {
        format!(
            "{:#} with the gaps {} and the totals {}",
            summary["account"], summary["gaps"], summary["totals"]
        )
    };
    for account in accounts {
        let of = |name: &str| account[name].as_f64().unwrap();
        let causes = account["causes"].as_array().unwrap();
        let missing: f64 = causes.iter().map(|it| it["amount"].as_f64().unwrap()).sum();
        assert!((of("missing") - missing).abs() < 1e-3, "{}", context());
        assert!((of("planned") - of("done") - of("cut") - missing).abs() < 1e-3, "{}", context());
        assert!(causes.iter().all(|it| it["cause"] != "unexplained"), "{}", context());
        assert!(of("repeated") == 0.0 || summary["partial"] == true, "{}", context());
    }
    // The totals of a test file leave out its setup and its teardown.
    let is_load = |account: &&Value| {
        summary["setup_and_teardown"].is_null()
            || !matches!(account["workflow"].as_str(), Some("setup" | "teardown"))
    };
    let iterations: u64 =
        accounts.iter().filter(is_load).map(|it| it["iterations"].as_u64().unwrap()).sum();
    let total = |name: &str| summary["totals"][name].as_u64().unwrap();
    let is_mixed = summary["account"].to_string().contains("earlier_release");
    assert!(
        is_mixed || iterations == total("iterations") + total("iterations_cut"),
        "{}",
        context()
    );
}

/// The amount of a workflow's load that is missing for a cause.
#[track_caller]
pub fn missing(account: &Value, cause: &str) -> f64 {
    let mut causes = account["causes"].as_array().unwrap().iter();
    causes.find(|it| it["cause"] == cause).map_or(0.0, |it| it["amount"].as_f64().unwrap())
}
