//! Runs a ledger for the driver of a gate or a manager, and reports its problems.
//!
//! A ledger takes each of its writes to be durable at once. Here, a thread makes the writes, and the
//! ledger pauses meanwhile: its outputs are held back, and its inputs wait. To other nodes, that looks
//! like a ledger that waits for its disk. The role goes on, and can renew leases.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};

use hyperscale_ledger::{
    Input, Ledger, LedgerConfig, MemoryStore, Output, Recovered, Store, Write,
};
use hyperscale_model::{Electorate, NodeId, Time, Unreadable, release_needed};
use tokio::sync::Notify;

use crate::error::NodeError;
use crate::random::random;
use crate::roles::background::Background;
use crate::storage::directory::Storage;
use crate::telemetry::observe::{Component, Observer};
use crate::timers::LedgerTimers;

/// Beyond this number of waiting inputs, the messages of peers are dropped. Peers repeat them.
const WAITING_MAX: usize = 10_000;

type SharedStore = Arc<Mutex<Box<dyn Store + Send>>>;

/// A ledger that writes in the background.
pub(crate) struct LedgerHost {
    ledger: Ledger,
    /// `None` without a data directory.
    file: Option<DeferredStore>,
    writes: Background<io::Result<()>>,
    waiting: VecDeque<Input>,
    /// Until its role has started, the node waits for each write. A single gate or manager is then
    /// ready before its first request.
    is_starting: bool,
}

/// Collects the writes of a ledger, for [`LedgerHost`] to carry out.
#[derive(Clone)]
struct DeferredStore {
    store: SharedStore,
    unwritten: Rc<RefCell<Vec<Write>>>,
}

impl Store for DeferredStore {
    fn recover(&mut self) -> io::Result<Recovered> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner).recover()
    }

    fn write(&mut self, batch: &[Write]) -> io::Result<()> {
        self.unwritten.borrow_mut().extend_from_slice(batch);
        Ok(())
    }
}

impl LedgerHost {
    /// Opens the ledger of the role with this name.
    pub(crate) fn open(
        storage: &Storage,
        name: &str,
        node: NodeId,
        timers: LedgerTimers,
        wakeup: &Arc<Notify>,
        now: Time,
    ) -> Result<Self, NodeError> {
        let file = storage.ledger(name)?.map(|store| DeferredStore {
            store: Arc::new(Mutex::new(store)),
            unwritten: Rc::default(),
        });
        let store: Box<dyn Store> = match &file {
            Some(file) => Box::new(file.clone()),
            None => Box::new(MemoryStore::default()),
        };

        let mut config = LedgerConfig::new(node);
        config.election = timers.election;
        config.heartbeat = timers.heartbeat;
        config.leader_lease = timers.leader_lease;
        let ledger = Ledger::open(config, store, random()?, now)?;
        Ok(Self {
            ledger,
            file,
            writes: Background::new("ledger", wakeup),
            waiting: VecDeque::new(),
            is_starting: true,
        })
    }

    /// The ledger, whose state may be ahead of the disk.
    pub(crate) const fn get(&self) -> &Ledger {
        &self.ledger
    }

    pub(crate) const fn finish_start(&mut self) {
        self.is_starting = false;
    }

    fn is_paused(&self) -> bool {
        let has_unwritten = |file: &DeferredStore| !file.unwritten.borrow().is_empty();
        self.writes.is_busy() || self.file.as_ref().is_some_and(has_unwritten)
    }

    /// Whether it has handled all inputs, and stored their effects.
    pub(crate) fn is_idle(&self) -> bool {
        !self.is_paused() && self.waiting.is_empty()
    }

    pub(crate) fn handle(&mut self, now: Time, input: Input) {
        if self.is_idle() {
            return self.ledger.handle(now, input);
        }

        // The deadline of the ledger causes another tick.
        let is_dispensable = matches!(input, Input::Tick)
            || (matches!(input, Input::Peer { .. }) && self.waiting.len() >= WAITING_MAX);
        if !is_dispensable {
            self.waiting.push_back(input);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.ledger.next_deadline().filter(|_| !self.is_paused())
    }

    /// The outputs whose causes are durable. Call it until it returns none.
    pub(crate) fn drain(&mut self, now: Time) -> Result<Vec<Output>, NodeError> {
        loop {
            self.start_write()?;
            let written = if self.is_starting {
                self.writes.await_outcome()?
            } else {
                self.writes.take_outcome()?
            };
            if let Some(Err(error)) = written {
                return Err(NodeError::LedgerFailed(error.to_string()));
            }
            if self.is_paused() {
                return Ok(Vec::new());
            }

            // The outputs go first, so that a stream of writes cannot hold them back for long.
            let outputs: Vec<Output> = self.ledger.drain().collect();
            if !outputs.is_empty() {
                return Ok(outputs);
            }
            let Some(input) = self.waiting.pop_front() else { return Ok(Vec::new()) };
            self.ledger.handle(now, input);
        }
    }

    fn start_write(&mut self) -> Result<(), NodeError> {
        let Some(file) = &self.file else { return Ok(()) };
        let batch = file.unwritten.take();
        if batch.is_empty() {
            return Ok(());
        }

        let store = Arc::clone(&file.store);
        self.writes
            .start(move || store.lock().unwrap_or_else(PoisonError::into_inner).write(&batch))
    }
}

/// The error of a role that has halted because it cannot decode an entry or a snapshot.
pub(crate) fn unreadable(ledger: &Ledger, Unreadable { index, error }: Unreadable) -> NodeError {
    let what = index.map_or_else(|| "the snapshot".to_owned(), |index| format!("entry {index}"));
    NodeError::Unreadable {
        what,
        error,
        needed: release_needed(ledger.written_by(index).as_deref()),
    }
}

pub(crate) fn log_dropped(observer: &Observer, component: Component, from: NodeId, error: &str) {
    if let Some(held_back) = observer.record_error(component, "unreadable ledger message", from) {
        tracing::error!(%from, error, held_back, "unreadable ledger message dropped");
    }
}

pub(crate) fn log_voters(electorate: &Electorate) {
    let voters: Vec<String> = electorate.voters.iter().map(NodeId::to_string).collect();
    let needed = hyperscale_ledger::quorum(voters.len());
    tracing::info!(voters = voters.join(" "), needed, "ledger voters changed");
}
