//! The gaps that releases up to commit `c35b14ca` stored in ledgers and checkpoints.
//!
//! Each gap becomes the history of two attempts: one that ends where the gap begins, and one that
//! starts where it ends.

use std::time::Duration;

use hyperscale_metrics::{LoadCause, WorkerLabel};
use hyperscale_model::{AttemptNumber, NodeId, ShardId};
use hyperscale_plan::{Pauses, Slice};
use hyperscale_wire::{AttemptHistory, EarlyEnd, ShardHistory, WorkflowHistory};
use rmpv::Value;
use serde::Deserialize;

use crate::ReadError;
use crate::packed::{Parts as _, typed, untyped};

#[derive(Deserialize)]
struct Gap {
    shard: ShardId,
    from: Duration,
    to: Duration,
    cause: LoadCause,
    worker: NodeId,
    #[serde(default)]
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

/// Converts the gaps in the report of a part, or in its end.
pub(crate) fn convert(part: &mut Value) -> Result<(), ReadError> {
    let Some(gaps) = part.take("gaps") else { return Ok(()) };

    let gaps: Vec<Gap> = typed(&gaps)?;
    let histories: Vec<WorkflowHistory> = gaps.into_iter().map(Gap::into_history).collect();
    part.put("interrupted", untyped(&histories)?);
    Ok(())
}

impl Gap {
    fn into_history(self) -> WorkflowHistory {
        let Self { shard, from, to, cause, worker, worker_name, stretch } = self;
        let number = stretch.map_or(AttemptNumber(1), |position| position.attempt);
        let early_end = EarlyEnd {
            cause,
            reported_until: from,
            used: Some(stretch.map_or(0..0, |position| position.begins_at..position.until)),
            is_pooled: true,
        };

        let closed = AttemptHistory {
            number,
            worker: WorkerLabel { id: worker, name: worker_name },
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
        let shard = ShardHistory {
            id: shard,
            slice: Slice::whole(),
            origin: None,
            split_at: None,
            attempts: vec![closed, successor],
        };
        WorkflowHistory {
            started: from,
            stopped: None,
            known_until: to,
            pauses: Pauses::default(),
            shards: vec![shard],
        }
    }
}
