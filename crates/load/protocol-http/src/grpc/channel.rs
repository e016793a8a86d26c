//! The HTTP/2 connections to gRPC servers, which all VUs on one CPU core share.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_net::{AlpnProtocols, Failure, Origin, TlsOverride};
use hyperscale_protocol::{Answer, Keys, PrepareError, Shared};
use prost_reflect::DescriptorPool;
use tokio::sync::Mutex;
use url::Url;

use crate::grpc::errors::GrpcStepError;
use crate::http::lifetime::Lifetime;
use crate::http2::{Connection, StreamLimit};
use crate::request_error::RequestError;

const HTTP2: AlpnProtocols = &[b"h2"];

/// State that all VUs on one CPU core share.
pub(crate) struct Core {
    shared: Shared,
    channels: RefCell<Vec<(Rc<Server>, Rc<Channel>)>>,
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
        Self { shared: shared.clone(), channels: RefCell::default(), reflected: Mutex::default() }
    }

    /// Returns a connection with room for another call, and opens one if all are full.
    pub(super) async fn connection(
        &self,
        server: &Rc<Server>,
        answer: &Answer<'_>,
    ) -> Result<Rc<Connection>, Failure> {
        let channel = self.channel(server);
        match channel.least_loaded() {
            Some(connection) => Ok(connection),
            None => Box::pin(channel.open(self, server, answer)).await,
        }
    }

    fn channel(&self, server: &Rc<Server>) -> Rc<Channel> {
        let mut channels = self.channels.borrow_mut();
        if let Some((_, known)) = channels.iter().find(|(known, _)| known == server) {
            return Rc::clone(known);
        }

        let channel = Rc::<Channel>::default();
        channels.push((Rc::clone(server), Rc::clone(&channel)));
        channel
    }
}

/// Calls share connections if they have the same origin and the same certificates.
#[derive(PartialEq)]
pub(crate) struct Server {
    origin: Origin,
    tls: Option<Rc<TlsOverride>>,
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
        Ok((Rc::new(Self { origin, tls: keys.tls_override()? }), url))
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
