//! The state that a virtual user (VU) keeps for one Redis server, or for one node of a cluster.

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin};
use hyperscale_protocol::Watch;
use hyperscale_protocol::contract::Status;

use crate::redis::connection::{Connection, Subscriptions};

pub(super) struct Node {
    pub(super) origin: Origin,
    /// A call takes the connection out. If the call is cancelled, the connection is dropped, so
    /// that the next call cannot read stale replies.
    pub(super) connection: Option<Box<Connection>>,
    /// The subscriptions outlive a connection, so that the next connection can renew them.
    pub(super) subscriptions: Subscriptions,
    /// While there are subscriptions, this counts a disconnect between steps as a failed request.
    pub(super) disconnect_watch: Option<Watch>,
    /// Whether the step's own node has redirected a read to this node despite `READONLY`.
    pub(super) got_redirected_read: bool,
}

impl Node {
    pub(super) const fn new(origin: Origin) -> Self {
        Self {
            origin,
            connection: None,
            subscriptions: Subscriptions::new(),
            disconnect_watch: None,
            got_redirected_read: false,
        }
    }

    /// The status of the transaction on this node.
    pub(super) fn status(&self) -> Status {
        self.connection.as_ref().map_or(Status::None, |connection| connection.status())
    }

    pub(super) fn roll_back(&mut self) {
        if let Some(connection) = &mut self.connection {
            connection.roll_back();
        }
    }

    pub(super) fn end_iteration(&self) {
        if let Some(watch) = &self.disconnect_watch {
            watch.end_iteration(|| self.abnormal_end());
        }
    }

    pub(super) fn disconnect_if_closed(&mut self) {
        if let Some(connection) = &self.connection
            && !connection.is_usable(!self.subscriptions.is_empty())
        {
            self.disconnect();
        }
    }

    /// Drops the connection, and reports if the server had ended its subscriptions.
    pub(super) fn disconnect(&mut self) {
        if let Some(watch) = self.disconnect_watch.take() {
            watch.finish(|| self.abnormal_end());
        }
        self.connection = None;
    }

    /// Every close is abnormal, because servers have no idle timeout for subscribers.
    fn abnormal_end(&self) -> Option<Failure> {
        let message = "the server closed a connection with subscriptions";
        self.connection
            .as_ref()?
            .stream
            .get()
            .has_ended()
            .then(|| Failure::new(Outcome::Reset, message))
    }
}
