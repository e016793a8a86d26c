//! Merges the messages of an attempt's cores into updates about the whole attempt.
//!
//! Cores report the same window at slightly different times. So a window waits here until every
//! core has reported it or a later one, or has ended. A core with several lanes reports each of
//! them separately, and counts as that many cores here.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_metrics::WindowStats;
use hyperscale_model::AttemptId;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{IterationCounts, Slice};

use crate::messages::{CoreEvent, CoreMessage};
use crate::old_build::FIRST_TWIN;
use crate::schedule::numbering::{LaneCounts, merge_counts};
use crate::work::RunEnd;

/// The attempts whose cores have not all ended.
#[derive(Debug, Default)]
pub(crate) struct Merger {
    attempts: BTreeMap<AttemptId, AttemptMerger>,
}

#[derive(Debug)]
struct AttemptMerger {
    prepared_cores: usize,
    /// Set once a core could not prepare the attempt. Only the first reason is passed on.
    is_refused: bool,
    ended_cores: usize,
    /// The most severe end among the cores that have ended.
    end: RunEnd,
    published: BTreeMap<String, Value>,
    /// For each lane, the first window to which it may still add, or [`NO_MORE_WINDOWS`].
    next_windows: BTreeMap<usize, u64>,
    /// The windows to which some core may still add, by their number.
    waiting: BTreeMap<u64, WindowStats>,
    /// The waiting windows for which a core has reported its VUs.
    with_vus: BTreeSet<u64>,
    /// VUs of cores that have ended, by the first window for which they were not reported.
    ended_vus: BTreeMap<u64, u32>,
    /// The attempt's share of the load.
    slice: Slice,
    /// The latest iteration counts of each lane.
    counts: BTreeMap<usize, LaneCounts>,
}

/// The next window of a core that has sent its last one. It delays no other core's windows.
const NO_MORE_WINDOWS: u64 = u64::MAX;

/// An update about an attempt, merged from all its cores.
#[derive(Debug)]
pub enum AttemptUpdate {
    /// All cores can start.
    Prepared,
    /// A core cannot prepare the attempt, for this reason.
    Unprepared(String),
    /// The number and the metrics of a window. Windows arrive in order.
    Window(u64, Box<WindowStats>),
    /// VUs are waiting for more unique rows to be leased.
    RowsWanted,
    /// A message for the coordinator of the test.
    CoordinatorMessage {
        /// The number of the core that sends it.
        core: u32,
        /// The content.
        bytes: Vec<u8>,
    },
    /// The iteration numbers from which a successor can continue. An upper bound follows
    /// [`Engine::hand_over`](crate::Engine::hand_over), and the final counts precede the end.
    IterationsCounted(IterationCounts),
    /// All cores are done.
    Ended {
        /// The most severe end among the cores.
        end: RunEnd,
        /// The values that its iterations published.
        published: BTreeMap<String, Value>,
        /// The final number of draws of unique rows.
        draws_made: u64,
    },
}

impl Merger {
    /// Expects an attempt with these lanes.
    pub(crate) fn expect(
        &mut self,
        attempt: AttemptId,
        slice: Slice,
        lanes: impl Iterator<Item = usize>,
    ) {
        let merger = AttemptMerger {
            prepared_cores: 0,
            is_refused: false,
            ended_cores: 0,
            end: RunEnd::Finished,
            published: BTreeMap::new(),
            next_windows: lanes.map(|lane| (lane, 0)).collect(),
            waiting: BTreeMap::new(),
            with_vus: BTreeSet::new(),
            ended_vus: BTreeMap::new(),
            slice,
            counts: BTreeMap::new(),
        };
        self.attempts.insert(attempt, merger);
    }

    /// Ignores all further messages about an attempt.
    pub(crate) fn forget(&mut self, attempt: AttemptId) {
        self.attempts.remove(&attempt);
    }

