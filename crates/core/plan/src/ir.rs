//! The compiled test, as nodes exchange it and the engine runs it.
//!
//! A plan is data: every name is resolved, every default applied, every block inlined, every
//! expression checked. Two plans with equal content have equal bytes ([`Plan::to_bytes`]), so their
//! hash identifies the plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub use hyperscale_metrics::{
    Aggregate, BuiltIn, CheckIndex, CheckName, Comparison, DatacenterFilter, Filter, FlowMetric,
    MetricKind, Names, StepIndex, StepName, Tags, Threshold, Unit,
};
use hyperscale_model::{BlobHash, Format, JobId, NewerFormat, WorkflowIndex};
use serde::{Deserialize, Serialize};

use crate::capabilities::Capabilities;
pub use crate::data::*;
use crate::expr::{Expr, Template, Value};
pub use crate::index::*;
use crate::load::Load;
use crate::net::NetSettings;
use crate::omit::is_default;
use crate::policies::Policies;

/// The format of [`Plan`] that this version reads and writes.
pub const PLAN_FORMAT: u32 = 2;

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
    /// The declared environment variables with the values that the client found.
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
    /// Absent in the plans of earlier releases, so read them with [`Self::policies`].
    #[serde(default, rename = "policies", skip_serializing_if = "Option::is_none")]
    pub stated_policies: Option<Policies>,
    /// What a worker must support to run the test.
    #[serde(default, skip_serializing_if = "Capabilities::is_empty")]
    pub needs: Capabilities,
    /// The test file as it was written, for the report. Absent if the test came from a URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

/// The bytes are not a valid plan of the current format.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecodePlanError {
    /// The bytes were not written by [`Plan::to_bytes`].
    #[error("cannot read the plan")]
    Malformed(#[from] serde_json::Error),
    /// A later release wrote it.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// An earlier release wrote it. `hyperscale-migrate` converts such plans.
    #[error("the plan has format {found}, but this release runs format {PLAN_FORMAT}")]
    Older {
        /// The format that the plan claims.
        found: u32,
    },
    /// It exceeds a limit or refers to something that it does not contain.
    #[error("the plan is invalid: {0}")]
    Invalid(String),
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
            stated_policies: None,
            needs: Capabilities::default(),
            source: None,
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
        Self::FORMAT.check(format, None)?;
        if format < PLAN_FORMAT {
            return Err(DecodePlanError::Older { found: format });
        }
        let plan: Self = serde_json::from_slice(bytes)?;
        plan.validate().map_err(DecodePlanError::Invalid)?;
        Ok(plan)
    }

    /// All direct and indirect dependencies of a workflow, whose values it can read.
    #[must_use]
    pub fn before(&self, workflow: WorkflowIndex) -> BTreeSet<WorkflowIndex> {
        let mut before = BTreeSet::new();
        let mut left = vec![workflow];
        while let Some(planned) = left.pop().and_then(|index| self.workflow(index)) {
            let new = planned.after.workflows.iter().filter(|index| before.insert(**index));
            left.extend(new.copied());
        }
        before
    }

    /// The planned duration of the test, along its longest chain of workflows. Loads with a fixed
    /// number of iterations count with their `max_duration`.
    #[must_use]
    pub fn planned_duration(&self) -> Duration {
        let mut ends = vec![Duration::ZERO; self.workflows.len()];
        for index in self.start_order().unwrap_or_default() {
            let workflow = &self.workflows[index];
            let start = (workflow.after.workflows.iter())
                .filter_map(|needed| ends.get(usize::from(needed.0)))
                .max()
                .copied()
                .unwrap_or_default();
            ends[index] = start + workflow.start_after + workflow.load.duration();
        }
        ends.into_iter().max().unwrap_or_default().min(self.run.deadline)
    }

    /// The expected end of the time-based loads, given each workflow's start and end so far; `None`
    /// if only fixed numbers of iterations are left, whose duration is unknown. The deadline may
    /// end them earlier.
    #[must_use]
    pub fn expected_end(
        &self,
        times: impl Fn(usize) -> (Option<Duration>, Option<Duration>),
    ) -> Option<Duration> {
        let mut ends = vec![Duration::ZERO; self.workflows.len()];
        let mut is_known = false;
        for index in self.start_order().unwrap_or_default() {
            let workflow = &self.workflows[index];
            let needed = workflow.after.workflows.iter();
            let ready = needed.filter_map(|needed| ends.get(usize::from(needed.0))).max().copied();
            let (started, ended) = times(index);
            let start = started.unwrap_or(ready.unwrap_or_default() + workflow.start_after);
            ends[index] = match (ended, workflow.load.iterations()) {
                (Some(ended), _) => ended,
                (None, Some(_)) => start,
                (None, None) => {
                    is_known = true;
                    start + workflow.load.duration()
                }
            };
        }
        is_known.then(|| ends.into_iter().max().unwrap_or_default())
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
    /// Set if its bundle has parts that a worker of 0.2.0 would ignore, such as arrays. Later
    /// additions belong in [`Plan::needs`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_additions: bool,
}

