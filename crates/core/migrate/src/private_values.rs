//! Hides the values from outside a test in results that recorded them.
//!
//! Up to commit `b5d4cd03`, a value was public unless its name looked secret. Such a record has no
//! list of public names. Its values are classified again while it is read.

use std::collections::BTreeSet;

use hyperscale_plan::{Argument, ArgumentRecorder, MASK, Plan, Secrets, blanks};
use hyperscale_results::{EffectiveTest, JobResult, Summary};

/// Hides the private values in all parts of a result, unless its release has done so.
pub(crate) fn hide_in_result(result: &mut JobResult) {
    let plan = &mut result.plan;
    if plan.invocation.as_ref().is_some_and(|invocation| invocation.public.is_some()) {
        return;
    }
    plan.source = plan.source.as_deref().map(source_with_blanks);

    let private = record_again(plan);
    if !private.is_empty() {
        *plan = plan.without_credentials(&private);
        // Baselines are found by the name, and a test file has no values from outside.
        let name = result.summary.name.clone();
        let plan_name = std::mem::take(&mut plan.name);
        match private.mask_strings(&*result, &[""], &["source", "invocation", "load", "constant"]) {
            Some(masked) => *result = masked,
            None => *result = result.without_details("it may have private values"),
        }
        (result.summary.name, result.plan.name) = (name, plan_name);
    }

    if let Some(test) = &mut result.summary.test {
        let described = EffectiveTest::of(result.summary.job, &result.plan, &test.targets);
        *test = EffectiveTest { has_more_targets: test.has_more_targets, ..described };
    }
}

/// Applies today's rules to the record of a plan, and returns the values that they make private.
fn record_again(plan: &mut Plan) -> Secrets {
    let mut recorder = ArgumentRecorder::new(plan, &Secrets::default());
    let Some(invocation) = &mut plan.invocation else {
        for (name, value) in &mut plan.env {
            if recorder.variable(name, value).secret.is_some() {
                MASK.clone_into(value);
            }
        }
        return recorder.into_secrets();
    };

    for variable in invocation.variables.iter_mut().filter(|variable| variable.secret.is_none()) {
        *variable =
            recorder.variable(&variable.name, variable.value.as_deref().unwrap_or_default());
    }
    let command = invocation.command.iter_mut();
    let flags = command.flat_map(|command| command.test.iter_mut().chain(&mut command.overrides));
    for flag in flags.chain(&mut invocation.changes).filter(|flag| flag.secret.is_none()) {
        *flag = recorder.flag(&flag.name, flag.value.as_deref());
    }

    invocation.public = Some(BTreeSet::new());
    recorder.into_secrets()
}

/// Hides the private values in a summary that was stored without its plan.
pub(crate) fn hide_in_summary(summary: &mut Summary) {
    let Some(test) = summary.test.as_mut().filter(|test| test.public.is_none()) else { return };
    let mut recorder = ArgumentRecorder::new(&Plan::lost("", 0), &Secrets::default());
    let before = test.clone();

    for (name, value) in &mut test.variables {
        *value = recorder.variable(name, value).shown_value().unwrap_or_default();
    }
    for flag in &mut test.overrides {
        if let Some((name, value)) = flag.split_once(' ') {
            *flag = Argument::to_string(&recorder.flag(name, Some(value)));
        }
    }
    if *test != before {
        test.repeat = None;
    }

    let name = summary.name.clone();
    let private = recorder.into_secrets();
    if !private.is_empty()
        && let Some(masked) = private.mask_strings(&*summary, &[""], &[])
    {
        *summary = Summary { name, ..masked };
    }
}

/// Returns a stored test file with blanks for its credentials. Such releases stored masks instead.
#[must_use]
pub fn source_with_blanks(text: &str) -> String {
    let mut replaced = String::new();
    for line in text.split_inclusive('\n') {
        let comment = if line.trim_start().starts_with('#') { Some(0) } else { line.find(" #") };
        let (code, comment) = line.split_at(comment.unwrap_or(line.len()));

        let mut pieces = code.split(MASK);
        let mut before = pieces.next().unwrap_or_default();
        replaced.push_str(before);
        for piece in pieces {
            replaced += &blanks::numbered(before, |blank| replaced.contains(blank));
            replaced.push_str(piece);
            before = piece;
        }
        replaced.push_str(comment);
    }
    replaced
}
