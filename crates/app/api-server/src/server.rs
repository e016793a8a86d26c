//! Accepts client connections, and closes those that are too slow.
//!
//! Clients can cause errors at any rate, so [`Observer::record_error`] decides which are logged. It
//! returns `held_back`, the number of similar errors that were not logged since the last line.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyperscale_api::Problem;
use hyperscale_node::{ApiCertificate, ClientConnection, Component, GateHandle, Observer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tower_service::Service as _;

use crate::connections::{Busy, Connection, Connections, Opened, Peer};
use crate::counts::Counts;
use crate::limits::Limits;
use crate::operations::OPERATIONS;
use crate::write_timeout::WriteTimeout;

const HEAD_BYTES_MAX: usize = 64 << 10;
/// Delay after a failed `accept`.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The response to a connection beyond the limit.
const TOO_MANY_CONNECTIONS: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
    content-type: application/problem+json\r\ncontent-length: 109\r\nretry-after: 1\r\n\
    connection: close\r\n\r\n\
    {\"type\":\"too-many-connections\",\"status\":503,\"detail\":\"too many connections are open\",\
    \"retry_after_seconds\":1}";

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;
/// The response to a plaintext request at a TLS address.
const NEEDS_TLS: &[u8] = b"HTTP/1.1 400 Bad Request\r\n\
    content-type: application/problem+json\r\ncontent-length: 82\r\nconnection: close\r\n\r\n\
    {\"type\":\"needs-tls\",\"status\":400,\"detail\":\"this gate uses TLS; use https:// here\"}";

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A new connection.
enum Arrival {
    /// It has arrived at the server's own address, and needs a handshake if there is a certificate.
    Direct(TcpStream, Option<ApiCertificate>),
    /// It has arrived at the gate's port for nodes, where its handshake has run.
    HandedOver(Box<ClientConnection>),
}

/// A response body that keeps its connection busy until it is sent.
struct BusyBody {
    body: Body,
    _busy: Busy,
}

impl HttpBody for BusyBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    // `is_end_stream` is not forwarded: hyper would drop the body before all of it is sent.

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// State shared by all connections of a server.
#[derive(Debug)]
pub(crate) struct ServerState {
    pub(crate) limits: Limits,
    pub(crate) counts: Counts,
    pub(crate) observer: Arc<Observer>,
}

impl ServerState {
    pub(crate) fn new(limits: Limits, observer: Arc<Observer>) -> Arc<Self> {
        let counts = Counts::new(OPERATIONS.iter().map(|operation| operation.id));
        Arc::new(Self { limits, counts, observer })
    }
}

/// Increments a gauge until it is dropped.
struct GaugeGuard<'a>(&'a AtomicU64);

impl<'a> GaugeGuard<'a> {
    fn new(count: &'a AtomicU64) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Serves connections until the future is dropped, which closes them. At the connection limit, a
/// new connection displaces an idle one, or is refused if there is none.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<ApiCertificate>,
    gate: Option<&GateHandle>,
    router: Router,
    shared: Arc<ServerState>,
) -> io::Result<()> {
    let connections = Connections::new(shared.limits.connections);
    let mut running = JoinSet::new();

    loop {
        let (arrival, from) = tokio::select! {
            Some(client) = async { Some(gate?.accept_client().await) } => {
                let from = client.from;
                (Arrival::HandedOver(Box::new(client)), from)
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, from)) => (Arrival::Direct(stream, tls.clone()), from),
                Err(error) => {
                    // Most likely out of file descriptors; wait for connections to end.
                    if let Some(held_back) = shared.observer.record_error(Component::Web, "accept", "") {
                        tracing::error!(%error, held_back, "failed to accept a client connection");
                    }
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            },
            Some(ended) = running.join_next() => {
                if let Err(error) = ended
                    && let Some(held_back) = shared.observer.record_error(Component::Web, "panic", "")
                {
                    tracing::error!(%error, held_back, "connection task failed");
                }
                continue;
            }
        };

        let Some(Opened { connection, has_displaced }) = connections.open(from.ip()) else {
            shared.counts.connections_refused.fetch_add(1, Ordering::Relaxed);
            // The server spends no time on an excess connection: it neither waits until it can
            // write, nor runs the handshake that a response over TLS would need.
            if let Arrival::Direct(stream, None) = arrival
                && let Err(error) = stream.try_write(TOO_MANY_CONNECTIONS)
            {
                tracing::debug!(%from, %error, "excess connection already closed");
            }
            continue;
        };
        if has_displaced {
            shared.counts.connections_displaced.fetch_add(1, Ordering::Relaxed);
        }

        let router = router.clone();
        let shared = Arc::clone(&shared);
        running.spawn(
            async move { serve_connection(arrival, from, connection, router, &shared).await },
        );
    }
}

/// Serves a connection until it ends, its first request is overdue, or it is evicted while idle.
async fn serve_connection(
    arrival: Arrival,
    from: SocketAddr,
    connection: Arc<Connection>,
    router: Router,
    shared: &ServerState,
) {
    let _guard = GaugeGuard::new(&shared.counts.connections);
    if let Arrival::Direct(stream, _) = &arrival
        && let Err(error) = stream.set_nodelay(true)
    {
        tracing::debug!(%from, %error, "client already disconnected");
        return;
    }

    // Each request carries this, for rate limits and connection slots.
    let peer = Peer {
        address: from.ip(),
        connection: Arc::clone(&connection),
        is_port_for_nodes: matches!(arrival, Arrival::HandedOver(_)),
    };
    // The TLS handshake counts towards the time for the first request.
    tokio::select! {
        served = serve_http(arrival, peer, router, &shared.limits) => {
            if let Err(failure) = served {
                log_failure(failure, from, &shared.observer);
            }
        }
        () = until_first_request_is_overdue(&connection, shared.limits.head_time) => {
            tracing::debug!(%from, "connection closed without a request");
        }
        () = connection.until_displaced() => {
            tracing::debug!(%from, "idle connection closed to make room for another");
        }
    }
}

/// The layer in which a connection has failed.
enum ConnectionFailure {
    Tls(io::Error),
    Http(hyper::Error),
}

/// Runs the TLS handshake if there is a certificate, and then serves HTTP/1 requests.
async fn serve_http(
    arrival: Arrival,
    peer: Peer,
    router: Router,
    limits: &Limits,
) -> Result<(), ConnectionFailure> {
    let stream: Box<dyn Stream> = match arrival {
        Arrival::Direct(stream, Some(tls)) => {
            match accept_tls(stream, &tls, limits.stall_time).await {
                Ok(Some(stream)) => stream,
                Ok(None) => return Ok(()),
                Err(error) => return Err(ConnectionFailure::Tls(error)),
            }
        }
        Arrival::Direct(stream, None) => Box::new(WriteTimeout::new(stream, limits.stall_time)),
        Arrival::HandedOver(client) => {
            Box::new(WriteTimeout::new(client.stream, limits.stall_time))
        }
    };

    let service = service_fn(move |request| serve_request(request, peer.clone(), router.clone()));
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.idle_time)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    served.await.map_err(ConnectionFailure::Http)
}

