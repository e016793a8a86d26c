//! Stops queries whose calls were dropped. Otherwise the server would keep running them and
//! holding their locks, while the virtual users (VUs) send more.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::{Failure, SweptStream};
use hyperscale_protocol::wire::{Wire, refused};
use hyperscale_protocol::{Shared, Trace};
use tokio::sync::mpsc::{Sender, channel};

use crate::sql::connect::OpenConnection;
use crate::sql::connection::Connection;
use crate::sql::query::Query;
use crate::sql::rows::Rows;
use crate::sql::server::Server;

const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);
/// A core has fewer connections than this, so the queue is never full.
const QUEUE_LENGTH_MAX: usize = 1 << 20;

/// Passes connections to a background task that cancels their queries. A `Drop` implementation
/// cannot start a task itself, because the runtime may be shutting down.
#[derive(Clone)]
pub(crate) struct Canceller {
    queue: Rc<Sender<Box<OpenConnection>>>,
}

impl Canceller {
    /// Starts the task. It outlives the VUs, so that it also cancels the queries that are
    /// interrupted when a test stops.
    pub(super) fn start() -> Self {
        let (sender, mut queue) = channel(QUEUE_LENGTH_MAX);
        tokio::task::spawn_local(async move {
            while let Some(open) = queue.recv().await {
                tokio::task::spawn_local(async move {
                    match tokio::time::timeout(CANCEL_TIMEOUT, cancel(open)).await {
                        Ok(Ok(())) => {}
                        Ok(Err(failure)) => {
                            tracing::debug!(why = failure.message, "cannot cancel a query")
                        }
                        Err(_elapsed) => tracing::debug!("cannot cancel a query in time"),
                    }
                });
            }
        });
        Self { queue: Rc::new(sender) }
    }
}

/// Owns a connection while it runs a query. Take the connection out when the query has ended.
pub(super) struct CancelOnDrop<'a> {
    pub(super) open: Option<Box<OpenConnection>>,
    pub(super) canceller: &'a Canceller,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(open) = self.open.take()
            && self.canceller.queue.try_send(open).is_err()
        {
            tracing::debug!("cannot cancel a query, because the core is ending");
        }
    }
}

/// Connects to the IP address of `old`. The host name may lead to several servers, and on another
/// server, the same ID would belong to an unrelated session.
async fn connect_to_same_peer(
    old: &SweptStream,
    server: &Server,
    shared: &Shared,
) -> Result<Wire, Failure> {
    let addresses = old.get().local_address().zip(old.get().peer().address);
    let (local, peer) = match addresses {
        Some(addresses) if !old.get().has_ended() => addresses,
        _ => return Err(refused("its connection has ended")),
    };

    let host = server.options.address.as_ref().unwrap_or(&server.url.origin.host);
    let stream =
        shared.dialer.dial_same_peer(host, server.url.origin.port, local.ip(), peer.ip()).await?;
    Ok(Wire::new(stream, shared))
}

/// Cancels the running query over a second connection, because the first one is busy.
async fn cancel(open: Box<OpenConnection>) -> Result<(), Failure> {
    let OpenConnection { mut connection, server, shared } = *open;
    let wire = connect_to_same_peer(&connection.wire().stream, &server, &shared).await?;

    match connection {
        // A pooler finds the query by the old connection, so that stays open.
        Connection::Postgres(old) => old.cancel(wire, &server).await,
        Connection::MySql(old) => {
            // `KILL QUERY` would let the later statements of the query run.
            let kill = Query::plain(format!("KILL {}", old.id));
            drop(old);

            let trace = &Trace::default();
            let mut new = Connection::log_in(wire, &server, trace).await?;
            let error = new.run(&kill, &mut Rows::count_only(), trace).await?;
            let quit = new.quit_message();
            new.wire().send(quit, trace).await?;
            error.map_or(Ok(()), |error| Err(refused(error.message)))
        }
    }
}
