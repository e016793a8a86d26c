//! The engine's state of one user in Python. It outlives its VU while `on_stop` runs.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::{Connections, DeclaredWait};
use hyperscale_metrics::{LoadCause, OwnLimit};
use tokio::sync::Notify;

use crate::class::UserClass;
use crate::frames::UserExit;

/// The end of a task, or of `on_start`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TaskEnd {
    /// The user wants to wait for this time.
    Done(Duration),
    /// The user has ended.
    Gone(UserExit),
}

/// What has gone wrong in the current task.
#[derive(Debug, Default)]
pub(crate) struct TaskProblems {
    pub(crate) has_raised: bool,
    pub(crate) has_failed_request: bool,
    /// Why the load generator could not send a request.
    pub(crate) unsent: Option<LoadCause>,
    /// A limit of Hyperscale that a response has exceeded.
    pub(crate) limit: Option<OwnLimit>,
}

/// The numbers of a session's connection pool, and of the CAs that it trusts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct PoolKey {
    pub(crate) pool: u32,
    pub(crate) trust: u32,
}

pub(crate) struct User {
    pub(crate) number: u32,
    pub(crate) class: Rc<UserClass>,
    pub(crate) problems: RefCell<TaskProblems>,
    /// Whether the current task has sent a request.
    pub(crate) has_requested: Cell<bool>,
    /// Its VU waits for Python, which may sleep as long as it likes. Only its requests can stall.
    pub(crate) wait: DeclaredWait,
    end: Cell<Option<TaskEnd>>,
    has_end: Notify,
    idle: RefCell<Vec<(PoolKey, Connections)>>,
}

impl User {
    pub(crate) fn new(number: u32, class: Rc<UserClass>, wait: DeclaredWait) -> Self {
        Self {
            number,
            class,
            problems: RefCell::default(),
            has_requested: Cell::new(false),
            wait,
            end: Cell::new(None),
            has_end: Notify::new(),
            idle: RefCell::default(),
        }
    }

    pub(crate) fn on_end(&self, end: TaskEnd) {
        for (_, connections) in self.idle.borrow_mut().iter_mut() {
            connections.end_turn();
        }
        self.end.set(Some(end));
        self.has_end.notify_one();
    }

    pub(crate) async fn next_end(&self) -> TaskEnd {
        loop {
            match self.end.take() {
                Some(end) => return end,
                None => self.has_end.notified().await,
            }
        }
    }

    /// Concurrent requests of a user each get their own connections.
    pub(crate) fn take_connections(&self, key: PoolKey) -> Connections {
        let mut idle = self.idle.borrow_mut();
        let Some(index) = idle.iter().rposition(|(pool, _)| *pool == key) else {
            return Connections::default();
        };
        let (_, connections) = idle.remove(index);
        connections
    }

    pub(crate) fn keep_connections(&self, key: PoolKey, connections: Connections) {
        let mut idle = self.idle.borrow_mut();
        idle.reserve_exact(1); // Most users never have a second set.
        idle.push((key, connections));
    }

    pub(crate) fn close_pool(&self, pool: u32) {
        for (_, connections) in self.idle.borrow_mut().extract_if(.., |(key, _)| key.pool == pool) {
            connections.close();
        }
    }
}
