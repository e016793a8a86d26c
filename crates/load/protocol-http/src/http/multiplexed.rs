//! The HTTP/2 and HTTP/3 connections to each origin, owned by one VU or shared by a core.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use hyperscale_model::Outcome;
use hyperscale_net::{AlpnProtocols, Dialer, Failure, Origin, Traffic, VuNetwork};
use hyperscale_protocol::Answer;
use tokio::sync::Mutex;

use crate::http::connection::Connection;
use crate::http::settings::{HttpSettings, HttpVersion};
use crate::http2;
#[cfg(feature = "http3")]
use crate::http3;

const HTTP2: AlpnProtocols = &[b"h2"];
const BOTH: AlpnProtocols = &[b"h2", b"http/1.1"];

type Scratch = Rc<RefCell<Box<[u8]>>>;

#[derive(Debug, Default)]
pub(crate) struct Lanes(RefCell<Vec<(Rc<Origin>, Rc<Lane>)>>);

/// The connections to an origin.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// Whether the server supports only HTTP/1.1.
    pub(super) is_http1_only: Cell<bool>,
    connections: RefCell<Vec<Rc<Multiplexed>>>,
    /// Connections are opened one at a time, so waiting requests can use the new one.
    opening: Mutex<()>,
    limit: http2::StreamLimit,
}

/// A connection that carries several requests at once.
#[derive(Debug)]
pub(super) enum Multiplexed {
    Http2(http2::Connection),
    #[cfg(feature = "http3")]
    Http3(http3::Connection),
}

impl Multiplexed {
    fn is_usable(&self, settings: &HttpSettings) -> bool {
        match self {
            Self::Http2(connection) => connection.is_usable(settings),
            #[cfg(feature = "http3")]
            Self::Http3(connection) => connection.is_usable(settings),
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
    async fn http3(dialer: &Dialer, origin: &Origin, answer: &Answer<'_>) -> Result<Self, Failure> {
        let (connection, opened) = http3::Connection::open(dialer, origin).await?;
        answer.trace.opened(opened);
        Ok(Self::Http3(connection))
    }

    #[cfg(not(feature = "http3"))]
    async fn http3(_: &Dialer, _: &Origin, _: &Answer<'_>) -> Result<Self, Failure> {
        let message = "this worker was built without HTTP/3 (`--features http3`)";
        Err(Failure::new(Outcome::Protocol, message))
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

impl Lanes {
    pub(super) fn of(&self, origin: &Rc<Origin>) -> Rc<Lane> {
        let mut lanes = self.0.borrow_mut();
        let same = |known: &Rc<Origin>| Rc::ptr_eq(known, origin) || known == origin;
        match lanes.iter().find(|(known, _)| same(known)) {
            Some((_, lane)) => Rc::clone(lane),
            None => {
                let lane = Rc::<Lane>::default();
                lanes.push((Rc::clone(origin), Rc::clone(&lane)));
                lane
            }
        }
    }
}

impl Lane {
    /// The connection with the fewest requests; `None` if another one should be opened.
    pub(super) fn best(&self, settings: &HttpSettings, size: usize) -> Option<Rc<Multiplexed>> {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|connection| connection.is_usable(settings));
        let best = connections.iter().min_by_key(|connection| connection.load().0)?;
        let (requests, max) = best.load();
        (requests < max || connections.len() >= size).then(|| Rc::clone(best))
    }

    /// Lets a connection close after its requests.
    pub(super) fn retire(&self, connection: &Rc<Multiplexed>) {
        self.connections.borrow_mut().retain(|known| !Rc::ptr_eq(known, connection));
    }

    pub(super) async fn open(
        &self,
        (settings, dialer, scratch): (&HttpSettings, &Dialer, &Scratch),
        origin: &Rc<Origin>,
        answer: &Answer<'_>,
        size: usize,
        network: &VuNetwork,
    ) -> Result<OpenResult, Failure> {
        let _turn = self.opening.lock().await;
        if let Some(connection) = self.best(settings, size) {
            return Ok(OpenResult::Multiplexed(connection));
        }
        if self.is_http1_only.get() {
            return Ok(OpenResult::KnownHttp1Only);
        }
        if settings.version == HttpVersion::V3 {
            if !origin.is_tls {
                return Err(Failure::new(Outcome::Protocol, "HTTP/3 needs `https://`"));
            }
            let connection = Rc::new(Multiplexed::http3(dialer, origin, answer).await?);
            self.connections.borrow_mut().push(Rc::clone(&connection));
            return Ok(OpenResult::Multiplexed(connection));
        }
        let is_forced = settings.version == HttpVersion::V2;
        let offer = if is_forced { HTTP2 } else { BOTH };
        let (stream, opened) = dialer.dial_for(origin, Traffic::Web, offer, Some(network)).await?;
        answer.trace.opened(opened);
        if !origin.is_tls || stream.alpn() == Some(HTTP2[0]) {
            let connection = http2::Connection::new(stream, scratch, &self.limit);
            let connection = Rc::new(Multiplexed::Http2(connection));
            self.connections.borrow_mut().push(Rc::clone(&connection));
            return Ok(OpenResult::Multiplexed(connection));
        }
        if is_forced {
            let message = "the server does not offer HTTP/2";
            return Err(Failure::new(Outcome::Protocol, message));
        }
        self.is_http1_only.set(true);
        Ok(OpenResult::Http1Only(Box::new(Connection::new(stream, origin))))
    }
}
