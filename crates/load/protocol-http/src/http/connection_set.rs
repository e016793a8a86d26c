//! The open connections of one simulated client, such as a browser.
//!
//! A VU shares its set with its parallel branches. An HTTP/1.1 connection leaves the set for each
//! request, and returns only if another request may follow. A request that fails, is cancelled, or
//! ends its connection therefore closes the connection at once, by dropping it. The core's
//! [sweep](hyperscale_net::Sweep) closes the connections that end while they are in the set.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Sweep, Visits, start_sweeping};
use hyperscale_protocol::VuContext;

use crate::grpc::channel::Channels;
use crate::http::connection::Connection;
use crate::http::multiplexed::MultiplexedPools;
use crate::http::request::PreparedRequest;

/// The most idle HTTP/1.1 connections that a set keeps.
#[derive(Debug, Clone, Copy)]
pub struct IdleLimits {
    /// The limit for all origins together.
    pub total: usize,
    /// The limit for each origin.
    pub per_origin: usize,
}

impl IdleLimits {
    pub(crate) const NONE: Self = Self { total: usize::MAX, per_origin: usize::MAX };
}

/// The connections of a VU, of a turn under an arrival rate, or of a core's pool.
#[derive(Debug, Default)]
pub(crate) struct ConnectionSet {
    /// Idle HTTP/1.1 connections, the most recently used last. Boxes make them cheap to move.
    #[expect(clippy::vec_box, reason = "each request moves a connection out and back in")]
    http1: RefCell<Vec<Box<Connection>>>,
    pub(super) multiplexed: MultiplexedPools,
    pub(crate) grpc: Channels,
    /// Present while the sweep knows this set.
    visits: RefCell<Option<Visits>>,
}

impl ConnectionSet {
    /// The set on which the calls of a VU go out.
    pub(crate) fn of<'a>(vu: VuContext<'a>) -> Result<&'a Rc<Self>, Failure> {
        let connections = vu.http_connections.downcast_ref();
        connections.ok_or_else(|| Failure::new(Outcome::Protocol, "there is no HTTP client"))
    }

    /// Takes the most recently used HTTP/1.1 connection on which a request can go out now.
    #[inline]
    pub(super) fn take_http1(&self, request: &PreparedRequest) -> Option<Box<Connection>> {
        let mut idle = self.http1.borrow_mut();
        loop {
            let index = idle.iter().rposition(|connection| connection.serves(request))?;
            let connection = if index + 1 == idle.len() { idle.pop()? } else { idle.remove(index) };

            // Only a request that cannot be resent is worth a system call to detect a close.
            let has_ended =
                connection.has_ended() || (!request.is_safe() && connection.is_closed());
            if !has_ended {
                return Some(connection);
            }
        }
    }

    /// Keeps the HTTP/1.1 connection of a request for later ones.
    #[inline]
    pub(super) fn keep_http1(
        self: &Rc<Self>,
        connection: Box<Connection>,
        request: &PreparedRequest,
        limits: IdleLimits,
    ) {
        let mut idle = self.http1.borrow_mut();
        if idle.len() >= limits.total.min(limits.per_origin) {
            make_room(&mut idle, request, limits);
        }
        if idle.capacity() == 0 {
            idle.reserve_exact(1); // Most VUs never have a second one.
        }
        // The client that has serialized a request would notice a close only at its next request.
        let needs_sweep = !request.is_verbatim || connection.lifetime.has_time_limit();
        idle.push(connection);

        if needs_sweep {
            self.sweep_from_now();
        }
    }

    /// Has the sweep visit this set, for as long as the set has connections.
    #[inline]
    pub(crate) fn sweep_from_now(self: &Rc<Self>) {
        let mut visits = self.visits.borrow_mut();
        visits.get_or_insert_with(|| start_sweeping(Rc::<Self>::downgrade(self))).resume();
    }

    /// Closes the HTTP connections. Those of HTTP/2 and HTTP/3 finish their requests first.
    pub(crate) fn close_http(&self) {
        self.http1.take();
        self.multiplexed.clear();
    }

    /// Closes the connections of gRPC too.
    pub(crate) fn close(&self) {
        self.close_http();
        self.grpc.clear();
    }
}

impl Sweep for ConnectionSet {
    fn close_ended(&self) -> bool {
        let mut http1 = self.http1.borrow_mut();
        http1.extract_if(.., |connection| connection.has_ended()).for_each(|ended| ended.close());
        let has_multiplexed = self.multiplexed.close_ended();
        let has_grpc = self.grpc.close_ended();

        if has_multiplexed || has_grpc {
            return true;
        }
        if http1.is_empty() {
            self.visits.take();
            return false;
        }

        // Without a time limit, only the server can end an idle connection.
        if !http1.iter().any(|connection| connection.lifetime.has_time_limit())
            && let Some(visits) = &*self.visits.borrow()
        {
            visits.suspend_until_input(http1.iter().map(|connection| connection.stream()));
        }
        true
    }
}

/// Closes the least recently used connection, if another one for this request would exceed a limit.
#[cold]
#[expect(clippy::vec_box, reason = "the set stores boxes")]
fn make_room(idle: &mut Vec<Box<Connection>>, request: &PreparedRequest, limits: IdleLimits) {
    let of_origin = || (0..idle.len()).filter(|&index| idle[index].origin == request.origin);

    if of_origin().count() >= limits.per_origin
        && let Some(oldest) = of_origin().next()
    {
        idle.remove(oldest);
    } else if idle.len() >= limits.total && !idle.is_empty() {
        idle.remove(0);
    }
}
