//! Rejects threshold filters that cannot match: such a threshold would evaluate nothing, or less
//! than its author expects.

use hyperscale_expr::Note;
use std::collections::BTreeSet;

use hyperscale_expr::{nearest, one_of};
use hyperscale_metrics::{
    BuiltIn, DatacenterFilter, Filter, FlowMetric, Source, Threshold, matches_any, matches_pattern,
};
use hyperscale_plan::units::shorten;
use hyperscale_plan::{
    Action, Datacenters, Plan, StepName, Tags, Workflow, failed_step_reason, walk,
};
use hyperscale_protocol::Registry;
use hyperscale_protocol_http::metrics_of;

use super::Compiler;
use crate::diagnostics::{Draft, Span};

/// One entry of a filter.
#[derive(Debug)]
pub(super) struct Pattern {
    /// `step`, another of [`super::threshold::BUILT_IN_TAGS`], or a tag.
    pub(super) key: String,
    pub(super) text: String,
    pub(super) span: Span,
}

/// A series that the test can record for a metric.
#[derive(Debug, Default)]
struct Series<'p> {
    workflow: &'p str,
    step: &'p str,
    check: &'p str,
    tags: Tags,
    /// Recorded by a script, whose checks and tags are only known at run time.
    is_script: bool,
    /// Whether all its statuses have three digits.
    is_http: bool,
}

impl<'p> Series<'p> {
    fn of_step(step: &'p StepName) -> Self {
        let (workflow, tags) = (step.workflow_name(), step.tags.clone());
        Self { workflow, step: &step.name, tags, ..Self::default() }
    }

    /// Empty if it lacks the key.
    fn value(&self, key: &str) -> &str {
        match key {
            "workflow" => self.workflow,
            "step" => self.step,
            "check" => self.check,
            tag => self.tags.get(tag).unwrap_or_default(),
        }
    }

    fn is_selected(&self, filter: &Filter) -> bool {
        let named = [("step", &filter.step), ("check", &filter.check)];
        let tags = filter.tags.iter().map(|(tag, patterns)| (tag.as_str(), patterns));
        let mut others = named.into_iter().chain(tags);
        matches_any(&filter.workflow, self.workflow)
            && (self.is_script || others.all(|(key, all)| matches_any(all, self.value(key))))
    }
}

/// All series that a metric can have; `None` for a metric of the whole load.
fn series_of<'p>(protocols: Registry, metric: &str, plan: &'p Plan) -> Option<Vec<Series<'p>>> {
    let is_own = plan.metrics.iter().any(|own| own.name == metric);
    let built_in = BuiltIn::named(metric).filter(|_| !is_own);
    let flow = FlowMetric::named(metric).filter(|_| !is_own);
    let source = built_in.map(|metric| metric.definition().source);
    if source == Some(Source::Load) {
        return None;
    }
    let mut all = Vec::new();
    if source == Some(Source::Check) {
        all.extend(plan.checks.iter().filter_map(|check| {
            let step = plan.steps.get(check.step.get())?;
            Some(Series { check: &check.name, ..Series::of_step(step) })
        }));
    } else if built_in.is_some() {
        all.extend(plan.steps.iter().map(Series::of_step));
        mark_http(protocols, plan, &mut all);
        return Some(all);
    }
    for workflow in &plan.workflows {
        add_series(protocols, metric, flow, (plan, workflow), &mut all);
    }
    Some(all)
}

/// The names of the workflows whose values a threshold may evaluate.
pub(super) fn recording_workflows<'p>(
    protocols: Registry,
    threshold: &Threshold,
    plan: &'p Plan,
) -> Vec<&'p str> {
    let mut names: Vec<&str> =
        plan.workflows.iter().map(|workflow| workflow.name.as_str()).collect();

    if let Some(mut all) = series_of(protocols, &threshold.metric, plan) {
        all.retain(|series| series.is_selected(&threshold.filter));
        names.retain(|name| all.iter().any(|series| series.workflow == *name));
    }
    names
}

