//! Loads whose starts come from a file.
//!
//! Only workers read the starts, from a blob. The plan has their rate over time as the stages of an
//! arrival rate, which is enough for placement, for charts, and to compare planned and actual load.

use std::time::Duration;

use hyperscale_model::BlobHash;
use serde::{Deserialize, Serialize};

use crate::index::DataIndex;

/// The source of a load's starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// The data source that has a row for each start.
    pub data: DataIndex,
    /// The blob of [`RecordedStart`]s, in the order of their times.
    pub starts: BlobHash,
}

/// One start of a recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordedStart {
    /// Its time after the start of the load, in whole microseconds.
    pub after: Duration,
    /// The number of its row.
    pub row: u32,
    /// Sessions are numbered in the order in which they begin. A slice owns whole sessions.
    pub session: u32,
    /// Whether its session has a later start.
    pub has_more: bool,
}

impl RecordedStart {
    /// Its size in a blob: the time, whose top bit is `has_more`, the row, and the session, each
    /// little-endian.
    pub const BYTES: usize = 16;
    const HAS_MORE: u64 = 1 << 63;

    /// Its form in a blob.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let micros = u64::try_from(self.after.as_micros()).unwrap_or(u64::MAX) & !Self::HAS_MORE;
        let time = micros | if self.has_more { Self::HAS_MORE } else { 0 };
        (u128::from(time) | u128::from(self.row) << 64 | u128::from(self.session) << 96)
            .to_le_bytes()
    }

    /// Reads what [`Self::to_bytes`] wrote.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "each cast selects one field")]
    pub const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let all = u128::from_le_bytes(bytes);
        Self {
            after: Duration::from_micros(all as u64 & !Self::HAS_MORE),
            row: (all >> 64) as u32,
            session: (all >> 96) as u32,
            has_more: all as u64 & Self::HAS_MORE != 0,
        }
    }
}
