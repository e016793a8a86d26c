//! The engine's state of one user in Python. It outlives its VU while `on_stop` runs.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_engine::Connections;
use hyperscale_engine::DeclaredWait;
use hyperscale_metrics::{LoadCause, OwnLimit};
use tokio::sync::Notify;

use crate::class::Class;
use crate::frames::Leaving;

/// The end of a task, or of `on_start`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TaskEnd {
    /// The user wants to wait for this time.
    Done(Duration),
    /// The user has ended.
    Gone(Leaving),
}

/// What has gone wrong in the current task.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    pub(crate) has_raised: bool,
    pub(crate) has_failed_request: bool,
    pub(crate) unsent: Option<LoadCause>,
    pub(crate) limit: Option<OwnLimit>,
}

/// The numbers of a session's connection pool, and of the authorities that it trusts.
pub(crate) type PoolKey = (u32, u32);

pub(crate) struct User {
    pub(crate) number: u32,
    pub(crate) class: Rc<Class>,
    pub(crate) troubles: RefCell<Troubles>,
    /// Whether the current task has sent a request.
    pub(crate) has_requested: Cell<bool>,
    /// Its VU waits for Python, which may sleep as long as it likes. Only its requests can stall.
    pub(crate) wait: DeclaredWait,
    end: Cell<Option<TaskEnd>>,
    has_end: Notify,
    idle: RefCell<Vec<(PoolKey, Connections)>>,
}

impl User {
    pub(crate) fn new(number: u32, class: Rc<Class>, wait: DeclaredWait) -> Self {
        Self {
            number,
            class,
            troubles: RefCell::default(),
            has_requested: Cell::new(false),
            wait,
            end: Cell::new(None),
            has_end: Notify::new(),
            idle: RefCell::default(),
        }
    }

    pub(crate) fn on_end(&self, end: TaskEnd) {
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
        idle.iter().rposition(|it| it.0 == key).map(|at| idle.remove(at).1).unwrap_or_default()
    }

    pub(crate) fn keep_connections(&self, key: PoolKey, connections: Connections) {
        let mut idle = self.idle.borrow_mut();
        idle.reserve_exact(1); // Most users never have a second set.
        idle.push((key, connections));
    }

    pub(crate) fn close_pool(&self, pool: u32) {
        self.idle.borrow_mut().retain(|(key, _)| key.0 != pool);
    }
}
