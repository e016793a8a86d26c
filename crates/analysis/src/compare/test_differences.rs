//! Says how the tests of two runs differ.

use std::collections::BTreeSet;

use hyperscale_plan::{Secrets, Workflow};
use hyperscale_results::{EffectiveTest, JobResult};

use crate::compare::measured::ComparedRun;

/// One clause for each difference. The baseline comes first.
pub(super) fn test_differences(runs: [ComparedRun<'_>; 2]) -> Vec<String> {
    let [first, second] = runs.map(|run| run.summary());
    let mut clauses = Vec::new();

    if first.name != second.name {
        clauses.push(format!("the tests differ: {} and {}", first.name, second.name));
    }
    if let Some((first, second)) = first.test.as_ref().zip(second.test.as_ref()) {
        clauses.extend(differing_settings(first, second));
    }

    // What was given differently explains a difference of the plans, which summaries lack.
    if let [ComparedRun::Result(before), ComparedRun::Result(after)] = runs
        && clauses.is_empty()
    {
        clauses.extend(differing_plans(before, after));
    }
    clauses
}

fn differing_settings(first: &EffectiveTest, second: &EffectiveTest) -> Vec<String> {
    let mut clauses = Vec::new();

    for (subject, old, new) in [
        ("target", first.targets_text(), second.targets_text()),
        ("environment", first.environment.clone(), second.environment.clone()),
    ] {
        if old != new {
            let [old, new] = [old, new].map(|text| text.unwrap_or_else(|| "none".to_owned()));
            clauses.push(format!("{subject}: {old} and {new}"));
        }
    }

    let [old, new] = [first, second].map(|test| BTreeSet::from_iter(test.settings()));
    for (which, own, other) in [("first", &old, &new), ("second", &new, &old)] {
        let only: Vec<&str> = own.difference(other).map(String::as_str).collect();
        if !only.is_empty() {
            clauses.push(format!("only the {which} run had {}", only.join(" ")));
        }
    }
    clauses
}

fn differing_plans(before: &JobResult, after: &JobResult) -> Vec<String> {
    // Results of earlier releases still have their credentials.
    let old = before.plan.without_credentials(&Secrets::default());
    let new = after.plan.without_credentials(&Secrets::default());
    let mut clauses = Vec::new();

    for (which, own, other) in [("first", &old, &new), ("second", &new, &old)] {
        for Workflow { name, .. } in &own.workflows {
            if other.workflows.iter().all(|workflow| workflow.name != *name) {
                clauses.push(format!("only the {which} run had the workflow {name}"));
            }
        }
    }
    for first in &old.workflows {
        let second = new.workflows.iter().find(|second| second.name == first.name);
        clauses.extend(second.and_then(|second| differing_workflow(first, second)));
    }

    // Another release compiles the same file with other defaults.
    let is_same_file =
        before.written_by != after.written_by && old.source.is_some() && old.source == new.source;
    if !is_same_file && old.net != new.net {
        clauses.push("the network settings differ".to_owned());
    }
    if !is_same_file && old.protocols != new.protocols {
        clauses.push("the settings of the protocols differ".to_owned());
    }
    clauses
}

fn differing_workflow(first: &Workflow, second: &Workflow) -> Option<String> {
    let name = &first.name;
    if first.load != second.load {
        Some(format!("the load of {name} differs"))
    } else if first.steps != second.steps {
        Some(format!("the steps of {name} differ"))
    } else {
        (first != second).then(|| format!("the settings of {name} differ"))
    }
}
