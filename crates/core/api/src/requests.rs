//! Bodies of requests.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{DatacenterId, JobId, NodeId};
use hyperscale_plan::{Plan, Secrets};
use serde::{Deserialize, Serialize};

use crate::blob::Blob;

/// A test to run.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemas", schemars(bound = ""))]
#[serde(deny_unknown_fields)]
pub struct Submission<P = Plan> {
    /// Idempotency key: submitting again with the same key returns the same job.
    pub key: String,
    /// The compiled test, as `hyperscale plan` creates it from a test file.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    // A gate reads the plan as text first, because that of another release can have any shape.
    pub plan: P,
    /// Data files that the plan refers to by hash, in Base64.
    #[serde(default)]
    pub blobs: Vec<Blob>,
    /// Values of the plan's secrets, by name.
    #[serde(default)]
    #[cfg_attr(feature = "schemas", schemars(with = "BTreeMap<String, String>"))]
    pub secrets: Secrets,
}

/// Response to an accepted submission.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Accepted {
    /// ID of the new job, or of the earlier one with the same key.
    pub job: JobId,
}

/// Request to cancel a job or one of its workflows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Cancellation {
    /// Name of a workflow to stop; the whole job if absent.
    #[serde(default)]
    pub workflow: Option<String>,
    /// Abort running requests instead of letting them finish.
    #[serde(default)]
    pub now: bool,
}

/// Request to pause, resume, or scale a job.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Steering {
    /// Pause (`true`) or resume (`false`) the load; unchanged if absent.
    #[serde(default)]
    pub pause: Option<bool>,
    /// New load by workflow name, at most the planned load: VUs such as `50`, a rate such as
    /// `200/s`, or a percentage of the plan such as `40%`.
    #[serde(default)]
    pub scale: BTreeMap<String, String>,
}

/// Command of the client that directs a job's load.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Directive {
    /// Number of the command, from 1. A command has no effect unless its number is the highest so
    /// far, so it is safe to retry.
    pub sequence: u64,
    /// Number of VUs by workflow name. Name all workflows, or none to keep the current load.
    #[serde(default)]
    pub vus: BTreeMap<String, u32>,
    /// End the job normally. Running iterations may finish.
    #[serde(default)]
    pub finish: bool,
}

/// Request that refers to one node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NodeRef {
    /// ID of the node.
    pub node: NodeId,
}

/// A note about a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Note {
    /// The time that the note refers to, in milliseconds since the start of the job.
    #[serde(default)]
    pub at_ms: u64,
    /// Note, at most 500 characters.
    pub text: String,
}

/// A test file or a k6 script as text, with the files that it reads.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Draft {
    /// Content of the file.
    pub text: String,
    /// Path of the test, such as `shop.yaml` or `tests/load.js`. Its extension distinguishes k6
    /// scripts from test files. If absent, the type is detected from the content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schemas", schemars(with = "String"))]
    pub name: Option<String>,
    /// Data files and modules in Base64, by paths from the same folder as `name`. The test can read
    /// no other files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, Blob>,
    /// Values of the environment variables that it declares.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// Overrides of the form `PATH=VALUE`, as for `--set`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sets: Vec<String>,
    /// Thresholds to add to a test file, as for `--threshold`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub thresholds: Vec<String>,
    /// The workflows of a test file to run, as for `--workflow`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workflows: Vec<String>,
    /// Gives a script the behavior of k6 where that of Hyperscale differs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub like_k6: bool,
    /// Idempotency key, which is needed to submit the draft. Submitting it again with the same key
    /// returns the same job.
    #[serde(default)]
    pub key: String,
}

/// The voters that a ledger shall have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Resize {
    /// The datacenter whose managers are meant; the gates if absent.
    #[serde(default)]
    pub datacenter: Option<DatacenterId>,
    /// Number of voters, from 1 to 7.
    pub voters: usize,
    /// Nodes that shall be among them. For fewer voters than now, it names all that keep their
    /// vote.
    #[serde(default)]
    pub nodes: BTreeSet<NodeId>,
}