/// Returns after `timeout` if no request has arrived by then. Otherwise, it never returns.
async fn until_first_request_is_overdue(connection: &Connection, timeout: Duration) {
    tokio::time::sleep(timeout).await;
    if connection.has_request() {
        std::future::pending::<()>().await;
    }
}

fn log_failure(failure: ConnectionFailure, from: SocketAddr, observer: &Observer) {
    match failure {
        ConnectionFailure::Tls(error) => {
            if let Some(held_back) = observer.record_error(Component::Web, "tls", from.ip()) {
                tracing::info!(%from, %error, held_back, "TLS handshake with a client failed");
            }
        }
        // The client was idle, too slow, or has disconnected, which is not a server error.
        ConnectionFailure::Http(error)
            if error.is_timeout() || error.is_incomplete_message() || error.is_closed() =>
        {
            tracing::debug!(%from, %error, "connection closed");
        }
        ConnectionFailure::Http(error) => {
            if let Some(held_back) = observer.record_error(Component::Web, "connection", from.ip())
            {
                tracing::info!(%from, %error, held_back, "client connection failed");
            }
        }
    }
}

/// Runs the TLS handshake. `None` if the client has left, or got [`NEEDS_TLS`].
async fn accept_tls(
    mut stream: TcpStream,
    tls: &ApiCertificate,
    stall_time: Duration,
) -> io::Result<Option<Box<dyn Stream>>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Ok(None);
    }
    if first == [TLS_HANDSHAKE] {
        return Ok(Some(Box::new(
            tls.acceptor().accept(WriteTimeout::new(stream, stall_time)).await?,
        )));
    }

    stream.write_all(NEEDS_TLS).await?;
    stream.shutdown().await?;
    // A connection that is closed with unread data is reset, and the response may be lost.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(None)
}

async fn serve_request(
    request: Request<Incoming>,
    peer: Peer,
    mut router: Router,
) -> Result<Response, Infallible> {
    // The connection has just been evicted, so a request would be interrupted.
    let Some(busy) = peer.connection.begin() else {
        return Ok(too_many_connections().into_response());
    };
    let mut request = request.map(Body::new);
    request.extensions_mut().insert(peer);
    let response = router.call(request).await?;
    Ok(response.map(|body| Body::new(BusyBody { body, _busy: busy })))
}

/// The error for a request that gets no connection slot.
pub(crate) fn too_many_connections() -> Problem {
    let message = "too many connections are open";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "too-many-connections", message).retry_after(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_responses_are_whole() {
        let needs_tls = "this gate uses TLS; use https:// here";
        let needs_tls = Problem::new(StatusCode::BAD_REQUEST, "needs-tls", needs_tls);
        for (bytes, expected) in
            [(TOO_MANY_CONNECTIONS, too_many_connections()), (NEEDS_TLS, needs_tls)]
        {
            let (head, body) = std::str::from_utf8(bytes).unwrap().split_once("\r\n\r\n").unwrap();

            let length = body.len();
            assert!(head.contains(&format!("content-length: {length}\r\n")), "{length}");
            assert_eq!(serde_json::from_str::<Problem>(body).unwrap(), expected);
        }
    }
}