/// `steps` has one series per step of the plan, in order.
fn mark_http(protocols: Registry, plan: &Plan, steps: &mut [Series<'_>]) {
    let mut others = BTreeSet::new();
    for workflow in &plan.workflows {
        walk::steps(workflow, &mut |step| match &step.action {
            Action::Request(request) if protocols.find(&request.call.protocol).is_some() => {
                others.insert(request.step.get());
            }
            Action::Script(script) => drop(others.insert(script.step.get())),
            _ => {}
        });
    }
    steps.iter_mut().enumerate().for_each(|(at, step)| step.is_http = !others.contains(&at));
}

/// Adds the series that a workflow records for a metric other than the request metrics.
fn add_series<'p>(
    protocols: Registry,
    metric: &str,
    flow: Option<FlowMetric>,
    (plan, workflow): (&'p Plan, &'p Workflow),
    all: &mut Vec<Series<'p>>,
) {
    let tagged = |tags| Series { workflow: &workflow.name, tags, ..Series::default() };
    if flow.is_some_and(|flow| flow.tag().is_none()) {
        return all.push(tagged(Tags::default()));
    }
    if let Some(tag) =
        flow.filter(|it| *it == FlowMetric::IterationFailures).and_then(FlowMetric::tag)
    {
        let steps = plan.steps.iter().filter(|step| step.workflow_name() == workflow.name);
        all.extend(steps.map(|step| tagged(Tags::from_iter([(tag, failed_step_reason(step))]))));
    }
    walk::steps(workflow, &mut |step| {
        all.extend(match (&step.action, flow) {
            (Action::Script(_), None | Some(FlowMetric::GroupDuration)) => {
                Some(Series { is_script: true, ..tagged(Tags::default()) })
            }
            (_, Some(flow)) => {
                flow.tag().zip(step.flow_tag(flow)).map(|tag| tagged(Tags::from_iter([tag])))
            }
            (Action::Record { metric: recorded, tags, .. }, None) => {
                let recorded = plan.metrics.get(recorded.get());
                recorded.filter(|it| it.name == metric).map(|_| tagged(tags.clone()))
            }
            (Action::Request(request), None) => {
                match metrics_of(protocols, &request.call).iter().find(|it| it.name == metric) {
                    // One step sends and another receives, so the balance belongs to neither.
                    Some(found) if found.is_balance => Some(Series::default()),
                    Some(_) => plan.steps.get(request.step.get()).map(Series::of_step),
                    None => None,
                }
            }
            _ => None,
        });
    });
}

/// The statuses that requests of these series can have.
fn statuses<'a>(mut series: impl Iterator<Item = &'a Series<'a>>) -> impl Iterator<Item = String> {
    let least = if series.all(|series| series.is_http) { 100 } else { 0 };
    (least..1_000).map(|status: u16| status.to_string())
}