    /// Merges a message from a core, and returns the updates that result.
    pub(crate) fn merge(&mut self, event: CoreEvent) -> Vec<AttemptUpdate> {
        let CoreEvent { core, lane, attempt, message } = event;
        let Some(merger) = self.attempts.get_mut(&attempt) else { return Vec::new() };

        let mut updates = Vec::new();
        match message {
            CoreMessage::Prepared => updates.extend(merger.on_prepared()),
            CoreMessage::Unprepared(reason) => updates.extend(merger.on_unprepared(reason)),
            CoreMessage::Window { window, stats, ended_vus } => {
                merger.on_window(lane, window, *stats, ended_vus);
                merger.release_complete_windows(&mut updates);
            }
            CoreMessage::ToCoordinator(bytes) => {
                updates.push(AttemptUpdate::CoordinatorMessage { core, bytes })
            }
            CoreMessage::IterationsCounted(counts) => {
                updates.extend(merger.on_counts(lane, counts))
            }
            CoreMessage::RowsWanted => updates.push(AttemptUpdate::RowsWanted),
            CoreMessage::Ended { end, published, .. } => {
                merger.on_ended(lane, end, published);
                merger.release_complete_windows(&mut updates);

                // `next_windows` has one entry for each lane of the attempt.
                if merger.ended_cores == merger.next_windows.len()
                    && let Some(AttemptMerger { end, published, .. }) =
                        self.attempts.remove(&attempt)
                {
                    // The engine owns the counter of draws, and fills in their number.
                    updates.push(AttemptUpdate::Ended { end, published, draws_made: 0 });
                }
            }
        }
        updates
    }
}

/// Lists are concatenated; any other value replaces the previous one.
fn join_published(all: &mut BTreeMap<String, Value>, more: BTreeMap<String, Value>) {
    for (name, value) in more {
        match (all.get_mut(&name), &value) {
            (Some(Value::List(known)), Value::List(more)) => {
                std::sync::Arc::make_mut(known).extend(more.iter().cloned());
            }
            _ => drop(all.insert(name, value)),
        }
    }
}

impl AttemptMerger {
    /// Merges the iteration counts once all lanes have some, and again once all are final.
    fn on_counts(&mut self, lane: usize, counts: LaneCounts) -> Option<AttemptUpdate> {
        if lane >= FIRST_TWIN {
            return None; // A successor continues both builds from the counts of the new one.
        }
        let is_first = self.counts.insert(lane, counts).is_none();
        let is_complete = self.counts.len() == self.next_windows.range(..FIRST_TWIN).count();
        let is_due = is_complete && (is_first || self.counts.values().all(|lane| lane.is_final));

        is_due.then(|| AttemptUpdate::IterationsCounted(merge_counts(&self.slice, &self.counts)))
    }

    /// Returns an update once the last core is prepared.
    fn on_prepared(&mut self) -> Option<AttemptUpdate> {
        self.prepared_cores += 1;
        let can_start = self.prepared_cores == self.next_windows.len() && !self.is_refused;
        can_start.then_some(AttemptUpdate::Prepared)
    }

    fn on_unprepared(&mut self, reason: String) -> Option<AttemptUpdate> {
        if self.is_refused {
            return None;
        }
        self.is_refused = true;
        Some(AttemptUpdate::Unprepared(reason))
    }

    fn on_window(&mut self, lane: usize, window: u64, stats: WindowStats, ended_vus: Option<u32>) {
        let next = if stats.is_last { NO_MORE_WINDOWS } else { window + 1 };
        let first_unreported = self.next_windows.insert(lane, next).unwrap_or(window);

        if let Some(vus) = ended_vus {
            *self.ended_vus.entry(first_unreported).or_default() += vus;
        } else {
            self.with_vus.insert(window);
        }

        if let Some(merged) = self.waiting.get_mut(&window) {
            merged.join(stats, true);
        } else {
            self.waiting.insert(window, stats);
        }
    }

