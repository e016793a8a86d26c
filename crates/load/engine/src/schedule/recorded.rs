//! The starts of a recording that belong to one core.

use std::time::Duration;

use bytes::Bytes;
use hyperscale_plan::{Arrivals, RecordedStart, Recording, Slice};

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
    ) -> Result<Self, String> {
        let blob = run.work.blobs.get(&recording.starts);
        let blob = blob.ok_or("the starts of the replay are missing on this worker")?;
        let (all, _) = blob.as_chunks();
        let after = |start: &[u8; RecordedStart::BYTES]| RecordedStart::from_bytes(*start).after;
        let end = run.workflow().load.duration();
        if all.len() as u64 != arrivals.total() || all.last().is_some_and(|last| after(last) >= end)
        {
            return Err("the starts of the replay are not those of its plan".to_owned());
        }
        let skipped = all.partition_point(|start| after(start) < begin);
        Ok(Self { rest: blob.slice(skipped * RecordedStart::BYTES..) })
    }

    pub(super) fn next(&mut self, slice: &Slice) -> Option<RecordedStart> {
        let all = self.rest.as_chunks().0.iter().map(|start| RecordedStart::from_bytes(*start));
        let (at, start) = all.enumerate().find(|(_, it)| slice.contains(it.session.into()))?;
        bytes::Buf::advance(&mut self.rest, (at + 1) * RecordedStart::BYTES);
        Some(start)
    }
}
