//! The samples of scripts, with the tags and at the moments that k6 has for them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use hyperscale_metrics::{SampleMetric, SampledTest, TagWriter};
use hyperscale_plan::{Action, ScriptPart, ScriptStep};
use hyperscale_script::Tags;
use serde_json::Value;

use crate::Work;
use crate::program::{OpKind, Program};
use crate::run::Run;
use crate::sampler::Sampler;

use super::host::VuHost;
use super::meters::Known;

/// Memory for the metadata of a VU.
const METADATA_BYTES_MAX: usize = 1 << 20;

/// What only samples need of VUs, by the VU's number.
#[derive(Debug, Default)]
pub(crate) struct SampledVus {
    /// Bytes sent and received in the running iteration. k6 has one sample of each for an iteration, not
    /// for a request.
    traffic: BTreeMap<u64, [f64; 2]>,
    metadata: BTreeMap<u64, BTreeMap<String, String>>,
}

impl SampledVus {
    pub(super) fn set_metadata(
        &mut self,
        vu: u64,
        name: String,
        value: Option<String>,
    ) -> Result<(), String> {
        let all = self.metadata.entry(vu).or_default();
        all.remove(&name);
        let Some(value) = value else { return Ok(()) };
        let entries = all.iter().chain([(&name, &value)]);
        if entries.map(|(name, value)| name.len() + value.len()).sum::<usize>() > METADATA_BYTES_MAX
        {
            return Err(format!(
                "the metadata of a VU is limited to {} MiB",
                METADATA_BYTES_MAX >> 20
            ));
        }
        all.insert(name, value);
        Ok(())
    }
}

fn traffic_samples([sent, received]: [f64; 2]) -> [(SampleMetric<&'static str>, f64); 2] {
    [(Known::DataSent.sampled(), sent), (Known::DataReceived.sampled(), received)]
}

/// The call of a workflow that is a part of a script, not of a test file.
fn whole_script(run: &Run) -> Option<&ScriptStep> {
    match &run.workflow().steps.first()?.action {
        Action::Script(step) if step.part != ScriptPart::Step => Some(step),
        _ => None,
    }
}

/// What outputs repeat of a script's options, or of a test file.
pub(crate) fn sampled_test(work: &Work, program: &Program) -> SampledTest {
    let mut test = SampledTest::default();
    let mut set = |name: &str, value: &str| {
        test.tags.set(work.secrets.mask(name), work.secrets.mask(value));
    };
    work.plan.labels.iter().for_each(|(name, value)| set(name, value));
    if let Some(OpKind::Script(op)) = program.steps.first().map(|op| &op.kind)
        && op.step.part != ScriptPart::Step
    {
        let options = &op.source.bundle.options;
        for (name, value) in options["tags"].as_object().into_iter().flatten() {
            set(name, &value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        }
        let thresholds = options.get("thresholds").map(Value::to_string);
        test.thresholds = thresholds.map(|json| work.secrets.mask(&json));
        if let Some(tags) = &op.source.settings.system_tags {
            test.system_tags.clone_from(tags);
        }
    }
    test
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

impl Sampler {
    /// The tags of the VU's place in the test.
    fn place_tags(&self, run: &Run, group: &str, tags: &mut TagWriter<'_>) {
        let part = whole_script(run).map_or(ScriptPart::Step, |step| step.part);
        if self.has_system_tag("group") {
            tags.tag("group", &group_of(part, group));
        }
        if self.has_system_tag("scenario")
            && !matches!(part, ScriptPart::Setup | ScriptPart::Teardown)
        {
            tags.tag("scenario", &run.workflow().name);
        }
        if part == ScriptPart::Step {
            self.test.tags.iter().for_each(|(name, value)| tags.tag(name, value));
        }
    }

    /// Adds the traffic that no iteration has ended with: that of `setup()`, `teardown()`, and VUs that were cut.
    pub(crate) fn end_script(&self, run: &Run) {
        let Some(step) = whole_script(run) else { return };
        let mut left = self.of_vus.take().traffic;
        if step.part != ScriptPart::Iteration {
            left.entry(0).or_default();
        }
        for bytes in left.into_values() {
            self.record(traffic_samples(bytes), |tags| {
                step.tags.iter().for_each(|(name, value)| tags.tag(name, value));
                self.place_tags(run, "", tags);
            });
        }
    }
}

impl VuHost {
    /// Adds samples that have the same tags. The values are in the units of samples.
    pub(super) fn sample<'a>(
        &self,
        sampler: &Sampler,
        values: impl Iterator<Item = (usize, f64)>,
        given: &Tags<'_>,
        system: impl Fn(&str) -> Option<Cow<'a, str>>,
    ) {
        let (run, place) = (&self.run, self.place.get());
        let (meters, is_whole) = (run.meters.borrow(), whole_script(run).is_some());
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
                sampler.of_vus.borrow().metadata.get(&place.vu).into_iter().flatten()
            {
                tags.metadata(name, value);
            }
            sampler.place_tags(run, given.group, tags);
        };
        let mut is_iteration = false;
        let values = values.filter_map(|(metric, value)| {
            is_iteration |= metric == Known::Iterations as usize;
            let traffic = [Known::DataSent, Known::DataReceived];
            match traffic.iter().position(|known| *known as usize == metric) {
                Some(at) if is_whole => {
                    sampler.of_vus.borrow_mut().traffic.entry(place.vu).or_default()[at] += value;
                    None
                }
                Some(_) | None => Some((meters.sampled(metric)?, value)),
            }
        });
        sampler.record(values, write_tags);
        if is_iteration && is_whole {
            let bytes = sampler.of_vus.borrow_mut().traffic.remove(&place.vu).unwrap_or_default();
            sampler.record(traffic_samples(bytes), write_tags);
        }
    }
}
