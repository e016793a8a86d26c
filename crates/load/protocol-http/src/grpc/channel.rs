//! The HTTP/2 connections to gRPC servers. They belong to the same [`ConnectionSet`] as those of HTTP
//! requests, so a load balancer sees as many clients.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use hyperscale_net::{AlpnProtocols, Failure, Origin, TlsOverride};
use hyperscale_protocol::{Answer, Keys, PrepareError, Shared};
use prost_reflect::DescriptorPool;
use tokio::sync::Mutex;
use url::Url;

use crate::grpc::errors::GrpcStepError;
use crate::http::connection_set::ConnectionSet;
use crate::http::lifetime::Lifetime;
use crate::http2::{Connection, StreamLimit};
use crate::request_error::RequestError;

const HTTP2: AlpnProtocols = &[b"h2"];

/// State that all VUs on one CPU core share.
pub(crate) struct Core {
    shared: Shared,
    pub(super) reflected: Mutex<Vec<ReflectedService>>,
}

/// The schema that a server has sent for one of its services.
pub(super) struct ReflectedService {
    pub(super) server: Rc<Server>,
    pub(super) name: String,
    pub(super) pool: DescriptorPool,
}

impl Core {
    pub(super) fn new(shared: &Shared) -> Self {
        Self { shared: shared.clone(), reflected: Mutex::default() }
    }
}

/// All that a VU needs to reach servers.
pub(super) struct Client {
    pub(super) core: Rc<Core>,
    /// The set that the VU had at its latest call.
    pub(super) connections: Rc<ConnectionSet>,
}

impl Client {
    /// Returns a connection with room for another call, and opens one if all are full.
    pub(super) async fn connection(
        &self,
        server: &Rc<Server>,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let channel = self.connections.grpc.to(server);
        if let Some(connection) = channel.least_loaded() {
            return Ok(connection);
        }

        let connection = Box::pin(channel.open(&self.core, server, answer)).await?;
        self.connections.sweep_from_now();
        Ok(connection)
    }

    /// Lets the connections to a server close once their streams have ended.
    pub(super) fn disconnect(&self, server: &Server) {
        self.connections.grpc.0.borrow_mut().retain(|(known, _)| **known != *server);
    }
}

/// A channel for each server.
#[derive(Default)]
pub(crate) struct Channels(RefCell<Vec<(Rc<Server>, Rc<Channel>)>>);

impl fmt::Debug for Channels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channels").finish_non_exhaustive()
    }
}

impl Channels {
    fn to(&self, server: &Rc<Server>) -> Rc<Channel> {
        let mut channels = self.0.borrow_mut();
        if let Some((_, known)) = channels.iter().find(|(known, _)| known == server) {
            return Rc::clone(known);
        }

        let channel = Rc::<Channel>::default();
        channels.push((Rc::clone(server), Rc::clone(&channel)));
        channel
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
struct Channel {
    connections: RefCell<Vec<Rc<Connection>>>,
    /// Connections are opened one at a time, so waiting calls can use the new one.
    opening: Mutex<()>,
    limit: StreamLimit,
}

impl Channel {
    /// The connection with the fewest calls, if it has room for another.
    fn least_loaded(&self) -> Option<Rc<Connection>> {
        let mut connections = self.connections.borrow_mut();
        connections.retain(|connection| connection.is_usable());

        let best = connections.iter().min_by_key(|connection| {
            let (calls, _max) = connection.load();
            calls
        })?;
        let (calls, max) = best.load();
        (calls < max).then(|| Rc::clone(best))
    }

    async fn open(
        &self,
        core: &Core,
        server: &Server,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let _turn = self.opening.lock().await;
        // Another call may have opened a connection while this one waited for the lock.
        if let Some(connection) = self.least_loaded() {
            return Ok(connection);
        }

        let dialer = core.shared.dialer.with_tls(server.tls.as_deref());
        let (stream, opened) = dialer.dial(&server.origin, HTTP2).await?;
        answer.trace.opened(opened);

        let connection = Rc::new(Connection::new(
            stream,
            &core.shared.scratch,
            &self.limit,
            Lifetime::unlimited(),
        ));
        self.connections.borrow_mut().push(Rc::clone(&connection));
        Ok(connection)
    }
}
