//! The starts of a recording that belong to one core.

use std::time::Duration;

use bytes::Bytes;
use hyperscale_plan::{Arrivals, RecordedStart, Recording, Slice};

use crate::error::ExecutionError;
use crate::run::Run;

/// Reads the blob of a recording in place, so all cores share its memory.
pub(super) struct Recorded {
    /// The starts that have not been read.
    rest: Bytes,
}

impl Recorded {
    /// Begins with the first start from the load time `begin` on.
    pub(super) fn new(
        run: &Run,
        recording: Recording,
        arrivals: &Arrivals,
        begin: Duration,
    ) -> Result<Self, ExecutionError> {
        let blob = run.work.blobs.get(&recording.starts);
        let blob = blob.ok_or(ExecutionError::RecordingMissing)?;
        let (starts, _) = blob.as_chunks();
        let time_of = |start: &[u8; RecordedStart::BYTES]| RecordedStart::from_bytes(*start).after;

        let end = run.workflow().load.duration();
        if starts.len() as u64 != arrivals.total()
            || starts.last().is_some_and(|last| time_of(last) >= end)
        {
            return Err(ExecutionError::RecordingMismatch);
        }

        let skipped = starts.partition_point(|start| time_of(start) < begin);
        Ok(Self { rest: blob.slice(skipped * RecordedStart::BYTES..) })
    }

    /// Returns the next start of this core. Whole sessions are divided among cores, so that one VU
    /// can run all starts of a session.
    pub(super) fn next(&mut self, slice: &Slice) -> Option<RecordedStart> {
        let starts = self.rest.as_chunks().0.iter().map(|start| RecordedStart::from_bytes(*start));
        let (index, start) =
            starts.enumerate().find(|(_, start)| slice.contains(start.session.into()))?;
        bytes::Buf::advance(&mut self.rest, (index + 1) * RecordedStart::BYTES);
        Some(start)
    }
}
