//! The consensus library's log storage: entries, the vote, and the commit index.

use std::ops::{Bound, RangeBounds};
use std::rc::Rc;
use std::{fmt, io};

use openraft::alias::{LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};

use super::{Entry, Node};
use crate::records::{self, encode};
use crate::store::Write;
use crate::types::Types;

/// The library's log. It reads from memory, and writes to the store before it changes the memory.
#[derive(Clone)]
pub(crate) struct Log(pub(crate) Rc<Node>);

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + fmt::Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let bounds: (Bound<u64>, Bound<u64>) =
            (range.start_bound().cloned(), range.end_bound().cloned());
        Ok(self.0.log.borrow().range(bounds).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>, io::Error> {
        Ok(*self.0.vote.borrow())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let last_purged_log_id = *self.0.purged.borrow();
        let last = self.0.log.borrow().values().next_back().map(RaftEntry::log_id);
        Ok(LogState { last_purged_log_id, last_log_id: last.or(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<(), io::Error> {
        self.0.write(&[Write::Vote(encode(&records::Vote::from(*vote))?)])?;
        self.0.vote.replace(Some(*vote));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<Types>>) -> Result<(), io::Error> {
        // Only a hint for a faster start: it goes to disk with the next entry.
        self.0.committed.replace(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<Types>>, io::Error> {
        Ok(*self.0.committed.borrow())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut batch = Vec::with_capacity(entries.len() + 1);
        for entry in &entries {
            batch.push(Write::Append(entry.index(), encode(&records::Entry::from(entry.clone()))?));
        }
        if let Some(committed) = &*self.0.committed.borrow() {
            batch.push(Write::Committed(encode(&records::LogId::from(*committed))?));
        }

        // Return errors directly: with the callback, the library would first apply missing entries.
        self.0.write(&batch)?;
        self.0.log.borrow_mut().extend(entries.into_iter().map(|entry| (entry.index(), entry)));
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index + 1);
        self.0.write(&[Write::TruncateFrom(from)])?;
        self.0.log.borrow_mut().split_off(&from);
        Ok(())
    }

    async fn purge(&mut self, through: LogIdOf<Types>) -> Result<(), io::Error> {
        self.0.write(&[Write::PurgeThrough(
            through.index,
            encode(&records::LogId::from(through))?,
        )])?;

        let mut log = self.0.log.borrow_mut();
        let kept = log.split_off(&(through.index + 1));
        *log = kept;
        self.0.purged.replace(Some(through));
        Ok(())
    }
}