/// A call of a script's function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ScriptStep {
    /// Index of the metrics of its requests.
    pub step: StepIndex,
    /// Index of the script in the plan.
    pub script: ScriptIndex,
    /// Whether cancelling the job interrupts the call, as in k6.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_cut_on_cancel: bool,
    /// Name under which the script exports the function.
    pub function: String,
    /// The function's argument, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub argument: Option<JsonTemplate>,
    /// The variable that receives the return value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<LocalIndex>,
    /// The role of the call in the test.
    #[serde(default)]
    pub part: ScriptPart,
    /// Environment variables of this call only.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Tags for all metrics recorded during the call.
    #[serde(default, skip_serializing_if = "Tags::is_empty")]
    pub tags: Tags,
}

/// One task of a user class of a locustfile. It is the only step of its workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocustStep {
    /// Counts its requests, except those whose name is the tag `name` of another step.
    pub step: StepIndex,
    /// The name of the class in Python.
    pub class: String,
    /// The settings with which a worker starts Python.
    pub launch: BlobHash,
    /// A ZIP archive of the locustfile's folder, unless the test runs where its files are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<BlobHash>,
}

/// The role of a script call in the test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScriptPart {
    /// One step of several: an exception fails it.
    #[default]
    Step,
    /// A whole iteration: an exception ends only this one.
    Iteration,
    /// It prepares the test: an exception stops the job.
    Setup,
    /// It cleans up after the test.
    Teardown,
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
    /// Action after a failed request.
    #[serde(default)]
    pub on_error: OnError,
    /// Steps before the first iteration of each VU.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vu_setup: Vec<Step>,
    /// Steps after the last iteration of each VU.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vu_teardown: Vec<Step>,
    /// Steps that run for an iteration that was cut or failed, within `graceful_stop`.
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

/// What to do after a failed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnError {
    /// Go on with the next step.
    #[default]
    Continue,
    /// Start the next iteration.
    EndIteration,
    /// End the VU.
    EndVu,
    /// The job stops.
    Abort,
}

/// One element of a workflow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// Runs only if this is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<Expr>,
    /// Name in metrics of a group, a loop, or a step that fails iterations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The action of the step.
    pub action: Action,
}

