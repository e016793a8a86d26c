//! The compiled test, as nodes exchange it and the engine runs it.
//!
//! A plan is data: every name is resolved, every default applied, every block inlined, every
//! expression checked. Two plans with equal content have equal bytes ([`Plan::to_bytes`]), so their
//! hash identifies the plan.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use hyperscale_metrics::{
    Aggregate, BuiltIn, CheckIndex, CheckName, Comparison, DatacenterFilter, Filter, FlowMetric,
    MetricKind, Names, StepIndex, StepName, Tags, Threshold, Unit,
};
use hyperscale_model::{BlobHash, Format, JobId, RELEASE, WorkflowIndex};
use serde::{Deserialize, Serialize};

use crate::capabilities::Capabilities;
pub use crate::data::*;
use crate::expr::Value;
pub use crate::index::*;
use crate::invalid::InvalidPlan;
use crate::invocation::Invocation;
use crate::load::Load;
use crate::net::NetSettings;
use crate::omit::is_default;
use crate::policies::Policies;
pub use crate::step::*;

/// The format of the plans that this release compiles and runs.
///
/// A worker would ignore a key, a function, or a module that it does not know. So a release that
/// adds or changes one raises this number, and the node protocol with it.
pub const PLAN_FORMAT: u32 = 3;

/// Maximum size of a serialized plan.
pub const PLAN_BYTES_MAX: usize = 8 << 20;

/// Settings by protocol name. Only the protocol's module interprets them.
pub type ProtocolSettings = BTreeMap<String, serde_json::Value>;

/// A compiled test.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// [`PLAN_FORMAT`].
    pub format: u32,
    /// The test's name.
    pub name: String,
    /// Description of the test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Labels that go into every output.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The values of `vars`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub vars: BTreeMap<String, Value>,
    /// The environment variables that the test reads, with the values that the client found. Nodes
    /// store a plan encrypted, and its result has the private values masked.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// The names of the declared secrets. A plan never contains their values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
    /// Network settings.
    #[serde(default)]
    pub net: NetSettings,
    /// Settings of protocols.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub protocols: ProtocolSettings,
    /// Data sources, in the order of their indices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<DataSource>,
    /// Workflows, in the order of their indices.
    pub workflows: Vec<Workflow>,
    /// The named actions of all workflows: the units of statistics, in the order of their indices.
    pub steps: Vec<StepName>,
    /// Named checks of all steps, in the order of their indices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<CheckName>,
    /// Custom metrics, by index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<Metric>,
    /// Scripts, by index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scripts: Vec<Script>,
    /// Pass/fail criteria.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub thresholds: Vec<Threshold>,
    /// Settings for the whole job.
    pub run: RunSettings,
    /// The rules of the test's language.
    #[serde(default)]
    pub policies: Policies,
    /// What a worker must have to run the test.
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub needs: Capabilities,
    /// The test file, with [`crate::blanks`] for its credentials. Absent if the test came from a URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// How the test was started. Absent in the plans of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invocation: Option<Box<Invocation>>,
}

/// The bytes are not a valid plan of the current format.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecodePlanError {
    /// The bytes were not written by [`Plan::to_bytes`].
    #[error("cannot read the plan")]
    Malformed(#[from] serde_json::Error),
    /// Another release compiled it.
    #[error(transparent)]
    OtherFormat(#[from] OtherPlanFormat),
    /// It exceeds a limit or refers to something that it does not contain.
    #[error("the plan is invalid: {0}")]
    Invalid(InvalidPlan),
}

/// The format of a plan that this release cannot run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the plan has format {0}, but Hyperscale {RELEASE} runs only format {PLAN_FORMAT}")]
pub struct OtherPlanFormat(pub u32);

impl OtherPlanFormat {
    /// Accepts only [`PLAN_FORMAT`].
    ///
    /// # Errors
    ///
    /// For any other format.
    pub const fn check(format: u32) -> Result<(), Self> {
        if format == PLAN_FORMAT { Ok(()) } else { Err(Self(format)) }
    }
}

impl Plan {
    /// [`PLAN_FORMAT`], with its name for messages.
    pub const FORMAT: Format = Format { name: "the plan", version: PLAN_FORMAT };

    /// An empty placeholder for a lost plan, so that its running shards can be stopped.
    #[must_use]
    pub fn lost(name: &str, workflows: usize) -> Self {
        let workflow = Workflow {
            name: String::new(),
            after: After::default(),
            load: Load::ConstantVus { vus: 0, duration: Duration::ZERO },
            steps: Vec::new(),
            locals: Vec::new(),
            publish: Vec::new(),
            start_after: Duration::ZERO,
            graceful_stop: Duration::ZERO,
            cores: None,
            on_error: OnError::default(),
            vu_setup: Vec::new(),
            vu_teardown: Vec::new(),
            finally: Vec::new(),
            ceiling: None,
            is_directed: false,
        };

        Self {
            format: PLAN_FORMAT,
            name: name.to_owned(),
            description: None,
            labels: BTreeMap::new(),
            vars: BTreeMap::new(),
            env: BTreeMap::new(),
            secrets: Vec::new(),
            net: NetSettings::default(),
            protocols: BTreeMap::new(),
            data: Vec::new(),
            workflows: vec![workflow; workflows],
            steps: Vec::new(),
            checks: Vec::new(),
            metrics: Vec::new(),
            scripts: Vec::new(),
            thresholds: Vec::new(),
            run: RunSettings::default(),
            policies: Policies::default(),
            needs: Capabilities::default(),
            source: None,
            invocation: None,
        }
    }

    /// The plan's canonical bytes.
    ///
    /// # Panics
    ///
    /// Never: a plan has string keys only and no value that JSON lacks.
    #[must_use]
    #[expect(clippy::expect_used, reason = "plans hold only what JSON can express")]
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a plan holds only what JSON can express")
    }

    /// Decodes a plan that another node sent, and validates its references and limits.
    ///
    /// # Errors
    ///
    /// If the bytes are malformed, of another format, or break an invariant of plans.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodePlanError> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }

        // A plan of another format may have any shape.
        let Version { format } = serde_json::from_slice(bytes)?;
        OtherPlanFormat::check(format)?;

        let plan: Self = serde_json::from_slice(bytes)?;
        plan.validate().map_err(DecodePlanError::Invalid)?;
        Ok(plan)
    }

    /// The names of everything that the plan measures.
    #[must_use]
    pub fn names(&self) -> Names<'_> {
        Names { steps: &self.steps, checks: &self.checks }
    }

    /// The workflow at `index`, if the plan has it.
    #[must_use]
    pub fn workflow(&self, index: WorkflowIndex) -> Option<&Workflow> {
        self.workflows.get(usize::from(index.0))
    }
}

