//! Keeps the history of a gate equal to that of the others. The driver stores and copies it.
//!
//! A gate that applies every entry has every result, note, and baseline. It has a *gap* once it has
//! skipped some: a snapshot has replaced entries, a job was forgotten before its result arrived, or
//! another gate has restored a backup. The gap is closed by fetching from one gate that has none.
//! If all have one, as after a restart of all, it takes a majority: each result was stored by one.
//!
//! A client reads a gate's history only after an entry of that gate, proposed after the request,
//! has been committed: the gate has then applied all that any other has acknowledged. A gate with a
//! gap, or without a vote, redirects the request to another.

use std::collections::BTreeSet;

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{NodeId, ProposalId, Time};

use crate::Gate;
use crate::io::Output;
use crate::reply::{Reply, RequestId};
use crate::state::Entry;
use crate::waiting::{Awaited, WaitingClient};

/// The gap in this gate's history, and the progress of its repair.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    gap: Option<Gap>,
    /// Gates that were not compared with since their link came up. They may have runs without an
    /// entry, such as those of an earlier release.
    unseen: BTreeSet<NodeId>,
    fetching: Option<Fetch>,
    /// The gate of the last fetch that failed, and when to try again.
    failed: Option<(NodeId, Time)>,
}

#[derive(Debug)]
struct Gap {
    /// Anything up to this entry may be missing.
    until: u64,
    /// Gates that were fetched from, and that have a gap too.
    fetched: BTreeSet<NodeId>,
}

/// A fetch, with what its source had reported when it began.
#[derive(Debug, Clone, Copy)]
struct Fetch {
    from: NodeId,
    applied: u64,
    whole_until: u64,
}

impl Repair {
    pub(crate) fn connect(&mut self, gate: NodeId) {
        self.unseen.insert(gate);
    }

    pub(crate) fn disconnect(&mut self, gate: NodeId) {
        self.unseen.remove(&gate);
    }
}

impl Gate {
    /// The index up to which the history is complete, except for results of jobs that are still in
    /// the state; 0 while it has a gap.
    #[must_use]
    pub const fn history_whole_until(&self) -> u64 {
        if self.repair.gap.is_none() { self.state.applied } else { 0 }
    }

    /// Whether the history reflects all applied entries.
    pub(crate) fn has_whole_history(&self) -> bool {
        let mut ended = self.state.jobs.iter().filter(|(_, job)| job.ended.is_some());
        self.repair.gap.is_none() && ended.all(|(job, _)| self.stored.contains(job))
    }

    /// Whether a gate reports that its history has no gap.
    pub(crate) fn has_history(&self, gate: NodeId) -> Option<bool> {
        if gate == self.config.node {
            return Some(self.repair.gap.is_none());
        }
        self.peers.progress_of(gate).map(|progress| progress.history == progress.applied)
    }

    pub(crate) fn open_history_gap(&mut self) {
        // A snapshot of an earlier release does not contain its index.
        let until = self.state.applied.max(1);
        self.repair.gap = Some(Gap { until, fetched: BTreeSet::new() });
    }

    /// Ends the fetch in progress. A source without a gap of its own closes this gate's gap; any
    /// other source that had applied enough entries counts toward a majority.
    pub(crate) fn on_history_fetched(&mut self, now: Time, is_done: bool) {
        let Repair { gap, unseen, fetching, failed } = &mut self.repair;
        let Some(Fetch { from, applied, whole_until }) = fetching.take() else { return };
        *failed = (!is_done).then_some((from, now + self.config.resend));
        if !is_done {
            return;
        }

        unseen.remove(&from);
        gap.take_if(|gap| whole_until >= gap.until);
        if let Some(gap) = gap.as_mut().filter(|gap| applied >= gap.until) {
            gap.fetched.insert(from);
        }
    }

    /// Advances the repair of the history, one fetch at a time, and responds to waiting readers.
    pub(crate) fn review_history(&mut self, now: Time) {
        if self.repair.gap.as_ref().is_some_and(|gap| self.has_asked_enough(gap)) {
            self.repair.gap = None;
        }

        let is_due = self.repair.failed.is_none_or(|(_, again)| now >= again);
        if self.repair.fetching.is_none()
            && is_due
            && let Some(fetch) = self.next_fetch()
        {
            self.repair.fetching = Some(fetch);
            self.outputs.push(Output::FetchHistory { from: fetch.from });
        }
        self.review_readers(now);
    }

