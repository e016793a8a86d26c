//! Keeps a connection between two requests.

use std::time::Duration;

use tokio::time::Instant;

/// A place for one connection. A request takes the connection out, so an error or a timeout closes
/// it.
pub(super) struct IdleSlot<C> {
    connection: Option<C>,
    idle_since: Instant,
    idle_max: Duration,
    /// Whether the current request was written to a connection from this slot.
    pub(super) is_reused: bool,
}

impl<C> IdleSlot<C> {
    pub(super) fn new(idle_max: Duration) -> Self {
        Self { connection: None, idle_since: Instant::now(), idle_max, is_reused: false }
    }

    /// Starts a request. Returns the connection, unless it has been idle for too long.
    pub(super) fn take(&mut self) -> Option<C> {
        self.is_reused = false;
        self.connection.take().filter(|_| self.idle_since.elapsed() < self.idle_max)
    }

    pub(super) fn put(&mut self, connection: C) {
        self.connection = Some(connection);
        self.idle_since = Instant::now();
    }
}
