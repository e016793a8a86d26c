//! Stand-ins for `Archive` and `Merged` of `hyperscale-history`, which would make the generator
//! compile SQLite. The tests of the API server check the real types against these schemas.

#![expect(dead_code, reason = "only the schemas of these types are used")]

use hyperscale_model::{JobId, opaque};
use schemars::JsonSchema;

/// Part of a backup.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(crate) struct Archive {
    /// Finished runs, each as a stored result with its checksum.
    runs: Vec<opaque::Object>,
    /// Notes and baselines of these runs.
    marks: Vec<opaque::Object>,
    /// Runs that are left out because their results are damaged.
    #[schemars(default)]
    damaged: Vec<JobId>,
    /// Job ID after which the next part begins; null in the last part.
    next: Option<JobId>,
}

/// Outcome of restoring a part of a backup.
#[derive(JsonSchema)]
pub(crate) struct Restored {
    /// Runs that were added.
    added: u64,
    /// Runs that the history had already.
    known: u64,
    /// Runs that the retention of the history does not keep.
    expired: u64,
}
