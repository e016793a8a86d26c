//! The HTTP/2 and HTTP/3 connections to each origin, owned by one VU or shared by a core.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{AlpnProtocols, Dialer, Failure, Origin, Traffic, VuNetwork};
use hyperscale_protocol::Answer;
use tokio::sync::Mutex;

use crate::http::connection::Connection;
use crate::http::lifetime::Lifetime;
use crate::http::settings::{HttpSettings, HttpVersion};
use crate::http2;
#[cfg(feature = "http3")]
use crate::http3;

const HTTP2: AlpnProtocols = &[b"h2"];
const HTTP2_OR_HTTP1: AlpnProtocols = &[b"h2", b"http/1.1"];

/// The resources of a core that a new connection needs.
#[derive(Clone, Copy)]
pub(super) struct Connector<'a> {
    pub(super) settings: &'a HttpSettings,
    pub(super) dialer: &'a Dialer,
    /// The read buffer that all connections share.
    pub(super) scratch: &'a Rc<RefCell<Box<[u8]>>>,
}

/// A pool for each origin.
#[derive(Debug, Default)]
pub(crate) struct MultiplexedPools(RefCell<Vec<(Rc<Origin>, Rc<MultiplexedPool>)>>);

/// The connections to an origin.
#[derive(Debug, Default)]
pub(super) struct MultiplexedPool {
    /// Whether the server supports only HTTP/1.1.
    pub(super) is_http1_only: Cell<bool>,
    connections: RefCell<Vec<Rc<Multiplexed>>>,
    /// Connections are opened one at a time, so waiting requests can use the new one.
    opening: Mutex<()>,
    stream_limit: http2::StreamLimit,
}

/// A connection that carries several requests at once.
#[derive(Debug)]
pub(super) enum Multiplexed {
    Http2(http2::Connection),
    #[cfg(feature = "http3")]
    Http3(http3::Connection),
}

impl Multiplexed {
    fn is_usable(&self) -> bool {
        match self {
            Self::Http2(connection) => connection.is_usable(),
            #[cfg(feature = "http3")]
            Self::Http3(connection) => connection.is_usable(),
        }
    }

    fn lifetime(&self) -> &Lifetime {
        match self {
            Self::Http2(connection) => &connection.lifetime,
            #[cfg(feature = "http3")]
            Self::Http3(connection) => &connection.lifetime,
        }
    }

    /// Requests in flight, and their limit.
    fn load(&self) -> (usize, usize) {
        match self {
            Self::Http2(connection) => connection.load(),
            #[cfg(feature = "http3")]
            Self::Http3(connection) => connection.load(),
        }
    }

    /// Sends a request and waits for the end of its response.
    pub(super) async fn exchange(
        &self,
        request: &http2::Request,
        answer: &mut Answer<'_>,
    ) -> Result<http2::Reply, Failure> {
        match self {
            Self::Http2(connection) => connection.exchange(request, answer).await,
            // On the heap: it must not make every VU's task larger.
            #[cfg(feature = "http3")]
            Self::Http3(connection) => Box::pin(connection.exchange(request, answer)).await,
        }
    }

    #[cfg(feature = "http3")]
    async fn open_http3(
        Connector { settings, dialer, .. }: Connector<'_>,
        origin: &Origin,
        answer: &Answer<'_>,
    ) -> Result<Self, Failure> {
        let (connection, timings) = http3::Connection::open(dialer, origin, settings).await?;
        answer.trace.opened(timings);
        Ok(Self::Http3(connection))
    }

    #[cfg(not(feature = "http3"))]
    async fn open_http3(_: Connector<'_>, _: &Origin, _: &Answer<'_>) -> Result<Self, Failure> {
        Err(Failure::new(Outcome::Protocol, hyperscale_model::built_without("http3")))
    }
}

/// The result of opening a connection.
pub(super) enum OpenResult {
    Multiplexed(Rc<Multiplexed>),
    /// The server chose HTTP/1.1 on this connection.
    Http1Only(Box<Connection>),
    /// Another request has already found that the server supports only HTTP/1.1.
    KnownHttp1Only,
}

impl MultiplexedPools {
    pub(super) fn for_origin(&self, origin: &Rc<Origin>) -> Rc<MultiplexedPool> {
        let mut pools = self.0.borrow_mut();
        let same = |known: &Rc<Origin>| Rc::ptr_eq(known, origin) || known == origin;
        match pools.iter().find(|(known, _)| same(known)) {
            Some((_, pool)) => Rc::clone(pool),
            None => {
                let pool = Rc::<MultiplexedPool>::default();
                pools.push((Rc::clone(origin), Rc::clone(&pool)));
                pool
            }
        }
    }

