//! Data that is sent along with a plan: published values and secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use hyperscale_model::{BlobHash, WorkflowIndex};
use serde::{Deserialize, Serialize};

use crate::attachment::Attachment;
use crate::expr::Value;

/// Maximum size of a job's published values, so that they fit into a message with other fields.
pub const CONTEXT_BYTES_MAX: usize = 512 << 10;

/// Values that workflows published, a layer for each workflow that has ended.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Context {
    /// The layers in the order of their workflows.
    pub layers: BTreeMap<WorkflowIndex, BTreeMap<String, Value>>,
}

impl Context {
    /// The value that a workflow published under a name.
    #[must_use]
    pub fn get(&self, workflow: WorkflowIndex, name: &str) -> Option<&Value> {
        self.layers.get(&workflow)?.get(name)
    }

    /// The blobs of the values that are attachments.
    pub fn blobs(&self) -> impl Iterator<Item = BlobHash> {
        self.layers.values().flat_map(Attachment::blobs_in)
    }

    /// The subset that these workflows published.
    #[must_use]
    pub fn of(&self, workflows: &BTreeSet<WorkflowIndex>) -> Self {
        let layers = self.layers.iter().filter(|(workflow, _)| workflows.contains(workflow));
        Self { layers: layers.map(|(workflow, layer)| (*workflow, layer.clone())).collect() }
    }
}

/// Secret values by name. `Debug` prints only the names.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secrets(pub BTreeMap<String, String>);

impl Secrets {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
