//! Merges the messages of an attempt's cores into updates about the whole attempt.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_metrics::WindowFigures;
use hyperscale_model::AttemptId;
use hyperscale_plan::expr::Value;

use crate::messages::{CoreEvent, CoreMessage};
use crate::work::RunEnd;

/// The attempts whose cores have not all ended.
#[derive(Debug, Default)]
pub(crate) struct Merger {
    attempts: BTreeMap<AttemptId, AttemptMerger>,
}

#[derive(Debug)]
struct AttemptMerger {
    prepared: usize,
    is_refused: bool,
    ended: usize,
    end: RunEnd,
    published: BTreeMap<String, Value>,
    /// For each core, the first window to which it may still add.
    open: BTreeMap<u32, u64>,
    waiting: BTreeMap<u64, WindowFigures>,
    /// The waiting windows for which a core has reported its VUs.
    with_vus: BTreeSet<u64>,
    /// VUs of cores that have ended, by the first window for which they were not reported.
    ended_vus: BTreeMap<u64, u32>,
}

/// An update about an attempt, merged from all its cores.
#[derive(Debug)]
pub enum AttemptUpdate {
    /// All cores can start.
    Prepared,
    /// A core cannot prepare the attempt, for this reason.
    Unprepared(String),
    /// The number and the metrics of a window. Windows arrive in order.
    Window(u64, Box<WindowFigures>),
    /// VUs are waiting for more unique rows to be leased.
    RowsWanted,
    /// A letter for the coordinator of the test.
    Letter {
        /// The number of the core that sends it.
        core: u32,
        /// The content.
        bytes: Vec<u8>,
    },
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
    /// Expects an attempt on these cores.
    pub(crate) fn expect(&mut self, attempt: AttemptId, cores: &[u32]) {
        let merger = AttemptMerger {
            prepared: 0,
            is_refused: false,
            ended: 0,
            end: RunEnd::Finished,
            published: BTreeMap::new(),
            open: cores.iter().map(|&core| (core, 0)).collect(),
            waiting: BTreeMap::new(),
            with_vus: BTreeSet::new(),
            ended_vus: BTreeMap::new(),
        };
        self.attempts.insert(attempt, merger);
    }

    /// Ignores all further messages about an attempt.
    pub(crate) fn forget(&mut self, attempt: AttemptId) {
        self.attempts.remove(&attempt);
    }

    /// Merges a message from a core, and returns the updates that result.
    pub(crate) fn merge(&mut self, event: CoreEvent) -> Vec<AttemptUpdate> {
        let Some(merger) = self.attempts.get_mut(&event.attempt) else { return Vec::new() };
        let mut updates = Vec::new();
        match event.message {
            CoreMessage::Prepared => {
                merger.prepared += 1;
                if merger.prepared == merger.open.len() && !merger.is_refused {
                    updates.push(AttemptUpdate::Prepared);
                }
            }
            CoreMessage::Unprepared(message) => {
                if !merger.is_refused {
                    merger.is_refused = true;
                    updates.push(AttemptUpdate::Unprepared(message));
                }
            }
            CoreMessage::Window { window, figures, ended_vus } => {
                // Lets `release` recognize the last window of the attempt.
                let next = if figures.is_last { u64::MAX } else { window + 1 };
                let since = merger.open.insert(event.core, next).unwrap_or(window);
                if let Some(vus) = ended_vus {
                    *merger.ended_vus.entry(since).or_default() += vus;
                } else {
                    merger.with_vus.insert(window);
                }
                match merger.waiting.get_mut(&window) {
                    Some(joined) => joined.join(*figures, true),
                    None => drop(merger.waiting.insert(window, *figures)),
                }
                merger.release(&mut updates);
            }
            CoreMessage::ToCoordinator(bytes) => {
                updates.push(AttemptUpdate::Letter { core: event.core, bytes })
            }
            CoreMessage::RowsWanted => updates.push(AttemptUpdate::RowsWanted),
            CoreMessage::Ended { end, published, .. } => {
                merger.open.insert(event.core, u64::MAX);
                merger.ended += 1;
                merger.end = worst(std::mem::replace(&mut merger.end, RunEnd::Finished), end);
                join_published(&mut merger.published, published);
                merger.release(&mut updates);
                if merger.ended == merger.open.len() {
                    let end = std::mem::replace(&mut merger.end, RunEnd::Finished);
                    let published = std::mem::take(&mut merger.published);
                    updates.push(AttemptUpdate::Ended { end, published, draws_made: 0 });
                    self.attempts.remove(&event.attempt);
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
    /// Emits the windows to which no core can add any more.
    fn release(&mut self, updates: &mut Vec<AttemptUpdate>) {
        let open = self.open.values().min().copied().unwrap_or(u64::MAX);
        while let Some(first) = self.waiting.first_entry().filter(|first| *first.key() < open) {
            let (window, mut figures) = first.remove_entry();
            // Cores end a little apart, also on both sides of the end of a window. The number of
            // VUs must not depend on how they were divided among cores.
            if self.with_vus.remove(&window) {
                let later = self.ended_vus.split_off(&(window + 1));
                figures.vus += std::mem::replace(&mut self.ended_vus, later).values().sum::<u32>();
            }
            // One core may end a window before the others.
            figures.is_last = open == u64::MAX && self.waiting.is_empty();
            updates.push(AttemptUpdate::Window(window, Box::new(figures)));
        }
    }
}

fn worst(one: RunEnd, other: RunEnd) -> RunEnd {
    let rank = |end: &RunEnd| match end {
        RunEnd::Finished => 0,
        RunEnd::Stopped => 1,
        RunEnd::Aborted(..) => 2,
        RunEnd::Lost(_) => 3,
    };
    if rank(&other) > rank(&one) { other } else { one }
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
        windows.expect(attempt, &[0, 1]);
        let report = |window, vus, ended_vus| {
            let figures = Box::new(WindowFigures { vus, ..WindowFigures::default() });
            CoreMessage::Window { window, figures, ended_vus }
        };
        let mut joined = Vec::new();
        for (core, (whole, last)) in (0..).zip(cores) {
            let end = RunEnd::Finished;
            let ended = CoreMessage::Ended { end, published: BTreeMap::new(), stop: None };
            let whole = whole.iter().map(|&window| report(window, 1, None));
            for message in whole.chain([report(last, 0, Some(1)), ended]) {
                for update in windows.merge(CoreEvent { core, attempt, message }) {
                    if let AttemptUpdate::Window(window, figures) = update {
                        joined.push((window, figures.vus));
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
