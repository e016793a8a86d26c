//! The cores on which a shard began, for tests that divide their data among processes.

use hyperscale_model::AttemptId;
use serde::{Deserialize, Serialize};

/// The cores of a shard's first attempt.
///
/// With [`Policies::keeps_processes`](crate::Policies::keeps_processes), every later attempt
/// divides its VUs as if it ran on these cores, however many it really has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HomeCores {
    /// Identifies the cores. Shards that began on the same cores have the same value.
    pub allocation: AttemptId,
    /// The number of cores.
    pub count: u16,
}
