//! The samples of scripts, with k6's tags and timing.
//!
//! A sample is a single value with its tags. Samples exist only if an output asks for them.

use std::borrow::Cow;

use hyperscale_engine::{Run, Sampler};
use hyperscale_metrics::{SampleMetric, SampledTest, TagWriter};
use hyperscale_plan::{Action, ScriptPart, ScriptStep, Workflow};
use hyperscale_runtime_support::K6Metric;
use hyperscale_script::Tags;

use crate::host::VuHost;
use crate::metadata::Traffic;
use crate::op::ScriptOp;

fn traffic_samples(Traffic { sent, received }: Traffic) -> [(SampleMetric<&'static str>, f64); 2] {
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
    let options = &op.source.bundle.options;
    let secrets = &run.work.secrets;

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
fn write_context_tags(sampler: &Sampler, run: &Run, group: &str, tags: &mut TagWriter<'_>) {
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
/// VUs that were interrupted.
pub(crate) fn flush(sampler: &Sampler, run: &Run, op: &ScriptOp) {
    let step = &op.step;
    let mut unreported = op.source.sampled_vus.take().traffic;
    if step.part != ScriptPart::Iteration {
        // `setup()` and `teardown()` run as VU 0, and have these samples even without traffic.
        unreported.entry(0).or_default();
    }

    for bytes in unreported.into_values() {
        sampler.record(traffic_samples(bytes), |tags| {
            step.tags.iter().for_each(|(name, value)| tags.tag(name, value));
            write_context_tags(sampler, run, "", tags);
        });
    }
}

impl VuHost {
    /// Adds samples that have the same tags. Each value comes with the index of its metric, and is
    /// in the unit of samples. `system_tag` returns the value of a system tag, such as `status`.
    pub(crate) fn sample<'a>(
        &self,
        sampler: &Sampler,
        values: impl Iterator<Item = (usize, f64)>,
        given: &Tags<'_>,
        system_tag: impl Fn(&str) -> Option<Cow<'a, str>>,
    ) {
        let vu = self.position.get().vu;
        let meters = self.source.meters.borrow();
        let sampled_vus = &self.source.sampled_vus;
        let write_tags =
            |tags: &mut TagWriter<'_>| self.write_tags(sampler, given, &system_tag, tags);

        // k6 reports traffic once for each iteration, so it is held back until the sample of
        // `iterations`. A script step of a YAML test has no such sample.
        let defers_traffic = whole_script(self.run.workflow()).is_some();
        let mut ends_iteration = false;
        let values = values.filter_map(|(metric, value)| {
            ends_iteration |= metric == K6Metric::Iterations as usize;
            if defers_traffic && metric == K6Metric::DataSent as usize {
                sampled_vus.borrow_mut().traffic.entry(vu).or_default().sent += value;
                None
            } else if defers_traffic && metric == K6Metric::DataReceived as usize {
                sampled_vus.borrow_mut().traffic.entry(vu).or_default().received += value;
                None
            } else {
                Some((meters.sampled(metric)?, value))
            }
        });
        // This runs the filter above, and so sets `ends_iteration`.
        sampler.record(values, write_tags);

        if ends_iteration && defers_traffic {
            let traffic = sampled_vus.borrow_mut().traffic.remove(&vu).unwrap_or_default();
            sampler.record(traffic_samples(traffic), write_tags);
        }
    }

    /// Writes the script's own tags, the enabled system tags, and the VU's metadata.
    fn write_tags<'a>(
        &self,
        sampler: &Sampler,
        given: &Tags<'_>,
        system_tag: impl Fn(&str) -> Option<Cow<'a, str>>,
        tags: &mut TagWriter<'_>,
    ) {
        // If a name repeats, its first value wins. So the tags that were passed with the sample
        // override those of the VU, and both override the system tags.
        given.own.iter().chain(given.vu).for_each(|(name, value)| tags.tag(name, value));

        let position = self.position.get();
        // `setup()` and `teardown()` have the number 0, and belong to no VU.
        let is_in_vu = position.vu > 0;
        for name in &sampler.test.system_tags {
            match name.as_str() {
                "vu" if is_in_vu => tags.metadata(name, &position.vu.to_string()),
                "iter" if is_in_vu => tags.metadata(name, &position.iteration.to_string()),
                _ => {
                    if let Some(value) = system_tag(name) {
                        tags.tag(name, &value);
                    }
                }
            }
        }

        if let Some(metadata) = self.source.sampled_vus.borrow().metadata.get(&position.vu) {
            for (name, value) in metadata {
                tags.metadata(name, value);
            }
        }
        write_context_tags(sampler, &self.run, given.group, tags);
    }
}