impl Compiler<'_> {
    /// Checks each entry of a threshold's filter, and then all of them together.
    pub(super) fn check_filter(
        &mut self,
        (metric, span): (&str, Span),
        (filter, patterns): (&Filter, &[Pattern]),
        plan: &Plan,
    ) {
        let series = series_of(self.options.protocols, metric, plan);
        if metric == BuiltIn::Checks.definition().name && series.as_ref().is_some_and(Vec::is_empty)
        {
            let draft = Draft::error(span, "the test has no checks")
                .note("add `check` to a step, or use `failed` for the share of failed requests");
            return self.collector.push(draft.link("thresholds"));
        }
        let mut is_refused = false;
        for pattern in patterns {
            let Some((message, note)) = pattern_problem(pattern, metric, series.as_deref(), plan)
            else {
                continue;
            };
            let is_harmless = self.is_harmless(pattern);
            let draft = match is_harmless {
                true => Draft::warning(pattern.span, message),
                false => Draft::error(pattern.span, message),
            };
            self.collector.push(draft.note(note).link("thresholds"));
            is_refused |= !is_harmless;
        }
        if let Some(what) = empty_selection(filter, series.as_deref(), plan).filter(|_| !is_refused)
        {
            let draft =
                Draft::error(span, format!("the filters of this threshold select no {what}"))
                    .note("a value counts only if it matches all filters, and no pattern with `!`");
            self.collector.push(draft.link("thresholds"));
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

/// The message and the note for a pattern that matches nothing.
fn pattern_problem(
    Pattern { key, text, .. }: &Pattern,
    metric: &str,
    series: Option<&[Series<'_>]>,
    plan: &Plan,
) -> Option<(String, Note)> {
    let name = text.strip_prefix('!').unwrap_or(text);
    let is_known = |known: &BTreeSet<&str>| known.iter().any(|it| matches_pattern(name, it));
    let of_test: Option<BTreeSet<&str>> = match (key.as_str(), &plan.run.datacenters) {
        ("status", _) => {
            let message = format!("no response can have the status `{}`", shorten(name));
            let note = "write a status as 404, \"5*\" or \"!404\"".to_owned();
            let is_possible = statuses(series?.iter()).any(|it| matches_pattern(name, &it));
            return (!is_possible).then_some((message, note.into()));
        }
        ("datacenter", Datacenters::Named(names)) if text != "each" => {
            Some(names.iter().map(String::as_str).collect())
        }
        ("datacenter", _) => return None,
        ("workflow", _) => Some(plan.workflows.iter().map(|it| it.name.as_str()).collect()),
        ("step", _) => Some(plan.steps.iter().map(|it| it.name.as_str()).collect()),
        _ => None,
    };
    if let Some(known) = of_test.as_ref().filter(|known| !is_known(known)) {
        return Some(unknown(key, name, known));
    }
    let series = series.filter(|all| key != "datacenter" && !all.iter().any(|it| it.is_script))?;
    let known: BTreeSet<&str> =
        series.iter().map(|it| it.value(key)).filter(|value| !value.is_empty()).collect();
    if is_known(&known) {
        None
    } else if known.is_empty() {
        Some(lacks_key(key, metric, series))
    } else if of_test.is_some() {
        let message = format!("the {key} `{}` does not record `{metric}`", shorten(name));
        Some((message, format!("it is recorded by: {}", one_of(known)).into()))
    } else {
        Some(unknown(key, name, &known))
    }
}

fn unknown(key: &str, name: &str, known: &BTreeSet<&str>) -> (String, Note) {
    let by_end = known.iter().copied().find(|known| known.ends_with(&format!("/{name}")));
    let note = match by_end.or_else(|| nearest(name, known.iter().copied())) {
        Some(near) => Note::meant(near),
        None if known.is_empty() => format!("the test has no {key}").into(),
        None => format!("known: {}", one_of(known.iter().copied())).into(),
    };
    (format!("unknown {key} `{}`", shorten(name)), note)
}

fn lacks_key(key: &str, metric: &str, series: &[Series<'_>]) -> (String, Note) {
    let has = |key: &&str| series.iter().any(|it| !it.value(key).is_empty());
    let tags = series.iter().flat_map(|it| it.tags.iter().map(|(tag, _)| tag));
    let known: BTreeSet<&str> =
        ["workflow", "step", "check"].into_iter().filter(has).chain(tags).collect();
    let note = match nearest(key, known.iter().copied()) {
        Some(near) => Note::meant(near),
        None if series.is_empty() => "no step of this test records it".into(),
        None if known.is_empty() => "it has one value for the whole test".into(),
        None => format!("it has: {}", one_of(known)).into(),
    };
    (format!("`{metric}` does not have the tag `{}`", shorten(key)), note)
}

/// If the whole filter selects nothing, the noun for the error message.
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
    let selected: Vec<&Series<'_>> = series.iter().filter(|it| it.is_selected(filter)).collect();
    if selected.is_empty() {
        return Some(if filter.check.is_empty() {
            "step that records its metric"
        } else {
            "check"
        });
    }
    let mut possible = statuses(selected.into_iter());
    (!possible.any(|status| matches_any(&filter.status, &status))).then_some("status")
}
