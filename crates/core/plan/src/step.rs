//! The steps of a workflow: requests with their checks and captures, script calls, and control flow.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{CheckIndex, StepIndex, Tags};
use hyperscale_model::BlobHash;
use serde::{Deserialize, Serialize};

use crate::expr::{Expr, Template, Value};
use crate::index::{LocalIndex, MetricIndex, ScriptIndex};
use crate::omit::is_default;
use crate::saved_file::SavedFile;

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
    /// Add a row to a file on the client.
    Save(Box<SaveStep>),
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
    /// Run steps with their own reaction to failures, including those of `assert` and `fail`.
    Guarded {
        /// Replaces the setting of the workflow, or of an enclosing step.
        on_error: OnError,
        /// The steps to which it applies.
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

/// A step that saves a row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SaveStep {
    /// The file that receives the row.
    pub file: SavedFile,
    /// One value for each column of the file.
    pub values: Vec<Expr>,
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
    /// For the setup of a test. The job stops after any failure, also an assertion or a timeout, and
    /// only the teardown still runs. The variables that have a value by then are published.
    FailTest,
}

/// Scope of `stop`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopScope {
    /// End the iteration.
    Iteration,
    /// End the VU.
    Vu,
    /// End the iteration, and let the VU start again as a new user.
    Session,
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
    /// A whole value.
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
    /// The blob with the schemas that the response must match. It takes the place of the condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<BlobHash>,
    /// Only count failures, without failing the request.
    #[serde(default)]
    pub warn: bool,
    /// Whether it runs after the captures of its step, instead of before them.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(rename = "is_late")]
    pub runs_after_captures: bool,
}

/// A value taken from a response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Capture {
    /// The variable that receives it.
    pub local: LocalIndex,
    /// The source of the value.
    pub from: CaptureFrom,
    /// Value if the response contains none. Without a default, a missing value fails the request.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "null_as_some")]
    pub default: Option<Value>,
    /// Selects among several matches.
    #[serde(default)]
    pub index: CaptureIndex,
    /// Whether the variable stays as it is if the response contains no value.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(rename = "keeps")]
    pub keeps_previous: bool,
}

/// Deserializes an explicit `null` as `Some`, to distinguish it from an absent field.
fn null_as_some<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Value>, D::Error> {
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
    /// The name of a header, and a regular expression that searches its values.
    HeaderRegex(String, String),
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
            Self::Header(_)
            | Self::HeaderRegex(..)
            | Self::Cookie(_)
            | Self::Status
            | Self::Url => false,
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

/// A call of a script's function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ScriptStep {
    /// Index of the metrics of its requests.
    pub step: StepIndex,
    /// Index of the script in the plan.
    pub script: ScriptIndex,
    /// Whether cancelling the job interrupts the call, as in k6.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(rename = "is_cut_on_cancel")]
    pub is_interrupted_on_cancel: bool,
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
