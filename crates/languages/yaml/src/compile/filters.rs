//! Rejects threshold filters that cannot match: such a threshold would evaluate nothing, or less
//! than its author expects.
//!
//! Filters are compared with the [`Series`] that the test can record for the metric. Throughout
//! this module, `series` is `None` for a metric of the whole load, such as `vus`, which has no
//! series.
//!
//! A series is one combination of workflow, step, check, and tags. It is predicted from the plan,
//! except that the checks and tags of a script are only known while the test runs.

use std::collections::BTreeSet;

use hyperscale_expr::{Note, list_names, nearest};
use hyperscale_metrics::{BuiltIn, DatacenterFilter, Filter, matches_any, matches_pattern};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{Datacenters, Plan};

use super::Compiler;
use super::series::{Series, possible_statuses, series_of};
use crate::diagnostics::{Draft, Span};

/// One entry of a filter.
#[derive(Debug)]
pub(super) struct Pattern {
    /// The tag that it filters: a built-in one such as `step`, or one of the test.
    pub(super) key: String,
    /// A name in which `*` matches anything. A leading `!` excludes the matches.
    pub(super) text: String,
    pub(super) span: Span,
}

/// The explanation for a pattern that matches nothing.
struct Mismatch {
    message: String,
    note: Note,
}

impl Compiler<'_> {
    /// Checks each of the `patterns` of a threshold, and then the `filter` that they form together.
    pub(super) fn check_filter(
        &mut self,
        metric: &str,
        span: Span,
        filter: &Filter,
        patterns: &[Pattern],
        plan: &Plan,
    ) {
        let series = series_of(self.options.protocols, metric, plan);
        let series = series.as_deref();
        // A script step counts as a series, because it may have checks that the plan does not list.
        if metric == BuiltIn::Checks.definition().name && matches!(series, Some([])) {
            let draft = Draft::error(span, "the test has no checks")
                .note("add `check` to a step, or use `failed` for the error rate");
            self.collector.push(draft.link("thresholds"));
            return;
        }

        let mut has_error = false;
        for pattern in patterns {
            let Err(mismatch) = check_pattern(pattern, metric, series, plan) else { continue };
            let draft = if self.is_harmless(pattern) {
                Draft::warning(pattern.span, mismatch.message)
            } else {
                has_error = true;
                Draft::error(pattern.span, mismatch.message)
            };
            self.collector.push(draft.note(mismatch.note).link("thresholds"));
        }

        if !has_error && let Some(what) = empty_selection(filter, series, plan) {
            let message = format!("the filters of this threshold select no {what}");
            let note = "a value counts only if it matches all filters, and no pattern with `!`";
            self.collector.push(Draft::error(span, message).note(note).link("thresholds"));
        }
    }

    /// Whether a pattern without matches only deserves a warning: it is an exclusion, it matches
    /// everything, or `--set` has replaced what it names.
    fn is_harmless(&self, Pattern { key, text, .. }: &Pattern) -> bool {
        let replaces = |path: &str| match path.split('.').collect::<Vec<_>>()[..] {
            ["run"] | ["run", "datacenters", ..] => key == "datacenter",
            ["workflows" | "setup" | "teardown"] | ["workflows", _] | ["workflows", _, "steps"] => {
                key != "datacenter" && key != "status"
            }
            _ => false,
        };
        text.starts_with('!')
            || matches_pattern(text, "")
            || self.options.sets.iter().any(|(path, _)| replaces(path))
    }
}