/// Action of a step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Send a request.
    Request(Box<RequestStep>),
    /// Call a function of a script.
    Script(Box<ScriptStep>),
    /// Run a task of a locustfile.
    Locust(Box<LocustStep>),
    /// Wait.
    Pause(Pause),
    /// Wait for the duration that a template renders to.
    PauseFor(Template),
    /// Write a line to the worker's log (at most a few per second and core).
    Log(Template),
    /// Set a variable.
    Set {
        /// The variable to assign.
        local: LocalIndex,
        /// Its new value.
        value: Expr,
    },
    /// A named group of steps. Their names are prefixed with the group's.
    Group(Vec<Step>),
    /// Run steps, and run them again from the first if one of their requests fails.
    Retried {
        /// The failures that start another try, and the number of tries.
        retry: Retry,
        /// The steps of one try.
        steps: Vec<Step>,
    },
    /// Repeat steps a number of times.
    Repeat {
        /// Number of repetitions.
        times: Expr,
        /// The loop body.
        steps: Vec<Step>,
    },
    /// Repeat steps for each element of a list.
    ForEach {
        /// Evaluated once, before the first repetition.
        list: Expr,
        /// The variable that receives the element.
        item: LocalIndex,
        /// The variable that receives its position, from 0.
        index: Option<LocalIndex>,
        /// The loop body.
        steps: Vec<Step>,
    },
    /// Repeat steps while a condition is true.
    While {
        /// Evaluated before each repetition.
        condition: Expr,
        /// Maximum number of repetitions.
        max: u32,
        /// Action if the condition is still true after `max` repetitions.
        #[serde(default, skip_serializing_if = "is_default")]
        on_max: OnMax,
        /// The loop body.
        steps: Vec<Step>,
    },
    /// Branch on a condition.
    If {
        /// Selects the branch.
        condition: Expr,
        /// Steps if the condition is true.
        then: Vec<Step>,
        /// Steps if it is false.
        otherwise: Vec<Step>,
    },
    /// One of several lists of steps, chosen by weight.
    Choose(Vec<Choice>),
    /// Run steps concurrently.
    Parallel(Vec<Step>),
    /// End the iteration or the VU.
    Stop(StopScope),
    /// Drop a part of the VU's state.
    Clear(Vec<VuState>),
    /// Fail the iteration unless a condition is true.
    Assert(Expr),
    /// Fail the iteration, with a message.
    Fail(Template),
    /// Record a value of a custom metric.
    Record {
        /// Index of the metric in the plan.
        metric: MetricIndex,
        /// Tags of the value, in addition to the workflow.
        #[serde(default, skip_serializing_if = "Tags::is_empty")]
        tags: Tags,
        /// The value to record.
        value: Expr,
    },
}

/// Action when a `while` reaches its maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnMax {
    /// Continue with the next step.
    #[default]
    Continue,
    /// The iteration fails.
    Fail,
}

/// Scope of `stop`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopScope {
    /// End the iteration.
    Iteration,
    /// End the VU.
    Vu,
}

/// The parts of a VU's state that `clear` can drop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VuState {
    /// Its cookie jar.
    Cookies,
    /// Its cache of responses.
    Cache,
    /// Its HTTP connections.
    Connections,
}

/// One branch of a `choose`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Choice {
    /// Weight relative to the other branches.
    pub weight: u32,
    /// Steps of the branch.
    pub steps: Vec<Step>,
}

/// A think time.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pause {
    /// A fixed duration.
    Constant(Duration),
    /// A uniform distribution.
    Uniform {
        /// Lower bound.
        min: Duration,
        /// Upper bound.
        max: Duration,
    },
    /// A normal distribution, clamped at zero.
    Normal {
        /// Its mean.
        mean: Duration,
        /// Its standard deviation.
        sd: Duration,
    },
    /// An exponential distribution.
    Exponential {
        /// Its mean.
        mean: Duration,
    },
}

/// One request, with the checks and captures of its response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RequestStep {
    /// Index of its metrics.
    pub step: StepIndex,
    /// The protocol, and what it sends.
    pub call: Call,
    /// Conditions over the response. Without any, its protocol decides whether it failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Check>,
    /// Values to take from the response.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub captures: Vec<Capture>,
    /// Maximum time for the whole exchange.
    pub timeout: Duration,
    /// Retries after failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
}

/// A call of a protocol. Only the protocol's module interprets its keys.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Call {
    /// Name of the protocol.
    pub protocol: String,
    /// Its keys, with placeholders.
    pub keys: JsonTemplate,
    /// Files that the keys name by their hashes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<BlobHash>,
}

