//! The HTTP client for everything that is not load: gates, Kubernetes, and metrics backends.
//!
//! Most of this traffic is rare, so [`send`] gives each request a connection of its own. Metrics are
//! sent every second, on a [`ReusableConnection`].

use std::error::Error;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::header::{DATE, RETRY_AFTER};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use hyperscale_model::Outcome;
use hyperscale_plan::{Secrets, Tls};

use crate::failure::Failure;
use crate::retry_after::parse_retry_after;
use crate::stream::{self, Origin, Stream};
use crate::tls::TlsConfigError;
use crate::{clock, happy_eyeballs, tls};

/// Time limit for the TCP connection, and again for the TLS handshake.
const OPEN_WITHIN: Duration = Duration::from_secs(10);

/// Connects to the first address of a server that responds. Unlike a [`Dialer`](crate::Dialer),
/// this works in tasks that move between threads.
///
/// # Errors
///
/// With the outcome `dns`, `connect`, or `tls`.
pub async fn connect(origin: &Origin, settings: &Tls) -> Result<Stream, Failure> {
    let connector = if origin.is_tls {
        Some(tls::connector(settings, &Secrets::default()).map_err(TlsConfigError::into_failure)?)
    } else {
        None
    };

    let found = tokio::net::lookup_host((origin.host.as_str(), origin.port)).await;
    let addresses: Vec<_> =
        found.map_err(|error| Failure::new(Outcome::Dns, error.to_string()))?.collect();

    let start = clock::now();
    let stream =
        happy_eyeballs::first_connection(&addresses, OPEN_WITHIN, |to| stream::connect(to, None))
            .await?;
    let secured = Stream::Tcp(stream).secure(start, connector.as_ref(), &origin.host, OPEN_WITHIN);
    secured.await.map(|(stream, _)| stream)
}

/// Sends a request with HTTP/1.1. The connection closes when the response is dropped.
///
/// # Errors
///
/// If the connection fails before the head of the response has arrived.
pub async fn send(stream: Stream, request: Request<Bytes>) -> hyper::Result<Response<Incoming>> {
    ReusableConnection::open(stream).await?.send(request).await
}

/// An HTTP/1.1 connection for one request after another.
#[derive(Debug)]
pub struct ReusableConnection(hyper::client::conn::http1::SendRequest<Full<Bytes>>);

impl ReusableConnection {
    /// Starts the task that does the I/O. It ends when this value and its response are dropped.
    ///
    /// # Errors
    ///
    /// If the connection has failed.
    pub async fn open(stream: Stream) -> hyper::Result<Self> {
        let (sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // A failure of the connection also fails the request, or the reading of the body.
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    /// Waits for the previous exchange to end, and returns whether the connection is still open.
    pub async fn is_ready(&mut self) -> bool {
        self.0.ready().await.is_ok()
    }

    /// Sends a request.
    ///
    /// # Errors
    ///
    /// If the connection fails before the head of the response has arrived.
    /// [`hyper::Error::is_canceled`] means that no part of the request was written.
    pub async fn send(&mut self, request: Request<Bytes>) -> hyper::Result<Response<Incoming>> {
        self.0.send_request(request.map(Full::new)).await
    }
}

/// Reads a whole body.
///
/// # Errors
///
/// If it has more than `bytes_max` bytes, or the connection fails.
pub async fn read(body: Incoming, bytes_max: usize) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    Ok(Limited::new(body, bytes_max).collect().await?.to_bytes())
}

/// The delay that `retry-after` asks for.
#[must_use]
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    // A value that is not ASCII is invalid, and counts as absent like any other invalid value.
    let header = |name| headers.get(name)?.to_str().ok();
    parse_retry_after(header(RETRY_AFTER)?, header(DATE))
}
