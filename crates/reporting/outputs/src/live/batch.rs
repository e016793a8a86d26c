//! The metrics of one second, which are the input of every live format.
//!
//! When late data updates a second, there is another batch for it. Counts therefore come in two
//! forms: the `total` of the second, for backends that overwrite values, and the `increase` since
//! the previous batch of that second, for backends that add them up.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyperscale_plan::Build;
use hyperscale_results::ChartPlan;

use crate::live::counts::Counts;
use crate::live::custom::{SeriesStats, Tags};

/// The metrics of one second. Entries that have not changed since its previous batch are left out.
pub(crate) struct Batch {
    pub(crate) run: Arc<Run>,
    /// End of the second in Unix milliseconds.
    pub(crate) end_ms: u64,
    pub(crate) steps: Vec<StepStats>,
    pub(crate) tags: Vec<TagStats>,
    pub(crate) loads: Vec<DatacenterStats>,
    /// Custom metrics, and those of protocols and scripts.
    pub(crate) metrics: Vec<SeriesStats>,
    pub(crate) already_sent: AlreadySent,
}

impl Batch {
    /// End of the second in Unix seconds.
    pub(crate) const fn end_seconds(&self) -> u64 {
        self.end_ms / 1_000
    }
}

/// Whether the gate that owned the job before a failover has already sent the data of a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AlreadySent {
    No,
    /// That gate sent the same batch.
    Yes,
    /// That gate sent the same data second by second. This batch has only the sum of those seconds,
    /// because gates merge the old windows of long tests.
    AsSingleSeconds,
}

/// Requests of a step in a datacenter.
#[derive(Clone)]
pub(crate) struct StepStats {
    pub(crate) step: String,
    pub(crate) datacenter: String,
    pub(crate) tags: Tags,
    pub(crate) total: Counts,
    pub(crate) increase: Counts,
}

/// Requests of all steps in a datacenter that have one value of a tag.
#[derive(Clone)]
pub(crate) struct TagStats {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) datacenter: String,
    pub(crate) total: Counts,
    pub(crate) increase: Counts,
}

impl TagStats {
    /// Sums the steps by tag, and returns the tags that have new requests.
    pub(super) fn from_steps(steps: &[StepStats]) -> Vec<Self> {
        let mut sums = BTreeMap::new();
        for step in steps {
            for (name, value) in &step.tags {
                let sum = sums.entry((name, value, &step.datacenter)).or_insert_with(|| Self {
                    name: name.clone(),
                    value: value.clone(),
                    datacenter: step.datacenter.clone(),
                    total: Counts::default(),
                    increase: Counts::default(),
                });
                sum.total.add(&step.total);
                sum.increase.add(&step.increase);
            }
        }

        sums.into_values().filter(|sum| sum.increase.requests > 0).collect()
    }
}

/// Load and utilization of the workers in a datacenter.
#[derive(Clone)]
pub(crate) struct DatacenterStats {
    pub(crate) datacenter: String,
    pub(crate) vus: u32,
    /// Utilization of the busiest core, from 0 to 1.
    pub(crate) busy_share: f64,
    /// 99th percentile of the schedule lag.
    pub(crate) lag_ms: f64,
    /// Iterations since the previous batch of this second.
    pub(crate) iterations: u64,
    /// Requests that started in this second, even if they have not ended.
    pub(crate) sent: u64,
    /// Those of them that no previous batch of this second has counted.
    pub(crate) sent_increase: u64,
    /// Unfinished requests at the end of the second.
    pub(crate) in_flight: u32,
}

/// Metadata of the running test.
pub(crate) struct Run {
    pub(crate) test: String,
    pub(crate) job: String,
    pub(crate) labels: Tags,
    /// Start time in Unix milliseconds.
    pub(crate) started_ms: u64,
    pub(crate) datacenters: Vec<String>,
    /// The tags of each planned step, by `WORKFLOW/STEP`.
    pub(crate) steps: BTreeMap<String, Tags>,
    /// The tags that each scenario of a script adds to its requests and metrics.
    workflows: BTreeMap<String, Tags>,
    /// The names of the outcomes, in the order in which windows list their failure counts.
    pub(super) outcomes: Vec<String>,
    is_paired: bool,
}

impl Run {
    pub(super) fn new(plan: &ChartPlan) -> Self {
        // A step inherits the tags of its workflow, and can override them.
        let mut steps = BTreeMap::new();
        for step in &plan.steps {
            let workflow = plan.workflows.get(usize::from(step.workflow));
            let mut tags = workflow.map(|workflow| workflow.tags.clone()).unwrap_or_default();
            tags.extend(step.tags.clone());
            steps.insert(step.name.clone(), tags);
        }

        let workflows =
            plan.workflows.iter().map(|workflow| (workflow.name.clone(), workflow.tags.clone()));
        let datacenters = plan.datacenters.iter().map(|datacenter| datacenter.name.clone());
        Self {
            test: plan.name.clone(),
            job: plan.job.to_string(),
            labels: plan.labels.clone(),
            started_ms: plan.started.unwrap_or_else(|| plan.job.created()).as_millis(),
            datacenters: datacenters.collect(),
            steps,
            workflows: workflows.collect(),
            outcomes: plan.outcomes.clone(),
            is_paired: plan.is_paired,
        }
    }

    pub(super) fn step_tags(&self, step: &str, build: Build) -> Tags {
        let mut tags = self.planned_tags(step);
        if self.is_paired {
            tags.insert(Build::TAG.to_owned(), build.as_str().to_owned());
        }
        tags
    }

    fn planned_tags(&self, step: &str) -> Tags {
        if let Some(tags) = self.steps.get(step) {
            return tags.clone();
        }

        // Scripts name their requests at run time, so the plan lacks them. They get the tags that
        // all planned steps of their workflow have in common.
        let workflow_prefix = step.split_inclusive('/').next().unwrap_or_default();
        let mut siblings = self.steps.iter().filter(|(name, _)| name.starts_with(workflow_prefix));
        let mut common = siblings.next().map(|(_, tags)| tags.clone()).unwrap_or_default();
        for (_, tags) in siblings {
            common.retain(|name, value| tags.get(name) == Some(value));
        }
        common
    }

    /// Adds the tags of the workflow that the tag `workflow` names. Existing tags take precedence.
    pub(super) fn add_workflow_tags(&self, tags: &mut Tags) {
        let inherited = tags.get("workflow").and_then(|name| self.workflows.get(name));
        for (name, value) in inherited.into_iter().flatten() {
            tags.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
}
