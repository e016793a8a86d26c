//! The one model of a target. [`Behavior`] decides each response, and `server` sends it over any
//! connection, with a real or a paused clock.

mod behavior;
mod chat;
mod queue;
mod request;
mod server;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use hyperscale_net::clock;
use tokio::sync::{broadcast, watch};

pub(crate) use self::behavior::{Behavior, Ending, Reply};
pub(crate) use self::request::Request;
pub(crate) use self::server::serve;
use crate::case::{Case, Subject};
use crate::log::{Entry, Log, Outcome, is_load};

/// The most chat messages that can wait for a member.
const CHAT_BACKLOG: usize = 1_024;

/// A target that serves a run. Until it is finished, its log counts from its own start.
#[derive(Debug)]
pub(crate) struct RunningTarget {
    case: Case,
    started: Instant,
    state: Mutex<State>,
    /// Whether the requests for the case's held path may get their responses.
    is_released: watch::Sender<bool>,
    /// Each chat message, with the connection of its sender.
    chat: broadcast::Sender<(Connection, String)>,
}

/// The number of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Connection(usize);

#[derive(Debug)]
struct State {
    behavior: Behavior,
    log: Log,
    load_started: Option<f64>,
    /// The worker of each connection, if it is known.
    owners: Vec<Option<String>>,
}

impl RunningTarget {
    /// `unix_time` is the current time in seconds.
    pub(crate) fn start(case: &Case, unix_time: f64) -> Arc<Self> {
        let state = State {
            behavior: Behavior::new(case.target.clone(), case.seed),
            log: Log { unix_origin: unix_time, ..Log::default() },
            load_started: None,
            owners: Vec::new(),
        };
        Arc::new(Self {
            case: case.clone(),
            started: clock::now(),
            state: Mutex::new(state),
            is_released: watch::Sender::new(false),
            chat: broadcast::Sender::new(CHAT_BACKLOG),
        })
    }

    pub(crate) fn now(&self) -> f64 {
        (clock::now() - self.started).as_secs_f64()
    }

    /// Numbers a new connection.
    pub(crate) fn accept(&self) -> Connection {
        let mut state = self.state();
        state.owners.push(None);
        Connection(state.owners.len() - 1)
    }

    /// Notes the worker of a connection, also for the attempts that have already arrived on it.
    pub(crate) fn name_owner(&self, connection: Connection, worker: String) {
        let mut state = self.state();
        for entry in state.log.entries.iter_mut().filter(|entry| entry.connection == connection.0) {
            entry.worker = Some(worker.clone());
        }
        state.owners[connection.0] = Some(worker);
    }

    pub(crate) fn with_log<T>(&self, act: impl FnOnce(&mut Log) -> T) -> T {
        act(&mut self.state().log)
    }

    pub(crate) fn release_held_requests(&self) {
        self.is_released.send_replace(true);
    }

    /// Returns the log. The clients must have left.
    pub(crate) fn finish(&self) -> Log {
        let mut state = self.state();
        let probe = self.case.proves(Subject::Probe).then(|| state.behavior.probe(&self.case.test));
        Log { probe, ..state.log.clone() }.counted_from_load()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs an attempt as unanswered, and decides its response.
    fn receive(&self, request: &Request, connection: Connection) -> (u64, Reply) {
        let now = self.now();
        let mut state = self.state();
        if is_load(&request.path) {
            state.load_started.get_or_insert(now);
        }

        let id = Entry::FIRST_ID + state.log.entries.len() as u64;
        let load_time = now - state.load_started.unwrap_or(now);
        let reply = state.behavior.reply(request, load_time);
        let worker = state.owners[connection.0].clone();
        state.log.entries.push(Entry {
            id,
            connection: connection.0,
            worker,
            arrival: now,
            end: now,
            flaw: reply.flaw.clone(),
            ..request.entry()
        });
        (id, reply)
    }

    /// Logs how far an attempt has come. This precedes each write, because the oracle relies on a
    /// client never seeing a response sooner than the log has it.
    fn update(&self, id: u64, status: Option<u16>, outcome: Outcome) {
        let now = self.now();
        let mut state = self.state();
        let entry = &mut state.log.entries[(id - Entry::FIRST_ID) as usize];

        entry.end = now;
        entry.outcome = outcome;
        if status.is_some() {
            entry.status = status;
            entry.head = Some(now);
        }
    }
}