/// A script with all that it imports and opens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// Its compiled modules.
    pub bundle: BlobHash,
    /// Files that it opens, and the chunks of its `SharedArray`s.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<BlobHash>,
}

/// A named load with its steps.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Workflow {
    /// Its name, unique in the plan.
    pub name: String,
    /// Workflows that must end first.
    #[serde(default, skip_serializing_if = "After::is_nothing")]
    pub after: After,
    /// The executor and its parameters.
    pub load: Load,
    /// Steps of one iteration.
    pub steps: Vec<Step>,
    /// Names of the variables of each VU, by index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locals: Vec<String>,
    /// Values for dependent workflows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub publish: Vec<Publish>,
    /// Delay before the workflow starts.
    #[serde(default)]
    pub start_after: Duration,
    /// Time for running iterations to finish when the load ends.
    pub graceful_stop: Duration,
    /// Number of cores; as many as the load needs if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores: Option<u32>,
    /// Percentage of the plan up to which its load may be scaled; 100 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ceiling: Option<u32>,
    /// A client may set any number of VUs while the job runs; see [`Plan::set_director`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_directed: bool,
    /// Action after a failed request.
    #[serde(default)]
    pub on_error: OnError,
    /// Steps before the first iteration of each VU.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vu_setup: Vec<Step>,
    /// Steps after the last iteration of each VU.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vu_teardown: Vec<Step>,
    /// Steps that run after an interrupted or failed iteration, within `graceful_stop`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub finally: Vec<Step>,
}

/// The predecessors of a workflow.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct After {
    /// The workflows that it waits for.
    pub workflows: Vec<WorkflowIndex>,
    /// True if they need only end (`after: { any: [a] }`), false if they must succeed.
    pub any_end: bool,
}

impl After {
    /// True if the workflow starts with the job.
    #[must_use]
    pub const fn is_nothing(&self) -> bool {
        self.workflows.is_empty()
    }
}

/// A value that a workflow gives to its dependents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publish {
    /// The name by which dependents read it.
    pub name: String,
    /// The variable that it comes from.
    pub local: LocalIndex,
    /// Maximum length of the published list. Without it, the last value is published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub collect: Option<u32>,
}

impl Publish {
    /// Combines the values that several cores, workers, or datacenters published, in order: the
    /// last one, or with `collect` the elements of all.
    #[must_use]
    pub fn join<'v>(
        &self,
        mut values: impl DoubleEndedIterator<Item = &'v Value>,
    ) -> Option<Value> {
        let Some(limit) = self.collect else { return values.next_back().cloned() };
        let elements = values.flat_map(|value| match value {
            Value::List(items) => items.as_slice(),
            single => std::slice::from_ref(single),
        });
        let all: Vec<Value> =
            elements.take(usize::try_from(limit).unwrap_or(usize::MAX)).cloned().collect();
        (!all.is_empty()).then(|| Value::List(Arc::new(all)))
    }
}

/// A custom metric.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metric {
    /// Name in thresholds and outputs.
    pub name: String,
    /// Kind of the values.
    pub kind: MetricKind,
    /// The unit of its values.
    #[serde(default)]
    pub unit: Unit,
}

