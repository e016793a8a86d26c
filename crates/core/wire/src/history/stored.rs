//! Reads the gaps that releases up to 0.3.0 have stored in ledgers and checkpoints.
//!
//! Each gap becomes the history of two attempts: one that ends where the gap begins, and one that
//! starts where it ends.

use std::time::Duration;

use hyperscale_metrics::{LoadCause, WorkerLabel};
use hyperscale_model::{AttemptNumber, NodeId, ShardId};
use hyperscale_plan::{Pauses, Slice};
use serde::Deserialize;

use super::{AttemptHistory, EarlyEnd, ShardHistory, WorkflowHistory};

/// The fields of a [`WorkflowHistory`], followed by those of a gap.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct StoredHistory {
    started: Duration,
    stopped: Option<Duration>,
    known_until: Duration,
    pauses: Pauses,
    shards: Vec<ShardHistory>,

    shard: Option<ShardId>,
    from: Duration,
    to: Duration,
    cause: Option<LoadCause>,
    worker: Option<NodeId>,
    worker_name: String,
    stretch: Option<Position>,
}

/// The position of a gap in the scheduled load of its shard. Releases before 0.2.0 have none.
#[derive(Clone, Copy, Deserialize)]
struct Position {
    attempt: AttemptNumber,
    begins_at: u64,
    until: u64,
}

impl TryFrom<StoredHistory> for WorkflowHistory {
    type Error = &'static str;

    fn try_from(stored: StoredHistory) -> Result<Self, Self::Error> {
        let StoredHistory { started, stopped, known_until, pauses, shards, from, to, .. } = stored;
        let Some(id) = stored.shard else {
            return Ok(Self { started, stopped, known_until, pauses, shards });
        };

        let worker = WorkerLabel {
            id: stored.worker.ok_or("a gap has no worker")?,
            name: stored.worker_name,
        };
        let position = stored.stretch;
        let number = position.map_or(AttemptNumber(1), |position| position.attempt);
        let early_end = EarlyEnd {
            cause: stored.cause.ok_or("a gap has no cause")?,
            reported_until: from,
            used: Some(position.map_or(0..0, |position| position.begins_at..position.until)),
            is_pooled: true,
        };

        let closed = AttemptHistory {
            number,
            worker,
            started: Some(from),
            load_sent: Duration::ZERO,
            early_end: Some(early_end),
        };
        let successor = AttemptHistory {
            number: AttemptNumber(number.0.saturating_add(1)),
            started: Some(to),
            early_end: None,
            ..closed.clone()
        };

        // The slice is unknown. With `used`, it only decides which share of the gap was scaled down.
        let attempts = vec![closed, successor];
        let shard =
            ShardHistory { id, slice: Slice::whole(), origin: None, split_at: None, attempts };
        Ok(Self { started: from, stopped: None, known_until: to, pauses, shards: vec![shard] })
    }
}
