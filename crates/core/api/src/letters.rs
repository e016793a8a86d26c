//! Datagrams between the Python processes of a locustfile and its coordinator.

use hyperscale_model::NodeId;
use serde::{Deserialize, Serialize};

use crate::blob::Blob;

/// Letters in either direction.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Letters {
    /// Oldest first.
    pub letters: Vec<Letter>,
}

/// A datagram with the route to its process. A reply uses the same route.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Letter {
    /// The manager that relays it.
    pub manager: NodeId,
    /// The worker of the process.
    pub worker: NodeId,
    /// The number of the core that the process belongs to.
    pub core: u32,
    /// Up to 256 KiB, in Base64.
    pub data: Blob,
}
