//! Records what has shaped a test apart from its file, and fills the blanks of a stored test.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_plan::{ArgumentRecorder, Invocation, Plan, Secrets, blanks};

use crate::diagnostics::{Collector, Draft, Span};
use crate::yaml::{Kind, Node};

type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// What a test has received from outside its file.
pub(super) struct Given<'a> {
    pub(super) sets: &'a [(String, String)],
    /// The variables that it has asked for, with the values of those that are set.
    pub(super) variables: &'a BTreeMap<String, Option<String>>,
    /// The names whose values results may show.
    pub(super) public: BTreeSet<String>,
}

/// Adds the record of what a test was given to its plan, and the private values to `secrets`.
pub(super) fn record(
    plan: &mut Plan,
    secrets: &mut Secrets,
    Given { sets, variables, public }: Given<'_>,
    environment: Option<String>,
) {
    let mut invocation = Invocation {
        environment,
        secrets: plan.secrets.clone(),
        public: Some(public),
        ..Invocation::default()
    };
    plan.invocation = Some(invocation.clone().into());

    let mut recorder = ArgumentRecorder::new(plan, secrets);
    for (name, value) in variables {
        invocation.variables.extend(value.as_ref().map(|value| recorder.variable(name, value)));
    }
    for (path, value) in sets {
        invocation.changes.push(recorder.flag("--set", Some(&format!("{path}={value}"))));
    }

    plan.invocation = Some(invocation.into());
    recorder.hide_values(plan, secrets);
}

/// Fills the blanks of overrides, and returns an error for each override that still has one. A blank
/// can stand for a whole mapping, so this precedes parsing.
pub(super) fn fill_overrides(
    sets: &[(String, String)],
    variables: Variables<'_>,
) -> (Vec<(String, String)>, Vec<Draft>) {
    let mut filled = sets.to_vec();
    let mut errors = Vec::new();
    for (path, value) in &mut filled {
        match blanks::fill(value, variables) {
            Ok(text) => *value = text,
            Err(missing) => {
                let subject = format!("the override of `{path}`");
                errors.push(unfilled(Span::default(), &subject, &missing).without_position());
            }
        }
    }
    (filled, errors)
}

/// Fills the blanks of a file. This follows parsing, so that a value needs no quotes.
pub(super) fn fill_tree(node: &mut Node, variables: Variables<'_>, collector: &mut Collector) {
    match &mut node.kind {
        Kind::Scalar(scalar) if blanks::occur_in(&scalar.text) => {
            match blanks::fill(&scalar.text, variables) {
                Ok(filled) => {
                    scalar.text = filled.into();
                    scalar.verbatim = None;
                }
                Err(missing) => collector.push(unfilled(node.span, "this value", &missing)),
            }
        }
        Kind::Scalar(_) => {}
        Kind::List(items) => {
            items.iter_mut().for_each(|item| fill_tree(item, variables, collector))
        }
        Kind::Map(entries) => {
            for (key, value) in entries {
                fill_tree(key, variables, collector);
                fill_tree(value, variables, collector);
            }
        }
    }
}

fn unfilled(span: Span, subject: &str, missing: &[String]) -> Draft {
    Draft::error(span, format!("{subject} was not stored with the run, because it may be a secret"))
        .note(format!("enter it as the variable `{}`", missing.join("`, and `")))
}
