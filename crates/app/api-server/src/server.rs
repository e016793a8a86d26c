//! Accepts client connections, and closes those that are too slow.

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
use hyperscale_node::{ApiCertificate, Component, Observer};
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
const FULL: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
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

/// Serves connections until the future is dropped, which closes them.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<ApiCertificate>,
    router: Router,
    shared: Arc<ServerState>,
) -> io::Result<()> {
    let connections = Connections::new(shared.limits.connections);
    let mut running = JoinSet::new();
    loop {
        let (stream, from) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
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
        match connections.open(from.ip()) {
            Some(Opened { connection, has_displaced }) => {
                if has_displaced {
                    shared.counts.connections_displaced.fetch_add(1, Ordering::Relaxed);
                }
                let (router, shared) = (router.clone(), Arc::clone(&shared));
                let tls = tls.clone();
                running.spawn(async move {
                    serve_connection(stream, tls, from, connection, router, &shared).await
                });
            }
            None => {
                shared.counts.connections_refused.fetch_add(1, Ordering::Relaxed);
                // Best effort: the server does not wait for an excess connection.
                if tls.is_none()
                    && let Err(error) = stream.try_write(FULL)
                {
                    tracing::debug!(%from, %error, "excess connection already closed");
                }
            }
        }
    }
}

async fn serve_connection(
    stream: TcpStream,
    tls: Option<ApiCertificate>,
    from: SocketAddr,
    connection: Arc<Connection>,
    router: Router,
    shared: &ServerState,
) {
    let _guard = GaugeGuard::new(&shared.counts.connections);
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%from, %error, "client already disconnected");
        return;
    }
    let Limits { stall_time, idle_time, .. } = shared.limits;
    let has_tls = tls.is_some();
    let peer = Peer { address: from.ip(), connection: Arc::clone(&connection), has_tls };
    let service = service_fn(move |request| serve_request(request, peer.clone(), router.clone()));
    // The handshake counts towards the time for the first request.
    let served = async {
        let stream = match &tls {
            Some(tls) => accept_tls(stream, tls, stall_time).await?,
            None => Some(Box::new(WriteTimeout::new(stream, stall_time)) as Box<dyn Stream>),
        };
        let Some(stream) = stream else { return io::Result::Ok(Ok(())) };
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(idle_time)
            .max_buf_size(HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(stream), service);
        Ok(served.await)
    };
    let is_silent = async {
        tokio::time::sleep(shared.limits.head_time).await;
        if connection.has_request() {
            std::future::pending::<()>().await;
        }
    };
    let served = tokio::select! {
        served = served => match served {
            Ok(served) => served,
            Err(error) => {
                if let Some(held_back) = shared.observer.record_error(Component::Web, "tls", from.ip()) {
                    tracing::info!(%from, %error, held_back, "TLS handshake with a client failed");
                }
                return;
            }
        },
        () = is_silent => {
            tracing::debug!(%from, "connection closed without a request");
            return;
        }
        () = connection.until_displaced() => {
            tracing::debug!(%from, "idle connection closed to make room for another");
            return;
        }
    };
    match served {
        Ok(()) => {}
        // The client was idle, too slow, or has disconnected, which is not a server error.
        Err(error) if error.is_timeout() || error.is_incomplete_message() || error.is_closed() => {
            tracing::debug!(%from, %error, "connection closed");
        }
        Err(error) => {
            if let Some(held_back) =
                shared.observer.record_error(Component::Web, "connection", from.ip())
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
    let Some(busy) = peer.connection.begin() else { return Ok(too_many().into_response()) };
    let mut request = request.map(Body::new);
    request.extensions_mut().insert(peer);
    let response = router.call(request).await?;
    Ok(response.map(|body| Body::new(BusyBody { body, _busy: busy })))
}

/// The error for a request that gets no connection slot.
pub(crate) fn too_many() -> Problem {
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
        for (bytes, expected) in [(FULL, too_many()), (NEEDS_TLS, needs_tls)] {
            let (head, body) = std::str::from_utf8(bytes).unwrap().split_once("\r\n\r\n").unwrap();

            let length = body.len();
            assert!(head.contains(&format!("content-length: {length}\r\n")), "{length}");
            assert_eq!(serde_json::from_str::<Problem>(body).unwrap(), expected);
        }
    }
}