    /// Lets the connections that accept no more requests close, and returns whether any others
    /// remain.
    pub(super) fn close_ended(&self) -> bool {
        let mut has_connections = false;
        for (_, pool) in self.0.borrow().iter() {
            let mut connections = pool.connections.borrow_mut();
            connections.retain(|connection| connection.is_usable());
            has_connections |= !connections.is_empty();
        }
        has_connections
    }

    /// Lets all connections close after their requests, and forgets what their servers support.
    pub(super) fn clear(&self) {
        self.0.take();
    }
}

impl MultiplexedPool {
    /// Returns the connection with the fewest requests. Returns `None` if another one should be
    /// opened: there is none, or that connection is at the server's limit and the pool may grow.
    pub(super) fn least_loaded(&self, max_connections: usize) -> Option<Rc<Multiplexed>> {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|connection| connection.is_usable());
        let least_loaded = connections.iter().min_by_key(|connection| connection.load().0)?;
        let (requests, max) = least_loaded.load();
        (requests < max || connections.len() >= max_connections).then(|| Rc::clone(least_loaded))
    }

    /// Sends later requests over HTTP/1.1. The open connections close after their requests.
    pub(super) fn fall_back_to_http1(&self) {
        self.is_http1_only.set(true);
        self.connections.borrow_mut().clear();
    }

    /// Counts the start of a request. If that is the last one, the connection leaves the pool, so that
    /// it closes after its requests. These versions have no `connection: close`.
    pub(super) fn count_request(&self, connection: &Rc<Multiplexed>, closes_connection: bool) {
        let lifetime = connection.lifetime();
        if closes_connection || lifetime.is_next_request_last() {
            self.connections.borrow_mut().retain(|known| !Rc::ptr_eq(known, connection));
        }
        lifetime.count_request();
    }

    /// Opens a connection with the test's version of HTTP, and records its timings in `answer`.
    /// With the version `auto`, the server may choose HTTP/1.1, which the pool then remembers.
    /// `network` has the TLS sessions and the bandwidth limit of the VU that needs the connection.
    pub(super) async fn open(
        &self,
        connector: Connector<'_>,
        origin: &Rc<Origin>,
        answer: &Answer<'_>,
        max_connections: usize,
        network: &VuNetwork,
    ) -> Result<OpenResult, Failure> {
        let Connector { settings, dialer, scratch } = connector;

        // Another request may have opened a connection while this one waited for the lock.
        let _opening = self.opening.lock().await;
        if let Some(connection) = self.least_loaded(max_connections) {
            return Ok(OpenResult::Multiplexed(connection));
        }
        if self.is_http1_only.get() {
            return Ok(OpenResult::KnownHttp1Only);
        }

        if settings.version == HttpVersion::V3 {
            if !origin.is_tls {
                return Err(Failure::new(Outcome::Protocol, "HTTP/3 needs `https://`"));
            }
            // HTTP/3 does not use `network`, because it neither resumes sessions nor limits
            // bandwidth.
            return Ok(self.add(Multiplexed::open_http3(connector, origin, answer).await?));
        }

        let requires_http2 = settings.version == HttpVersion::V2;
        let offer = if requires_http2 { HTTP2 } else { HTTP2_OR_HTTP1 };
        // The TLS handshake offers these protocols (ALPN). With `Traffic::Web`, the connection
        // passes any proxy through a tunnel.
        let (stream, timings) = dialer.dial_for(origin, Traffic::Web, offer, Some(network)).await?;
        answer.trace.opened(timings);
        let lifetime = Lifetime::new(settings);

        // Without TLS there is no negotiation. Such origins get here only if the test requires
        // HTTP/2.
        if !origin.is_tls || stream.alpn() == Some(HTTP2[0]) {
            // The pool's connections share `stream_limit`, so that a new one knows the server's
            // limit of concurrent streams before its own settings arrive.
            let connection = http2::Connection::new(stream, scratch, &self.stream_limit, lifetime);
            return Ok(self.add(Multiplexed::Http2(connection)));
        }
        if requires_http2 {
            let message = "the server does not offer HTTP/2";
            return Err(Failure::new(Outcome::Protocol, message));
        }
        self.is_http1_only.set(true);
        Ok(OpenResult::Http1Only(Box::new(Connection::with_lifetime(stream, origin, lifetime))))
    }

    fn add(&self, connection: Multiplexed) -> OpenResult {
        let connection = Rc::new(connection);
        self.connections.borrow_mut().push(Rc::clone(&connection));
        OpenResult::Multiplexed(connection)
    }
}
