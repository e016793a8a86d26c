//! Bodies of requests.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{DatacenterId, JobId, NodeId};
use hyperscale_plan::{Plan, Secrets};
use serde::{Deserialize, Serialize};

use crate::blob::Blob;

/// A test to run.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Submission<P = Plan> {
    /// Idempotency key: submitting again with the same key returns the same job.
    pub key: String,
    /// The compiled test. Readers choose a type that also accepts the formats of earlier releases.
    pub plan: P,
    /// Data files that the plan refers to, in Base64.
    #[serde(default)]
    pub blobs: Vec<Blob>,
    /// Values of the plan's secrets.
    #[serde(default)]
    pub secrets: Secrets,
}

/// Response to an accepted submission.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Accepted {
    /// ID of the new job, or of the earlier one with the same key.
    pub job: JobId,
}

/// Request to cancel a job or one of its workflows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cancellation {
    /// One workflow instead of the whole job.
    #[serde(default)]
    pub workflow: Option<String>,
    /// Abort running requests instead of letting them finish.
    #[serde(default)]
    pub now: bool,
}

/// Request to pause, resume, or scale a job.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Steering {
    /// Pause (`true`) or resume (`false`) the load; unchanged if absent.
    #[serde(default)]
    pub pause: Option<bool>,
    /// New load by workflow name: VUs such as `50`, a rate such as `200/s`, or a share of the plan
    /// such as `40%`.
    #[serde(default)]
    pub scale: BTreeMap<String, String>,
}

/// Sign-in request of the web page.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// API token; omitted from the debug output.
    pub token: String,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Login")
    }
}

/// Request that refers to one node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeRef {
    /// ID of the node.
    pub node: NodeId,
}

/// A note about a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Note {
    /// Job time that the note refers to.
    #[serde(default)]
    pub at_ms: u64,
    /// Text of the note.
    pub text: String,
}

/// A test file or a k6 script as text, with the files that it reads.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Draft {
    /// Content of the file.
    pub text: String,
    /// Path of the file, whose extension distinguishes scripts from test files. If absent, the type
    /// is detected from the content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Data files and modules, by paths from the same folder as `name`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, Blob>,
    /// Values of the environment variables that it declares.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// Gives a script the behavior of k6 where that of Hyperscale differs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub like_k6: bool,
    /// Submitting it again with the same key returns the same job.
    #[serde(default)]
    pub key: String,
}

/// The voters that a ledger shall have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Resize {
    /// The datacenter whose managers are meant; the gates if absent.
    #[serde(default)]
    pub datacenter: Option<DatacenterId>,
    /// Number of voters.
    pub voters: usize,
    /// Nodes that shall be among them. For fewer voters than now, it names all that keep their
    /// vote.
    #[serde(default)]
    pub nodes: BTreeSet<NodeId>,
}