    /// Whether all linked voters were fetched from, and they are a majority with this gate. Voters
    /// that have never been active do not count. Always false while catching up, because the known
    /// voters may be outdated.
    fn has_asked_enough(&self, gap: &Gap) -> bool {
        let voters = &self.peers.electorate().voters;
        let is_asked = |gate: NodeId| gate == self.config.node || gap.fetched.contains(&gate);

        let counted = voters.iter().copied().filter(|gate| self.state.has_had_session(*gate));
        let needed = self.peers.majority().min(counted.clone().count());
        self.has_session()
            && !voters.is_empty()
            && self.peers.linked_voters().all(is_asked)
            && counted.filter(|gate| is_asked(*gate)).count() >= needed
    }

    /// The best gate to fetch from: the one with the most complete history, unless it has just
    /// failed.
    fn next_fetch(&self) -> Option<Fetch> {
        let Repair { gap, unseen, failed, .. } = &self.repair;
        let sources = self.peers.linked().filter_map(|from| {
            let progress = self.peers.progress_of(from)?;
            Some(Fetch { from, applied: progress.applied, whole_until: progress.history })
        });

        let helps = |fetch: &Fetch| match gap {
            Some(Gap { until, fetched }) => {
                fetch.whole_until >= *until
                    || (fetch.applied >= *until && !fetched.contains(&fetch.from))
            }
            None => unseen.contains(&fetch.from),
        };
        let has_failed = |fetch: &Fetch| failed.is_some_and(|(gate, _)| gate == fetch.from);
        sources.filter(helps).max_by_key(|fetch| (!has_failed(fetch), fetch.whole_until))
    }

    /// Queues a client until an up-to-date history is found.
    pub(crate) fn read_history(&mut self, now: Time, id: RequestId) {
        // The only voter has applied all that was committed.
        let is_current = self.peers.is_only_voter() && self.has_session();
        let after = (!is_current).then(|| self.proposals.last());
        self.waiting.add(now, id, Awaited::History { after });
    }

    /// Notifies the other gates that the driver has restored runs from a backup.
    pub(crate) fn announce_import(&mut self, now: Time, id: RequestId, by: &str) {
        let entry = Entry::HistoryImported { gate: self.config.node, by: by.to_owned() };
        match self.why_not_ready() {
            Some(why) => self.reply_error(id, RequestErrorKind::NotReady, &why),
            None => {
                let after = self.proposals.last();
                self.waiting.add(now, id, Awaited::Import { after, entry });
            }
        }
    }

    /// Releases the history requests that waited for this proposal's commit.
    pub(crate) fn on_own_committed(&mut self, proposal: ProposalId, entry: &Entry) {
        for waiting in self.waiting.iter_mut() {
            if let Awaited::History { after } = &mut waiting.awaited {
                after.take_if(|after| *after < proposal);
            }
        }

        let is_announced = |waiting: &WaitingClient| {
            matches!(&waiting.awaited, Awaited::Import { after, entry: asked }
                if *after < proposal && asked == entry)
        };
        for waiting in self.waiting.take(is_announced) {
            self.reply(waiting.id, Reply::Marked);
        }
    }

    /// Tells waiting clients which gate's history to read: this gate's once it is complete and
    /// current, or another gate's if this one cannot catch up in time.
    fn review_readers(&mut self, now: Time) {
        if !self.waiting.iter().any(|waiting| matches!(waiting.awaited, Awaited::History { .. })) {
            return;
        }

        let is_whole = self.has_whole_history();
        // A gate has a session only if it votes and has caught up with the ledger.
        let must_redirect = self.repair.gap.is_some() || !self.has_session();
        let can_serve =
            |gate: &NodeId| self.has_history(*gate) == Some(true) && self.peers.votes(*gate);
        let others = self.peers.linked().filter(can_serve);
        let alternative = others.max_by_key(|gate| self.state.sessions.contains_key(gate));

        let wait = self.config.decision_wait;
        // `on_own_committed` clears `after` once an entry that this gate proposed after the request
        // is committed.
        let can_read_here =
            |awaited: &Awaited| is_whole && matches!(awaited, Awaited::History { after: None });
        let is_over = |waiting: &WaitingClient| {
            let is_late = now >= waiting.since + wait;
            matches!(waiting.awaited, Awaited::History { .. })
                && (can_read_here(&waiting.awaited)
                    || is_late
                    || (must_redirect && alternative.is_some()))
        };

        for WaitingClient { id, awaited, .. } in self.waiting.take(is_over) {
            // The response names another gate to read from, or `None` for this gate.
            if can_read_here(&awaited) {
                self.reply(id, Reply::HistoryAt(None));
            } else if alternative.is_some() {
                self.reply(id, Reply::HistoryAt(alternative));
            } else {
                let why = self.why_not_ready().unwrap_or_else(|| {
                    "this gate cannot tell yet if its history is complete; try again".to_owned()
                });
                self.reply_error(id, RequestErrorKind::NotReady, &why);
            }
        }
    }
}
