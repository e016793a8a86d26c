//! Messages between a test's process on a worker and its coordinator, which runs beside the client.

use hyperscale_model::{JobId, NodeId};
use serde::{Deserialize, Serialize};

/// Maximum size of the content of a [`CoordinatorMessage`].
pub const COORDINATOR_MESSAGE_BYTES_MAX: usize = 256 << 10;

/// A datagram that the drivers of nodes relay without reading it. It may be lost or repeated, so
/// its two ends acknowledge what they receive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorMessage {
    /// The job whose coordinator sends or receives it.
    pub job: JobId,
    /// The manager that relays it.
    pub manager: NodeId,
    /// The worker of the process.
    pub worker: NodeId,
    /// The number of the core that the process belongs to.
    pub core: u32,
    /// The content.
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
}
