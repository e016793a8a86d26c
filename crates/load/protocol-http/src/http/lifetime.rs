//! The test's limits on the reuse of a connection, for every version of HTTP.

use std::cell::Cell;
use std::time::{Duration, Instant};

use hyperscale_net::clock;
use hyperscale_protocol::Trace;

use crate::http::settings::HttpSettings;

/// Tracks how much longer a connection may be used.
#[derive(Debug)]
pub(crate) struct Lifetime {
    requests_left: Cell<u64>,
    /// The instant at which the connection reaches its maximum age.
    too_old_at: Option<Instant>,
    idle_max: Option<Duration>,
    /// The end of the last exchange, or else the opening of the connection.
    idle_since: Cell<Instant>,
}

impl Lifetime {
    /// Starts the lifetime of a connection that was just opened.
    pub(crate) fn new(settings: &HttpSettings) -> Self {
        let now = clock::now();
        Self {
            requests_left: Cell::new(settings.max_requests.unwrap_or(u64::MAX)),
            too_old_at: settings.max_age.and_then(|age| now.checked_add(age)),
            idle_max: settings.idle,
            idle_since: Cell::new(now),
        }
    }

    /// Starts the lifetime of a connection to which the test's limits do not apply.
    pub(crate) fn unlimited() -> Self {
        Self::new(&HttpSettings::default())
    }

    /// Counts the start of a request.
    #[inline]
    pub(crate) fn count_request(&self) {
        self.requests_left.set(self.requests_left.get().saturating_sub(1));
    }

    pub(crate) const fn has_time_limit(&self) -> bool {
        self.too_old_at.is_some() || self.idle_max.is_some()
    }

    /// Whether no further request may follow the next one.
    pub(crate) fn is_next_request_last(&self) -> bool {
        self.requests_left.get() <= 1
    }

    #[inline]
    pub(crate) fn start_idle_time(&self) {
        self.idle_since.set(clock::now());
    }

    /// Returns a guard that starts the idle time when it is dropped. This covers requests that time
    /// out, on a connection that survives them.
    pub(crate) const fn busy_until_dropped(&self) -> Busy<'_> {
        Busy(self)
    }

    /// Records that a request has lost the connection before any response, which it may have done
    /// because the connection had been idle.
    #[cold]
    pub(crate) fn note_loss(&self, trace: &Trace) {
        trace.rare().lost_after_idling_since.set(Some(self.idle_since.get()));
    }

    /// Whether the connection has reached a limit. `is_idle` says that it carries no request now.
    /// The clock is read only if the test limits a time.
    #[inline]
    pub(crate) fn is_over(&self, is_idle: bool) -> bool {
        let is_too_old = || self.too_old_at.is_some_and(|at| clock::now() >= at);
        let is_idle_too_long =
            || self.idle_max.is_some_and(|max| clock::now() - self.idle_since.get() >= max);

        self.requests_left.get() == 0 || is_too_old() || (is_idle && is_idle_too_long())
    }
}

/// See [`Lifetime::busy_until_dropped`].
pub(crate) struct Busy<'a>(&'a Lifetime);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.start_idle_time();
    }
}
