//! The HTTP/2 connections to gRPC servers.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use hyperscale_net::{AlpnProtocols, Failure, Origin, TlsOverride};
use hyperscale_protocol::{Answer, Keys, PrepareError, Shared};
use tokio::sync::Mutex;
use url::Url;

use crate::grpc::errors::GrpcStepError;
use crate::http::lifetime::Lifetime;
use crate::http2::{Connection, StreamLimit};
use crate::request_error::RequestError;

const HTTP2: AlpnProtocols = &[b"h2"];

/// A channel for each server.
#[derive(Default)]
pub(crate) struct Channels(RefCell<Vec<(Rc<Server>, Rc<Channel>)>>);

impl fmt::Debug for Channels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channels").finish_non_exhaustive()
    }
}

impl Channels {
    pub(super) fn to(&self, server: &Rc<Server>) -> Rc<Channel> {
        let mut channels = self.0.borrow_mut();
        if let Some((_, known)) = channels.iter().find(|(known, _)| known == server) {
            return Rc::clone(known);
        }

        let channel = Rc::<Channel>::default();
        channels.push((Rc::clone(server), Rc::clone(&channel)));
        channel
    }

    /// Lets the connections to a server close once their streams have ended.
    pub(super) fn disconnect(&self, server: &Server) {
        self.0.borrow_mut().retain(|(known, _)| **known != *server);
    }

    /// Lets the connections that accept no more calls close, and returns whether any others remain.
    pub(crate) fn close_ended(&self) -> bool {
        let mut has_connections = false;
        for (_, channel) in self.0.borrow().iter() {
            let mut connections = channel.connections.borrow_mut();
            connections.retain(|connection| connection.is_usable());
            has_connections |= !connections.is_empty();
        }
        has_connections
    }

    pub(crate) fn clear(&self) {
        self.0.take();
    }
}

/// Calls share connections if they have the same origin, certificates, and client.
#[derive(PartialEq)]
pub(crate) struct Server {
    origin: Origin,
    tls: Option<Rc<TlsOverride>>,
    /// The number of a script's client object within its VU.
    client: Option<u64>,
}

impl Server {
    /// Returns the server of a step, and the parsed `url`.
    pub(super) fn read(keys: &Keys<'_>) -> Result<(Rc<Self>, Url), PrepareError> {
        let text = keys.text("url").unwrap_or_default();
        let url = Url::parse(&text)
            .map_err(|cause| RequestError::InvalidUrl { url: text.as_str().into(), cause })?;
        let is_tls = match url.scheme() {
            "http" => false,
            "https" => true,
            _ => return Err(GrpcStepError::InvalidScheme { url: text }.into()),
        };

        let host = url.host_str().ok_or_else(|| RequestError::MissingHost { url: text.into() })?;
        let origin = Origin {
            is_tls,
            // A URL puts brackets around an IPv6 address.
            host: host.trim_matches(['[', ']']).to_owned(),
            port: url.port_or_known_default().unwrap_or(if is_tls { 443 } else { 80 }),
        };
        let client = keys.0.get("client").and_then(serde_json::Value::as_u64);
        Ok((Rc::new(Self { origin, tls: keys.tls_override()?, client }), url))
    }

    /// Whether both describe their services alike, whichever client asks.
    pub(super) fn has_same_schema(&self, other: &Self) -> bool {
        self.origin == other.origin && self.tls == other.tls
    }
}

/// The connections to a server.
#[derive(Default)]
pub(super) struct Channel {
    connections: RefCell<Vec<Rc<Connection>>>,
    /// Connections are opened one at a time, so waiting calls can use the new one.
    opening: Mutex<()>,
    limit: StreamLimit,
}

impl Channel {
    /// The connection with the fewest calls, if it has room for another.
    pub(super) fn least_loaded(&self) -> Option<Rc<Connection>> {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|connection| connection.is_usable());

        let best = connections.iter().min_by_key(|connection| {
            let (calls, _max) = connection.load();
            calls
        })?;
        let (calls, max) = best.load();
        (calls < max).then(|| Rc::clone(best))
    }

    pub(super) async fn open(
        &self,
        shared: &Shared,
        server: &Server,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let _turn = self.opening.lock().await;
        // Another call may have opened a connection while this one waited for the lock.
        if let Some(connection) = self.least_loaded() {
            return Ok(connection);
        }

        let dialer = shared.dialer.with_tls(server.tls.as_deref());
        let (stream, opened) = dialer.dial(&server.origin, HTTP2).await?;
        answer.trace.opened(opened);

        let connection =
            Rc::new(Connection::new(stream, &shared.scratch, &self.limit, Lifetime::unlimited()));
        self.connections.borrow_mut().push(Rc::clone(&connection));
        Ok(connection)
    }
}