/// Checks that a pattern names something that the test has, and that records the metric.
fn check_pattern(
    Pattern { key, text, .. }: &Pattern,
    metric: &str,
    series: Option<&[Series<'_>]>,
    plan: &Plan,
) -> Result<(), Mismatch> {
    let name = text.strip_prefix('!').unwrap_or(text);
    match key.as_str() {
        "status" => return check_status(name, series),
        "datacenter" => {
            // Datacenters are only known if the test names them. `each` is not a name, but asks
            // for one evaluation per datacenter.
            if let Datacenters::Named(names) = &plan.run.datacenters
                && text != "each"
            {
                check_known(key, name, &names.iter().map(String::as_str).collect())?;
            }
            return Ok(());
        }

        // Workflows and steps must exist in the test before the metric is considered.
        "workflow" => {
            let workflows = plan.workflows.iter().map(|workflow| workflow.name.as_str());
            check_known(key, name, &workflows.collect())?;
        }
        "step" => {
            let steps = plan.steps.iter().map(|step| step.name.as_str());
            check_known(key, name, &steps.collect())?;
        }
        _ => {}
    }

    match series {
        Some(series) => check_recorded(key, name, metric, series),
        // For such a metric, `threshold.rs` has already rejected all filters except `datacenter`.
        None => Ok(()),
    }
}

fn check_status(name: &str, series: Option<&[Series<'_>]>) -> Result<(), Mismatch> {
    let Some(series) = series else { return Ok(()) };
    if possible_statuses(series.iter()).any(|status| matches_pattern(name, &status)) {
        return Ok(());
    }

    Err(Mismatch {
        message: format!("no response can have the status `{}`", shorten(name)),
        note: "write a status as 404, \"5*\" or \"!404\"".into(),
    })
}

/// Checks that the tag `key` matches `name` in at least one series of the metric.
fn check_recorded(
    key: &str,
    name: &str,
    metric: &str,
    series: &[Series<'_>],
) -> Result<(), Mismatch> {
    // A script may record any tag with any value. Request metrics such as `latency` never have an
    // `is_script` series: there, a script step has only the tags that the plan gives it.
    if series.iter().any(|series| series.is_script) {
        return Ok(());
    }

    // `value` is empty for a series that lacks the tag.
    let values: BTreeSet<&str> =
        series.iter().map(|series| series.value(key)).filter(|value| !value.is_empty()).collect();
    if values.is_empty() {
        return Err(missing_tag(key, metric, series));
    }

    match check_known(key, name, &values) {
        // The caller has found this workflow or step in the test, so it is not unknown.
        Err(_) if matches!(key, "workflow" | "step") => Err(Mismatch {
            message: format!("the {key} `{}` does not record `{metric}`", shorten(name)),
            note: format!("it is recorded by: {}", list_names(values)).into(),
        }),
        result => result,
    }
}

/// Checks that `name` matches one of the `known` values, and otherwise suggests one.
fn check_known(key: &str, name: &str, known: &BTreeSet<&str>) -> Result<(), Mismatch> {
    if known.iter().any(|value| matches_pattern(name, value)) {
        return Ok(());
    }

    // The full name of a step begins with its workflow and groups, which are easily forgotten.
    let with_prefix = known.iter().copied().find(|known| known.ends_with(&format!("/{name}")));
    let note = match with_prefix.or_else(|| nearest(name, known.iter().copied())) {
        Some(similar) => Note::did_you_mean(similar),
        None if known.is_empty() => format!("the test has no {key}").into(),
        None => format!("known: {}", list_names(known.iter().copied())).into(),
    };
    Err(Mismatch { message: format!("unknown {key} `{}`", shorten(name)), note })
}

/// Explains that no series has the tag `key`, and lists the tags that they do have.
fn missing_tag(key: &str, metric: &str, all_series: &[Series<'_>]) -> Mismatch {
    let mut known: BTreeSet<&str> = BTreeSet::new();
    for series in all_series {
        let built_in = ["workflow", "step", "check"].into_iter();
        known.extend(built_in.filter(|tag| !series.value(tag).is_empty()));
        known.extend(series.tags.iter().map(|(tag, _)| tag));
    }

    let note = match nearest(key, known.iter().copied()) {
        Some(similar) => Note::did_you_mean(similar),
        None if all_series.is_empty() => "no step of this test records it".into(),
        None if known.is_empty() => "it has one value for the whole test".into(),
        None => format!("it has: {}", list_names(known)).into(),
    };
    Mismatch { message: format!("`{metric}` does not have the tag `{}`", shorten(key)), note }
}

/// If the whole filter selects nothing, returns what it selects none of, for the error message.
fn empty_selection(
    filter: &Filter,
    series: Option<&[Series<'_>]>,
    plan: &Plan,
) -> Option<&'static str> {
    if let (DatacenterFilter::Named(patterns), Datacenters::Named(names)) =
        (&filter.datacenter, &plan.run.datacenters)
        && !names.iter().any(|name| matches_any(patterns, name))
    {
        return Some("datacenter");
    }

    // A metric that nothing records has no values with or without a filter.
    let series = series.filter(|all| !all.is_empty())?;
    let selected: Vec<&Series<'_>> =
        series.iter().filter(|series| series.is_selected(filter)).collect();
    if selected.is_empty() {
        return Some(if filter.check.is_empty() {
            "step that records its metric"
        } else {
            "check"
        });
    }

    // The possible statuses are 100 to 999 for HTTP, and start at 0 for other protocols. A filter
    // without status patterns matches all of them.
    let mut possible = possible_statuses(selected.into_iter());
    (!possible.any(|status| matches_any(&filter.status, &status))).then_some("status")
}
