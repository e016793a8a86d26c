//! Stops queries whose calls were dropped. The server would else go on with them, and hold their
//! locks, while their VUs send more.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::{Failure, Stream};
use hyperscale_protocol::wire::{Wire, refused};
use hyperscale_protocol::{Shared, Trace};
use tokio::sync::mpsc::{Sender, channel};

use crate::sql::connection::Connection;
use crate::sql::query::{Query, Server};
use crate::sql::rows::Rows;

const CANCEL_MAX: Duration = Duration::from_secs(5);
/// More than a core has connections.
const WAITING_MAX: usize = 1 << 20;

/// A connection that has logged in.
pub(super) struct Open {
    pub(super) connection: Connection,
    /// With the host that was reached.
    pub(super) server: Server,
    /// With the authorities that the URL names.
    pub(super) shared: Shared,
}

/// The queue of a core's task that cancels. A drop cannot start a task: the runtime may be ending.
#[derive(Clone)]
pub(crate) struct Canceller(Rc<Sender<Box<Open>>>);

impl Canceller {
    /// The task outlives the attempt, so that it also cancels the queries that a stop has cut.
    pub(super) fn start() -> Self {
        let (sender, mut queue) = channel(WAITING_MAX);
        tokio::task::spawn_local(async move {
            while let Some(open) = queue.recv().await {
                tokio::task::spawn_local(async move {
                    match tokio::time::timeout(CANCEL_MAX, cancel(open)).await {
                        Ok(Ok(())) => {}
                        Ok(Err(failure)) => {
                            tracing::debug!(why = failure.message, "cannot cancel a query")
                        }
                        Err(_late) => tracing::debug!("cannot cancel a query in time"),
                    }
                });
            }
        });
        Self(Rc::new(sender))
    }
}

/// A connection with a query. If this is dropped while it still has it, the query is cancelled.
pub(super) struct Running<'a>(pub(super) Option<Box<Open>>, pub(super) &'a Canceller);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if self.0.take().is_some_and(|open| self.1.0.try_send(open).is_err()) {
            tracing::debug!("cannot cancel a query, because the core is ending");
        }
    }
}

/// A connection to the same address. Another server would know the ID as that of another session.
async fn beside(old: &Stream, server: &Server, shared: &Shared) -> Result<Wire, Failure> {
    let addresses = old.local_address().zip(old.peer().address).filter(|_| !old.has_ended());
    let (local, peer) = addresses.ok_or_else(|| refused("its connection has ended"))?;
    let host = server.options.address.as_ref().unwrap_or(&server.url.origin.host);
    let stream =
        shared.dialer.dial_same_peer(host, server.url.origin.port, local.ip(), peer.ip()).await?;
    Ok(Wire::new(stream, shared))
}

async fn cancel(open: Box<Open>) -> Result<(), Failure> {
    let Open { mut connection, server, shared } = *open;
    let wire = beside(&connection.wire().0.stream, &server, &shared).await?;
    match connection {
        // A pool finds the query by the old connection, so that stays open.
        Connection::Postgres(old) => old.cancel(wire, &server).await,
        Connection::MySql(old) => {
            // `KILL QUERY` would let the later statements of the query run.
            let (kill, trace) = (Query::plain(format!("KILL {}", old.id)), &Trace::default());
            drop(old);
            let mut new = Connection::log_in(wire, &server, trace).await?;
            let error = new.run(&kill, &mut Rows::new(None), trace).await?;
            let (wire, goodbye) = new.wire();
            wire.send(goodbye, trace).await?;
            error.map_or(Ok(()), |error| Err(refused(error.message)))
        }
    }
}
