//! The samples of scripts, with k6's tags and timing.

use std::borrow::Cow;

use hyperscale_engine::{Run, Sampler};
use hyperscale_metrics::{SampleMetric, SampledTest, TagWriter};
use hyperscale_plan::{Action, ScriptPart, ScriptStep, Workflow};
use hyperscale_runtime_support::K6Metric;
use hyperscale_script::Tags;

use crate::host::VuHost;
use crate::op::ScriptOp;

fn traffic_samples([sent, received]: [f64; 2]) -> [(SampleMetric<&'static str>, f64); 2] {
    [(K6Metric::DataSent.sampled(), sent), (K6Metric::DataReceived.sampled(), received)]
}

/// The workflow's script call, if the workflow comes from a k6 script and not from a test file.
pub(crate) fn whole_script(workflow: &Workflow) -> Option<&ScriptStep> {
    match &workflow.steps.first()?.action {
        Action::Script(step) if step.part != ScriptPart::Step => Some(step),
        _ => None,
    }
}

/// The group as k6 names it: `setup()` and `teardown()` are groups of their own.
fn group_of(part: ScriptPart, group: &str) -> Cow<'_, str> {
    let outer = match part {
        ScriptPart::Setup => "::setup",
        ScriptPart::Teardown => "::teardown",
        ScriptPart::Iteration | ScriptPart::Step => "",
    };
    if group.starts_with(outer) { group.into() } else { format!("{outer}{group}").into() }
}

/// Adds the script options that outputs need: tags, thresholds, and system tags.
pub(crate) fn describe(run: &Run, op: &ScriptOp, test: &mut SampledTest) {
    let (options, secrets) = (&op.source.bundle.options, &run.work.secrets);
    for (name, value) in options["tags"].as_object().into_iter().flatten() {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        test.tags.set(secrets.mask(name), secrets.mask(&value));
    }
    test.thresholds = options.get("thresholds").map(|json| secrets.mask(&json.to_string()));
    if let Some(tags) = &op.source.settings.system_tags {
        test.system_tags.clone_from(tags);
    }
}

/// Writes the tags `group` and `scenario`, and the labels of a test file.
fn context_tags(sampler: &Sampler, run: &Run, group: &str, tags: &mut TagWriter<'_>) {
    let part = whole_script(run.workflow()).map_or(ScriptPart::Step, |step| step.part);
    if sampler.has_system_tag("group") {
        tags.tag("group", &group_of(part, group));
    }
    if sampler.has_system_tag("scenario")
        && !matches!(part, ScriptPart::Setup | ScriptPart::Teardown)
    {
        tags.tag("scenario", &run.workflow().name);
    }
    if part == ScriptPart::Step {
        sampler.test.tags.iter().for_each(|(name, value)| tags.tag(name, value));
    }
}

/// Adds the traffic that no completed iteration has reported: that of `setup()`, `teardown()`, and
/// VUs that were cut.
pub(crate) fn flush(sampler: &Sampler, run: &Run, op: &ScriptOp) {
    let step = &op.step;
    let mut left = op.source.sampled_vus.take().traffic;
    if step.part != ScriptPart::Iteration {
        left.entry(0).or_default();
    }
    for bytes in left.into_values() {
        sampler.record(traffic_samples(bytes), |tags| {
            step.tags.iter().for_each(|(name, value)| tags.tag(name, value));
            context_tags(sampler, run, "", tags);
        });
    }
}

impl VuHost {
    /// Adds samples that have the same tags. The values are in the units of samples.
    pub(crate) fn sample<'a>(
        &self,
        sampler: &Sampler,
        values: impl Iterator<Item = (usize, f64)>,
        given: &Tags<'_>,
        system: impl Fn(&str) -> Option<Cow<'a, str>>,
    ) {
        let (run, place) = (&self.run, self.place.get());
        let (meters, is_whole) =
            (self.source.meters.borrow(), whole_script(run.workflow()).is_some());
        let is_in_vu = place.vu > 0; // `setup()` and `teardown()` are not.
        let write_tags = |tags: &mut TagWriter<'_>| {
            given.own.iter().chain(given.vu).for_each(|(name, value)| tags.tag(name, value));
            for name in &sampler.test.system_tags {
                match name.as_str() {
                    "vu" if is_in_vu => tags.metadata(name, &place.vu.to_string()),
                    "iter" if is_in_vu => tags.metadata(name, &place.iteration.to_string()),
                    _ => system(name).iter().for_each(|value| tags.tag(name, value)),
                }
            }
            for (name, value) in
                self.source.sampled_vus.borrow().metadata.get(&place.vu).into_iter().flatten()
            {
                tags.metadata(name, value);
            }
            context_tags(sampler, run, given.group, tags);
        };
        let mut is_iteration = false;
        let values = values.filter_map(|(metric, value)| {
            is_iteration |= metric == K6Metric::Iterations as usize;
            let traffic = [K6Metric::DataSent, K6Metric::DataReceived];
            match traffic.iter().position(|known| *known as usize == metric) {
                Some(at) if is_whole => {
                    self.source.sampled_vus.borrow_mut().traffic.entry(place.vu).or_default()
                        [at] += value;
                    None
                }
                Some(_) | None => Some((meters.sampled(metric)?, value)),
            }
        });
        sampler.record(values, write_tags);
        if is_iteration && is_whole {
            let bytes =
                self.source.sampled_vus.borrow_mut().traffic.remove(&place.vu).unwrap_or_default();
            sampler.record(traffic_samples(bytes), write_tags);
        }
    }
}
