//! Connections to whatever a test names, by its settings and within what the worker allows.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_model::Outcome;
use hyperscale_plan::{NetSettings, Secrets};
use rustls::ClientConfig;
use tokio::net::UdpSocket;
use tokio_rustls::TlsConnector;

use crate::resolve::Resolver;
use crate::stream::{ConnectOptions, Failure, Opened, Origin, Stream};
use crate::targets::{Targets, shown};
use crate::tls;

/// Protocols that a TLS handshake offers (ALPN), the preferred one first.
pub type Offer = &'static [&'static [u8]];

/// Opens the connections of an attempt on a core.
pub struct Dialer {
    /// For whom, as logs call it.
    owner: String,
    pub(crate) settings: NetSettings,
    secrets: Secrets,
    pub(crate) resolver: Resolver,
    pub(crate) targets: Rc<Targets>,
    /// Whether a target was refused, which is logged once.
    has_refused: Cell<bool>,
    /// For each list of protocols that is offered.
    tls: RefCell<Vec<(Offer, TlsConnector)>>,
    /// The sockets of QUIC, by their local addresses.
    #[cfg(feature = "http3")]
    pub(crate) endpoints: RefCell<Vec<(IpAddr, quinn::Endpoint)>>,
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").field("owner", &self.owner).finish_non_exhaustive()
    }
}

impl Dialer {
    /// A dialer with the settings of a test.
    #[must_use]
    pub fn new(
        owner: String,
        settings: &NetSettings,
        secrets: &Secrets,
        targets: &Rc<Targets>,
    ) -> Self {
        Self {
            owner,
            settings: settings.clone(),
            secrets: secrets.clone(),
            resolver: Resolver::new(settings),
            targets: Rc::clone(targets),
            has_refused: Cell::new(false),
            tls: RefCell::default(),
            #[cfg(feature = "http3")]
            endpoints: RefCell::default(),
        }
    }

    /// Whether connections go through a proxy.
    #[must_use]
    pub const fn is_proxied(&self) -> bool {
        self.settings.proxy.is_some()
    }

    /// Opens a connection, and offers protocols in its TLS handshake.
    ///
    /// # Errors
    ///
    /// With the outcome `dns`, `connect` or `tls`.
    pub async fn dial(&self, origin: &Origin, offer: Offer) -> Result<(Stream, Opened), Failure> {
        let settings = &self.settings;
        let connector = if origin.is_tls {
            Some(self.connector(offer).map_err(|message| Failure::new(Outcome::Tls, message))?)
        } else {
            None
        };
        let timeouts = (settings.connect_timeout, settings.tls_timeout);
        let proxy = settings.proxy.as_ref().map(|proxy| Origin {
            is_tls: false,
            host: proxy.host.clone(),
            port: proxy.port,
        });
        if proxy.is_some() {
            let checked = self.targets.check_proxied(&origin.host, origin.port);
            checked.map_err(|why| self.refused(why))?;
        }
        let to = proxy.as_ref().unwrap_or(origin);
        let mut failure = None;
        self.check_blocked(origin, None)?;
        for address in self.resolver.resolve(to).await? {
            self.check_blocked(to, Some(address.ip()))?;
            if let Err(why) = self.targets.check(&to.host, address) {
                failure = Some(self.refused(why));
                continue;
            }
            let options = ConnectOptions {
                server_name: settings.tls.server_name.as_deref(),
                source: self.resolver.source(address),
                is_proxied: proxy.is_some(),
            };
            match Stream::open(origin, address, connector.as_ref(), options, timeouts).await {
                Ok(opened) => return Ok(opened),
                // Another address may answer; a bad certificate will not be better there.
                Err(this) if this.outcome == Outcome::Tls => return Err(this),
                Err(this) => failure = Some(this),
            }
        }
        Err(failure.unwrap_or_else(|| Failure::new(Outcome::Dns, "no IP address to connect to")))
    }

    /// Checks what the test itself does not want to reach; before a name is looked up, too.
    pub(crate) fn check_blocked(&self, origin: &Origin, ip: Option<IpAddr>) -> Result<(), Failure> {
        let Origin { host, port, .. } = origin;
        match self.settings.blocked.iter().find(|rule| rule.fits(host, ip, *port)) {
            Some(rule) => {
                let why = format!("{} is blocked by the test: {rule}", shown(host, ip, *port));
                Err(Failure {
                    kind: crate::FailureKind::Blocked,
                    ..Failure::new(Outcome::Connect, why)
                })
            }
            None => Ok(()),
        }
    }

    /// Opens a UDP socket that talks to one address.
    ///
    /// # Errors
    ///
    /// With the outcome `dns` or `connect`.
    pub async fn udp(&self, origin: &Origin) -> Result<UdpSocket, Failure> {
        let lost = |error: io::Error| Failure::new(Outcome::Connect, error.to_string());
        self.check_blocked(origin, None)?;
        let addresses = self.resolver.resolve(origin).await?;
        let no_address = || Failure::new(Outcome::Dns, "no IP address to send to");
        let address = addresses.into_iter().next().ok_or_else(no_address)?;
        self.check_blocked(origin, Some(address.ip()))?;
        self.targets.check(&origin.host, address).map_err(|why| self.refused(why))?;
        let any: IpAddr = match address {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let source = self.resolver.source(address).unwrap_or(any);
        let socket = UdpSocket::bind((source, 0)).await.map_err(lost)?;
        socket.connect(address).await.map_err(lost)?;
        Ok(socket)
    }

    /// Tells the operator, once, that this worker refuses a target.
    pub(crate) fn refused(&self, why: String) -> Failure {
        if !self.has_refused.replace(true) {
            let reason = self.secrets.mask(&why);
            tracing::warn!(attempt = self.owner, reason, "target refused");
        }
        Failure::new(Outcome::Connect, why)
    }

    /// The connector for TLS; made when the first user needs it, as reading the system's
    /// certificates takes milliseconds.
    pub(crate) fn connector(&self, offer: Offer) -> Result<TlsConnector, String> {
        let mut made = self.tls.borrow_mut();
        if let Some((_, known)) = made.iter().find(|(known, _)| *known == offer) {
            return Ok(known.clone());
        }
        let mut config = match made.first() {
            Some((_, other)) => ClientConfig::clone(other.config()),
            None => {
                ClientConfig::clone(tls::connector(&self.settings.tls, &self.secrets)?.config())
            }
        };
        config.alpn_protocols = offer.iter().map(|name| name.to_vec()).collect();
        let connector = TlsConnector::from(Arc::new(config));
        made.push((offer, connector.clone()));
        Ok(connector)
    }
}