/// JSON template. A placeholder that is a whole value keeps its type.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JsonTemplate {
    /// JSON text without placeholders.
    Constant(String),
    /// A string with placeholders in it.
    Text(Template),
    /// A whole value. Format 1 calls it `hole`.
    #[serde(alias = "hole")]
    Placeholder(Expr),
    /// A list.
    List(Vec<JsonTemplate>),
    /// An object.
    Object(Vec<(String, JsonTemplate)>),
}

/// A condition over a response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// Index of its metrics.
    pub check: CheckIndex,
    /// The check passes if this is true.
    pub condition: Expr,
    /// Only count failures, without failing the request.
    #[serde(default)]
    pub warn: bool,
    /// Whether it runs after the captures of its step, instead of before them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_late: bool,
}

/// A value taken from a response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Capture {
    /// The variable that receives it.
    pub local: LocalIndex,
    /// The source of the value.
    pub from: CaptureFrom,
    /// Value if the response contains none. Without a default, a missing value fails the request.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "given")]
    pub default: Option<Value>,
    /// Selects among several matches.
    #[serde(default)]
    pub index: CaptureIndex,
    /// Whether the variable stays as it is if the response contains no value.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keeps: bool,
}

/// Deserializes an explicit `null` as `Some`, to distinguish it from an absent field.
fn given<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

/// Source of a captured value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaptureFrom {
    /// A `JSONPath` (RFC 9535).
    Json(String),
    /// A regular expression's first group, or its whole match.
    Regex(String),
    /// A CSS selector, which may end with `::attr(NAME)`.
    Css(String),
    /// An `XPath` 1.0.
    Xpath(String),
    /// A header.
    Header(String),
    /// A cookie.
    Cookie(String),
    /// The whole body.
    Body,
    /// The whole body, without decoding it as text.
    Bytes,
    /// The status.
    Status,
    /// The URL, after redirects.
    Url,
    /// An expression over the response and the variables, those of earlier captures included.
    Value(Expr),
}

impl CaptureFrom {
    /// Whether the value is in the response's body.
    #[must_use]
    pub fn is_in_body(&self) -> bool {
        match self {
            Self::Value(expr) => expr.reads_body(),
            Self::Json(_)
            | Self::Regex(_)
            | Self::Css(_)
            | Self::Xpath(_)
            | Self::Body
            | Self::Bytes => true,
            Self::Header(_) | Self::Cookie(_) | Self::Status | Self::Url => false,
        }
    }
}

/// Selects among several matches of a capture.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaptureIndex {
    /// The first.
    #[default]
    First,
    /// All, as a list.
    All,
    /// A random one.
    Random,
}

/// The retry policy of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retry {
    /// Maximum number of retries.
    pub times: u32,
    /// Names of the outcomes, statuses, or error codes that trigger a retry.
    pub on: Vec<String>,
    /// The delay before the first retry; it doubles with each.
    pub backoff: Duration,
    /// Set if a `Retry-After` header replaces that delay: the longest one that is accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_after: Option<Duration>,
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
    /// Number of failed requests kept as examples, per step and outcome.
    #[serde(default)]
    pub samples: u32,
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
}

/// Share of the planned load that may be missing before a job is inconclusive.
pub const MAX_MISSING_DEFAULT: f64 = 0.1;

/// Default deadline of a job.
pub const DEADLINE_DEFAULT: Duration = Duration::from_secs(3_600);

impl RunSettings {
    /// The seed of a job. If the test has none, it is derived from the job's ID, so that it differs
    /// between runs but not between the workers of one. That one has 48 bits, which any JSON reader
    /// can represent.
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
            observe: crate::Observe::default(),
            warmup: Duration::ZERO,
            searching: None,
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
    /// Maximum time to wait for the other datacenters.
    pub deadline: Duration,
}
