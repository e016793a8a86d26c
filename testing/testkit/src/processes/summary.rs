//! Assertions on the JSON summary of a job.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use crate::World;

/// Asserts that, according to `summary.json`, nothing was lost, restarted, or counted twice.
#[track_caller]
pub fn is_whole(world: &World, counted: u64) {
    let summary = read_json(&world.path("summary.json"));
    sums_up(&summary);
    assert_eq!(summary["status"], "completed", "{summary:#}");
    assert_eq!(summary["partial"], false, "{summary:#}");
    assert_eq!(with_preparation(&summary, "requests"), counted, "{summary:#}");
}

/// A count of the totals, together with that of the preparation.
#[track_caller]
fn with_preparation(summary: &Value, name: &str) -> u64 {
    summary["totals"][name].as_u64().unwrap() + summary["preparation"][name].as_u64().unwrap_or(0)
}

#[track_caller]
pub fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// Asserts that the requests of a summary add up, by outcome and by step.
#[track_caller]
pub fn sums_up(summary: &Value) {
    let sum = |totals: &Value| -> u64 {
        totals["outcomes"].as_object().unwrap().values().map(|n| n.as_u64().unwrap()).sum()
    };
    let totals = &summary["totals"];
    assert_eq!(sum(totals), totals["requests"].as_u64().unwrap(), "outcomes: {totals}");
    // Results of earlier releases have no workers.
    if let Some(workers) = summary["workers"].as_array() {
        for name in ["requests", "failed", "unsent"] {
            let of_workers: u64 = workers.iter().map(|row| row[name].as_u64().unwrap()).sum();
            assert_eq!(of_workers, with_preparation(summary, name), "{name} of all workers");
        }
    }
    let steps = summary["steps"].as_array().unwrap();
    for name in ["requests", "bytes_in", "bytes_out", "retries"] {
        let of_steps: u64 = steps.iter().map(|step| step["totals"][name].as_u64().unwrap()).sum();
        assert_eq!(of_steps, with_preparation(summary, name), "{name} of all steps");
    }
    for step in steps {
        let own = &step["totals"];
        assert_eq!(sum(own), own["requests"].as_u64().unwrap(), "{step}");
        // A cancelled request has a latency only if it was overdue, or older than a threshold
        // allows.
        let [all, cut, unanswered] =
            [&own["requests"], &own["outcomes"]["cancelled"], &own["unanswered"]]
                .map(|count| count.as_u64().unwrap());
        for distribution in ["latency_us", "service_time_us"] {
            let count = step[distribution]["count"].as_u64().unwrap();
            assert!((all - cut + unanswered..=all).contains(&count), "{distribution} of {step}");
        }
    }
}

/// The outcomes that occurred, with their counts.
pub fn outcomes(summary: &Value) -> BTreeMap<String, u64> {
    (summary["totals"]["outcomes"].as_object().unwrap().iter())
        .map(|(name, count)| (name.clone(), count.as_u64().unwrap()))
        .filter(|(_, count)| *count > 0)
        .collect()
}

/// Asserts that each value of `old` is in `new`, at the same path. Objects may have more fields.
#[track_caller]
pub fn assert_kept(old: &Value, new: &Value, path: &str) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (name, old) in old {
                let new = new.get(name).unwrap_or_else(|| panic!("{path}.{name} is missing"));
                assert_kept(old, new, &format!("{path}.{name}"));
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            assert_eq!(old.len(), new.len(), "length of {path}");
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                assert_kept(old, new, &format!("{path}[{index}]"));
            }
        }
        // The noise is computed again, and the math libraries of other systems round differently.
        (Value::Number(old), Value::Number(new))
            if path.ends_with(".noise")
                && !cfg!(all(target_os = "linux", target_arch = "x86_64")) =>
        {
            let difference = old.as_f64().unwrap() - new.as_f64().unwrap();
            assert!(difference.abs() < 1e-15, "{path}: {old} has become {new}");
        }
        _ => assert_eq!(old, new, "{path}"),
    }
}
