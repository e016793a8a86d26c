//! Where and when each attempt was sending load, as far as its metrics and notices show.

use std::time::Duration;

use hyperscale_metrics::WorkerLabel;
use hyperscale_model::{AttemptId, DeltaSeq};

use super::Statistics;

/// Far more attempts than a job loses. Notices about further ones are ignored.
const NOTICES_MAX: usize = 10_000;

/// The period of job time that the counted metrics of an attempt cover.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReportedRun<'a> {
    pub(crate) attempt: AttemptId,
    /// Managers of earlier releases do not name the worker.
    pub(crate) worker: Option<&'a WorkerLabel>,
    pub(crate) from: Duration,
    pub(crate) until: Duration,
    /// The planned load of its shard before `until`.
    pub(crate) position: u64,
    /// Whether its last window has arrived.
    pub(crate) has_ended: bool,
}

impl Statistics {
    /// The attempts from `first` on that have reported, ordered by shard and number.
    pub(crate) fn runs_from(&self, first: AttemptId) -> impl Iterator<Item = ReportedRun<'_>> {
        self.sources
            .range(first..)
            .filter(|(_, source)| source.watermark.contiguous() > DeltaSeq::NONE)
            .map(|(&attempt, source)| ReportedRun {
                attempt,
                worker: source.worker.as_ref(),
                from: source.since,
                until: source.until,
                position: source.reported.range_end(),
                has_ended: source.has_ended,
            })
    }

    /// Records that an attempt was still sending load at a job time. False if that was known.
    pub(crate) fn note_last_active(&mut self, attempt: AttemptId, at: Duration) -> bool {
        let is_news = match self.last_active(attempt) {
            Some(known) => known < at,
            None => self.last_active.len() < NOTICES_MAX,
        };
        if is_news {
            self.last_active.insert(attempt, at);
            self.is_dirty = true;
        }
        is_news
    }

    /// The latest job time in any notice.
    pub(crate) fn latest_activity(&self) -> Option<Duration> {
        self.last_active.values().copied().max()
    }

    /// Among `first` and the later attempts of its shard, the one whose notice has the latest time.
    pub(crate) fn last_active_attempt(&self, first: AttemptId) -> Option<AttemptId> {
        self.last_active
            .range(first..)
            .take_while(|(attempt, _)| attempt.shard == first.shard)
            .max_by_key(|(_, at)| **at)
            .map(|(attempt, _)| *attempt)
    }

    pub(crate) fn last_active(&self, attempt: AttemptId) -> Option<Duration> {
        self.last_active.get(&attempt).copied()
    }
}
