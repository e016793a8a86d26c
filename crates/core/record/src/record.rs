//! All facts of one run.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{ClientId, EndStatus, EventRecord, JobId, NodeId, PartIndex, WallTime};
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::{RowsUsed, WorkflowReport};
use serde::{Deserialize, Serialize};

use crate::commands::Commands;
use crate::part::{DatacenterReport, LeftOut, PartOutcome, PartRecord, PartRole};
use crate::statistics::Statistics;

/// What is known about a job at one moment.
///
/// The record of a running job borrows its large parts from the gate, so it is cheap to make.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunRecord<'a> {
    /// ID of the job.
    pub job: JobId,
    /// The client that submitted it.
    pub client: ClientId,
    /// The plan that it runs.
    pub plan: Arc<Plan>,
    /// The start of its load.
    pub started: Option<WallTime>,
    /// The job time of this record. It includes any wait for a lost datacenter.
    pub now: Duration,
    /// Set once all parts have ended.
    pub end: Option<RunEnd>,
    /// All parts, by their index.
    pub parts: Vec<PartRecord<'a>>,
    /// The datacenters that the test asked for, but that could not run it.
    pub left_out: Vec<LeftOut>,
    /// The changes of the load that the gates have committed.
    pub commands: Commands<'a>,
    /// What the attempts have measured, including the metrics of the target's servers.
    pub statistics: Cow<'a, Statistics>,
    /// What watchers have been told, in order.
    pub events: Cow<'a, VecDeque<EventRecord>>,
    /// The ID of the last event, which can be higher than those in `events` after a takeover.
    pub last_event: u64,
    /// How each of the plan's thresholds stood at its last evaluation, if there was one.
    pub thresholds: Vec<ThresholdHistory>,
    /// The label of the threshold that has aborted the job.
    pub aborted_by: Option<String>,
    /// The names that datacenters have reported for their nodes.
    pub node_names: Cow<'a, BTreeMap<NodeId, String>>,
}

/// How a job has ended.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunEnd {
    /// Its final status.
    pub status: EndStatus,
    /// Set if it was stopped at its deadline.
    pub is_over_deadline: bool,
    /// What a lost datacenter has left undone of the teardown.
    pub cleanup_warnings: Vec<String>,
}

/// What the evaluations of a running job have left behind for one threshold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct ThresholdHistory {
    /// The job time since which it has been failing.
    pub failing_since: Option<Duration>,
    /// The value at which it last failed.
    pub failing_value: Option<f64>,
}

impl<'a> RunRecord<'a> {
    /// A record that borrows nothing, for another thread.
    #[must_use]
    pub fn into_owned(self) -> RunRecord<'static> {
        RunRecord {
            job: self.job,
            client: self.client,
            plan: self.plan,
            started: self.started,
            now: self.now,
            end: self.end,
            parts: self.parts.into_iter().map(PartRecord::into_owned).collect(),
            left_out: self.left_out,
            commands: self.commands.into_owned(),
            statistics: Cow::Owned(self.statistics.into_owned()),
            events: Cow::Owned(self.events.into_owned()),
            last_event: self.last_event,
            thresholds: self.thresholds,
            aborted_by: self.aborted_by,
            node_names: Cow::Owned(self.node_names.into_owned()),
        }
    }

    /// A copy that borrows the metrics from this record.
    #[must_use]
    pub fn borrowed(&self) -> RunRecord<'_> {
        RunRecord {
            job: self.job,
            client: self.client.clone(),
            plan: Arc::clone(&self.plan),
            started: self.started,
            now: self.now,
            end: self.end.clone(),
            parts: self.parts.clone(),
            left_out: self.left_out.clone(),
            commands: self.commands.clone(),
            statistics: Cow::Borrowed(&self.statistics),
            events: Cow::Borrowed(&self.events),
            last_event: self.last_event,
            thresholds: self.thresholds.clone(),
            aborted_by: self.aborted_by.clone(),
            node_names: Cow::Borrowed(&self.node_names),
        }
    }

    /// Removes what only the submitter may see, and what says nothing about this job. `masked_plan`
    /// is the plan without its credentials and private values.
    pub fn remove_private_values(&mut self, masked_plan: Plan) {
        self.plan = Arc::new(masked_plan);
        self.statistics.to_mut().remove_files();

        let histories = self.parts.iter().flat_map(|part| part.interrupted.iter());
        let attempts = histories.flat_map(|history| &history.shards).flat_map(|it| &it.attempts);
        let names =
            attempts.filter_map(|attempt| self.node_names.get_key_value(&attempt.worker.id));
        self.node_names = Cow::Owned(names.map(|(node, name)| (*node, name.clone())).collect());
    }

    /// The plan that a result shows. Reports must not describe a ramp that a director has replaced.
    #[must_use]
    pub fn plan_as_run(&self) -> Plan {
        let mut plan = Plan::clone(&self.plan);

        // Without a command, the run is the same test as one that could not have received any.
        if self.commands.direction.is_none() && !plan.policies.needs_director {
            for workflow in &mut plan.workflows {
                workflow.is_directed = false;
            }
        }

        for (workflow, record) in plan.workflows.iter_mut().zip(self.commands.vu_records()) {
            workflow.load = Load::ExternallyControlled {
                vus: workflow.load.vus_at(Duration::ZERO).unwrap_or(0),
                max_vus: record.peak_vus().max(workflow.load.vus_max()),
                duration: workflow.load.duration(),
            };
        }
        plan
    }

    /// The part with an index.
    #[must_use]
    pub fn part(&self, index: PartIndex) -> Option<&PartRecord<'a>> {
        self.parts.get(usize::from(index.0))
    }

    /// The parts with a share of the load that was not moved elsewhere.
    pub fn load_parts(&self) -> impl Iterator<Item = &PartRecord<'a>> + Clone {
        self.parts.iter().filter(|part| part.role == PartRole::Load)
    }

    /// The name of each part's datacenter, by the index of the part.
    #[must_use]
    pub fn datacenter_names(&self) -> Vec<&str> {
        self.parts.iter().map(|part| part.datacenter.as_str()).collect()
    }

    /// The ends of all parts that have ended.
    pub fn outcomes(&self) -> impl Iterator<Item = &PartOutcome<'a>> {
        self.parts.iter().filter_map(|part| part.outcome.as_ref())
    }

    /// The latest report of each part that has one.
    pub fn reports(&self) -> impl Iterator<Item = &DatacenterReport> + Clone {
        self.parts.iter().filter_map(|part| part.report.as_ref())
    }

    /// The reports of one workflow from all datacenters.
    pub fn workflow_reports(&self, index: usize) -> impl Iterator<Item = &WorkflowReport> {
        self.reports().filter_map(move |report| report.workflows.get(index))
    }

    /// The use of unique rows in all parts.
    #[must_use]
    pub fn rows(&self) -> Vec<RowsUsed> {
        self.parts.iter().flat_map(|part| part.rows.clone()).collect()
    }

    /// The name of a node, or else its ID.
    #[must_use]
    pub fn node_name(&self, node: NodeId) -> String {
        self.node_names.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }
}