    fn on_ended(&mut self, lane: usize, end: RunEnd, published: BTreeMap<String, Value>) {
        self.next_windows.insert(lane, NO_MORE_WINDOWS);
        self.ended_cores += 1;
        if severity(&end) > severity(&self.end) {
            self.end = end;
        }
        join_published(&mut self.published, published);
    }

    /// Emits the windows to which no core can add any more.
    fn release_complete_windows(&mut self, updates: &mut Vec<AttemptUpdate>) {
        let first_open = self.next_windows.values().min().copied().unwrap_or(NO_MORE_WINDOWS);
        while let Some(oldest) = self.waiting.first_entry()
            && *oldest.key() < first_open
        {
            let (window, mut stats) = oldest.remove_entry();

            // Cores end a little apart, also on both sides of the end of a window. The number of
            // VUs must not depend on how they were divided among cores, so the VUs of an ended core
            // count once more if another core still reports its own.
            if self.with_vus.remove(&window) {
                let later = self.ended_vus.split_off(&(window + 1));
                let unreported = std::mem::replace(&mut self.ended_vus, later);
                stats.vus += unreported.values().sum::<u32>();
            }

            // The last window of one core need not be the last window of the attempt.
            stats.is_last = first_open == NO_MORE_WINDOWS && self.waiting.is_empty();
            updates.push(AttemptUpdate::Window(window, Box::new(stats)));
        }
    }
}

const fn severity(end: &RunEnd) -> u8 {
    match end {
        RunEnd::Finished => 0,
        RunEnd::Stopped => 1,
        RunEnd::Aborted(..) => 2,
        RunEnd::Lost(_) => 3,
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{AttemptNumber, JobId, PartIndex, ShardId, ShardIndex, WorkflowIndex};

    use super::*;

    /// The VUs of each joined window. Each core has one VU, reports some whole windows, and ends
    /// within the window that is given with them.
    fn vus_by_window(cores: [(&[u64], u64); 2]) -> Vec<(u64, u32)> {
        let (job, part) = (JobId::from_u128(1), PartIndex(0));
        let shard = ShardId { job, part, workflow: WorkflowIndex(0), shard: ShardIndex(0) };
        let attempt = AttemptId { shard, number: AttemptNumber(1) };
        let mut windows = Merger::default();
        windows.expect(attempt, Slice::whole(), 0..2);
        let report = |window, vus, ended_vus| {
            let stats = Box::new(WindowStats { vus, ..WindowStats::default() });
            CoreMessage::Window { window, stats, ended_vus }
        };
        let mut joined = Vec::new();
        for (lane, (whole, last)) in (0..).zip(cores) {
            let end = RunEnd::Finished;
            let ended = CoreMessage::Ended { end, published: BTreeMap::new(), stop: None };
            let whole = whole.iter().map(|&window| report(window, 1, None));
            for message in whole.chain([report(last, 0, Some(1)), ended]) {
                for update in windows.merge(CoreEvent { core: 0, lane, attempt, message }) {
                    if let AttemptUpdate::Window(window, stats) = update {
                        joined.push((window, stats.vus));
                    }
                }
            }
        }
        joined
    }

    #[test]
    fn vus_of_a_core_count_in_its_last_window_if_another_core_continues() {
        let expected = [(0, 2), (1, 2), (2, 0)];

        assert_eq!(vus_by_window([(&[0], 1), (&[0, 1], 2)]), expected);
        assert_eq!(vus_by_window([(&[0, 1], 2), (&[0], 1)]), expected);
        assert_eq!(vus_by_window([(&[0, 1], 2), (&[0], 2)]), expected, "it missed a report");
    }

    #[test]
    fn vus_of_an_ended_core_count_once_and_not_in_the_last_window_of_the_attempt() {
        assert_eq!(vus_by_window([(&[0], 1), (&[0], 1)]), [(0, 2), (1, 0)]);
        assert_eq!(vus_by_window([(&[0], 1), (&[0, 1, 2], 3)]), [(0, 2), (1, 2), (2, 1), (3, 0)]);
    }
}