impl Metric {
    /// The name for a custom metric that collides with a built-in one of a later release. Test
    /// files cannot declare a name with a colon.
    #[must_use]
    pub fn disambiguated_name(name: &str) -> String {
        format!("custom:{name}")
    }

    /// The index of the metric that a name in a test file refers to.
    #[must_use]
    pub fn find(metrics: &[Self], name: &str) -> Option<usize> {
        let named = |name: &str| metrics.iter().position(|metric| metric.name == name);
        named(&Self::disambiguated_name(name)).or_else(|| named(name))
    }
}

/// Settings for a whole job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunSettings {
    /// The datacenters to run in.
    pub datacenters: Datacenters,
    /// Distribution of the load over datacenters.
    pub split: Split,
    /// Maximum duration of the job.
    pub deadline: Duration,
    /// Priority among jobs that wait for cores.
    pub priority: Priority,
    /// Allows the job to end with only the datacenters that have reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub best_effort: Option<BestEffort>,
    /// Maximum network latency to a datacenter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_latency: Option<Duration>,
    /// Seed for random values; 0 for a different one in each job: see [`Self::seed_of`].
    pub seed: u64,
    /// Scheduled start, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_at: Option<u64>,
    /// Number of failed requests kept as examples, per step and cause.
    #[serde(default)]
    pub samples: u32,
    /// Whether workers send every failed request to the gate, up to the limits of a job.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logs_failures: bool,
    /// Share of planned load that may be missing, from 0 to 1; default [`MAX_MISSING_DEFAULT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_missing: Option<f64>,
    /// Cores in each datacenter, for all workflows together; as many as the load needs if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores: Option<u32>,
    /// Workers in each datacenter. The job waits until this number of workers have a free core.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<u32>,
    /// Trace links and target metrics that help explain latency.
    #[serde(default, skip_serializing_if = "is_default")]
    pub observe: crate::Observe,
    /// Time from the start of the load that thresholds, comparisons, and findings leave out.
    #[serde(default, skip_serializing_if = "Duration::is_zero")]
    pub warmup: Duration,
    /// Set if the job is a trial of a capacity search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub searching: Option<Box<crate::SearchState>>,
    /// Set if the job compares two builds of the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<crate::BuildRole>,
}

/// Share of the planned load that may be missing before a job is inconclusive.
pub const MAX_MISSING_DEFAULT: f64 = 0.01;

/// Default deadline of a job.
pub const DEADLINE_DEFAULT: Duration = Duration::from_secs(3_600);

impl RunSettings {
    /// The seed of a job. If the test has none, it is derived from the job's ID, so that it differs
    /// between runs but not between the workers of a run. A derived seed has 48 bits, which any JSON
    /// reader can represent.
    #[must_use]
    pub const fn seed_of(&self, job: JobId) -> u64 {
        if self.seed != 0 {
            return self.seed;
        }
        let [a, b, c, d, e, f, ..] = job.as_u128().to_le_bytes();
        u64::from_le_bytes([a, b, c, d, e, f, 0, 0])
    }
}

impl Default for RunSettings {
    fn default() -> Self {
        Self {
            datacenters: Datacenters::Choose(1),
            split: Split::Weighted,
            deadline: DEADLINE_DEFAULT,
            priority: Priority::Normal,
            best_effort: None,
            max_missing: None,
            cores: None,
            workers: None,
            max_latency: None,
            seed: 0,
            start_at: None,
            samples: 5,
            logs_failures: false,
            observe: crate::Observe::default(),
            warmup: Duration::ZERO,
            searching: None,
            build: None,
        }
    }
}

/// The selection of datacenters for a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Datacenters {
    /// All datacenters.
    All,
    /// A number of datacenters, chosen by the gate.
    Choose(u16),
    /// The datacenters with these names.
    Named(Vec<String>),
}

/// Distribution of a job's load over its datacenters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Split {
    /// In proportion to their free cores.
    Weighted,
    /// In equal parts.
    Even,
    /// By these weights.
    Shares(BTreeMap<String, u32>),
    /// Each datacenter runs the whole load.
    Each,
}

/// A job's rank among jobs that wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Priority {
    /// After all others.
    Low,
    /// The default.
    #[default]
    Normal,
    /// Before normal jobs.
    High,
    /// Before all others.
    Critical,
}

impl Priority {
    /// All priorities, from the lowest.
    pub const ALL: [Self; 4] = [Self::Low, Self::Normal, Self::High, Self::Critical];

    /// Its name in test files and flags.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Low => "low",
            Self::Normal => "normal",
            Self::High => "high",
            Self::Critical => "critical",
        }
    }
}

/// Allows a job to end with only the datacenters that have reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BestEffort {
    /// Minimum number of datacenters that must report.
    pub min_datacenters: u16,
    /// Maximum time to wait for a datacenter that does not respond.
    pub deadline: Duration,
}
