//! Opens connections to targets, with a test's settings and within the worker's target rules.

#[cfg(any(feature = "dtls", feature = "http3"))]
use std::cell::RefCell;
use std::cell::{Cell, OnceCell};
use std::fmt;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::Outcome;
use hyperscale_plan::{NetSettings, OriginPattern, ProxyKind, Secrets, Tls};
use hyperscale_system::socket::{describe_error, destination};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::datagram::DatagramSocket;
use crate::failure::{Failure, FailureKind};
use crate::proxy::{ConfiguredProxy, Environment, ProxyServer};
use crate::reached::Reached;
use crate::resolve::Resolver;
use crate::slow_link::SlowLink;
use crate::stream::{ConnectTimings, Origin, Stream};
use crate::targets::{TargetDenied, Targets, describe_target};
use crate::tls::{Tickets, Verification};
use crate::tls_client::{AlpnProtocols, Handshake, TlsClient, Unsecured};
use crate::unsent::{Unsent, any_address};
use crate::{clock, happy_eyeballs, stream, tunnel};

/// What a connection carries, which decides how it passes a proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// HTTP/1.1, which an HTTP proxy forwards without a tunnel unless it has TLS.
    Http1,
    /// HTTP/2 or WebSocket.
    Web,
    /// Any other protocol. Proxies of the environment do not apply, as for gRPC in k6.
    Other,
}

/// How [`Dialer::upgrade`] verifies the certificate of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verify {
    /// Only if `tls.ca` is set.
    IfCaIsSet,
    /// Its issuer, but not its names.
    Issuer,
    /// Its issuer and its names.
    Always,
}

/// PEM certificates of one script client, which override those of the test.
#[derive(PartialEq, Eq)]
pub struct TlsOverride {
    /// Trusted CA certificates.
    pub ca: Option<String>,
    /// Client certificate and private key.
    pub identity: Option<(String, String)>,
}

impl fmt::Debug for TlsOverride {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsOverride").finish_non_exhaustive()
    }
}

/// A pre-shared key for DTLS.
#[derive(Clone, PartialEq, Eq)]
pub struct Psk {
    /// The identity by which the server looks up the key.
    pub identity: Vec<u8>,
    /// The raw key bytes.
    pub key: Vec<u8>,
}

impl fmt::Debug for Psk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Psk").finish_non_exhaustive()
    }
}

/// The state that the connections of one VU share, whatever their protocol.
#[derive(Debug, Default)]
pub struct VuNetwork {
    /// Its TLS sessions.
    pub tickets: Tickets,
    /// Its bandwidth limit, if it has one.
    pub link: Option<SlowLink>,
    /// The number of its local address, if it always sends from the same one.
    pub source: Option<u32>,
}

/// Opens the connections of an attempt on a core.
pub struct Dialer {
    /// Label of the attempt in logs.
    owner: String,
    pub(crate) settings: NetSettings,
    pub(crate) secrets: Secrets,
    proxy: Option<ConfiguredProxy>,
    environment: OnceCell<Environment>,
    /// The dialers that differ only in their certificates share the resolver and the count.
    pub(crate) resolver: Rc<Resolver>,
    pub(crate) reached: Rc<Reached>,
    targets: Rc<Targets>,
    /// Whether a target was refused, which is logged once.
    has_refused: Cell<bool>,
    pub(crate) tls: TlsClient,
    /// QUIC endpoints by local address.
    #[cfg(feature = "http3")]
    pub(crate) endpoints: RefCell<Vec<(IpAddr, quinn::Endpoint)>>,
    /// DTLS settings by the index of their client certificate.
    #[cfg(feature = "dtls")]
    pub(crate) dtls: RefCell<Vec<(Option<usize>, Rc<crate::dtls::Setup>)>>,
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
            proxy: settings.proxy.as_ref().map(|proxy| ProxyServer::of_plan(proxy, secrets)),
            environment: OnceCell::new(),
            resolver: Rc::new(Resolver::new(settings)),
            reached: Rc::default(),
            targets: Rc::clone(targets),
            has_refused: Cell::new(false),
            tls: TlsClient::new(&settings.tls, secrets, settings.tls_timeout),
            #[cfg(feature = "http3")]
            endpoints: RefCell::default(),
            #[cfg(feature = "dtls")]
            dtls: RefCell::default(),
        }
    }

    /// The same dialer, or one with other certificates.
    #[must_use]
    pub fn with_tls(self: &Rc<Self>, own: Option<&TlsOverride>) -> Rc<Self> {
        /// Settings refer to a private key by the name of a secret.
        const KEY_SECRET: &str = "the key of a client";
        let Some(TlsOverride { ca, identity }) = own else { return Rc::clone(self) };

        let mut settings = self.settings.clone();
        let mut secrets = self.secrets.clone();
        settings.tls.ca = ca.clone().or(settings.tls.ca);
        if let Some((cert, key)) = identity {
            settings.tls.certs.clear();
            settings.tls.cert = Some(cert.clone());
            settings.tls.key_secret = Some(KEY_SECRET.to_owned());
            secrets.0.insert(KEY_SECRET.to_owned(), key.clone());
        }
        Rc::new(self.with_settings(&settings, &secrets))
    }

    /// A dialer that trusts these CAs (PEM), unless the test names its own. Without any, it
    /// accepts every certificate.
    #[must_use]
    pub fn trusting(&self, authorities: Option<String>) -> Self {
        let mut settings = self.settings.clone();
        settings.tls.insecure |= authorities.is_none();
        settings.tls.ca = settings.tls.ca.or(authorities);
        self.with_settings(&settings, &self.secrets)
    }

    fn with_settings(&self, settings: &NetSettings, secrets: &Secrets) -> Self {
        let mut dialer = Self::new(self.owner.clone(), settings, secrets, &self.targets);
        dialer.tls.share_choices(&self.tls);
        dialer.resolver = Rc::clone(&self.resolver);
        dialer.reached = Rc::clone(&self.reached);
        dialer
    }

    /// A dialer with the same settings, for connections that are not part of the load.
    #[must_use]
    pub fn apart_from_load(&self) -> Self {
        let mut dialer =
            Self::new(self.owner.clone(), &self.settings, &self.secrets, &self.targets);
        dialer.tls.share_choices(&self.tls);
        dialer.environment.clone_from(&self.environment);
        dialer
    }

    /// Returns the number of connections that it has opened since the last call.
    pub fn take_opened_count(&self) -> u64 {
        self.reached.take_connections()
    }

    /// Returns the servers that it has reached for the first time since the last call.
    pub fn take_new_origins(&self) -> Vec<String> {
        self.reached
            .take_new_origins()
            .iter()
            .map(|origin| self.secrets.mask(origin).to_string())
            .collect()
    }

    /// Counts a connection that a server has accepted.
    pub fn count_opened(&self) {
        self.reached.count_connection();
    }

    /// Sets the turn and the random seed with which it starts to choose among addresses. If these
    /// were the same on all cores, the first connections of all cores would go to one server.
    pub fn start_choices_at(&self, turn: u64, seed: u64) {
        self.resolver.start_choices_at(usize::try_from(turn).unwrap_or(0), seed);
    }

    /// Uses the proxies in the environment of this process, unless the test names one.
    pub fn use_environment(&self) {
        if let Some(environment) = Environment::read(&|name| std::env::var(name).ok()) {
            self.environment.get_or_init(|| environment);
        }
    }

    /// Returns the test's proxy, or else the one that the environment names for web traffic.
    pub(crate) fn proxy_for(&self, origin: &Origin, traffic: Traffic) -> Option<&ConfiguredProxy> {
        let proxy = if self.proxy.is_some() || traffic == Traffic::Other {
            self.proxy.as_ref()?
        } else {
            self.environment.get()?.proxy_for(origin)?
        };
        (!self.bypasses_proxy(origin)).then_some(proxy)
    }

    fn bypasses_proxy(&self, origin: &Origin) -> bool {
        let Origin { host, port, .. } = origin;
        self.settings.no_proxy.iter().any(|rule| rule.matches(host, host.parse().ok(), *port))
    }

    /// The TLS settings of its connections.
    #[must_use]
    pub const fn tls_settings(&self) -> &Tls {
        &self.settings.tls
    }

    /// The only origins that get the test's default credentials.
    #[must_use]
    pub fn credential_origins(&self) -> &[OriginPattern] {
        &self.settings.credential_origins
    }

    /// Whether TLS certificate verification is skipped.
    #[must_use]
    pub const fn is_insecure(&self) -> bool {
        self.settings.tls.insecure
    }

    /// Whether new connections to this server skip rustls, because it has needed OpenSSL.
    #[must_use]
    pub fn uses_openssl(&self, origin: &Origin) -> bool {
        self.tls.uses_openssl(origin)
    }

    /// The proxy that forwards HTTP/1.1 requests to an origin; they then need an absolute URL.
    #[must_use]
    pub fn forwarder(&self, origin: &Origin) -> Option<&ProxyServer> {
        let proxy = self.proxy_for(origin, Traffic::Http1)?.as_ref().ok();
        proxy.filter(|proxy| proxy.kind == ProxyKind::Connect && !origin.is_tls)
    }

    /// Opens a connection that belongs to no VU, and offers protocols in its TLS handshake.
    ///
    /// # Errors
    ///
    /// With the outcome `dns`, `connect` or `tls`.
    pub async fn dial(
        &self,
        origin: &Origin,
        offer: AlpnProtocols,
    ) -> Result<(Stream, ConnectTimings), Failure> {
        self.dial_for(origin, Traffic::Other, offer, None).await
    }

    /// Opens a connection, with the TLS sessions and the bandwidth of the VU that needs it.
    ///
    /// # Errors
    ///
    /// With the outcome `dns`, `connect` or `tls`.
    pub async fn dial_for(
        &self,
        origin: &Origin,
        traffic: Traffic,
        offer: AlpnProtocols,
        vu: Option<&VuNetwork>,
    ) -> Result<(Stream, ConnectTimings), Failure> {
        if !origin.is_tls {
            let Unsecured { stream, lookup, start } = self.open(origin, traffic, vu).await?;
            let mut timings = ConnectTimings { lookup, ..stream.connect_timings(start) };
            if traffic == Traffic::Other {
                // A server that speaks first does not wait for the generator.
                timings.own_time = Duration::ZERO;
            }
            return Ok((stream, timings));
        }

        let tickets = vu.filter(|_| self.settings.tls.resume).map(|vu| &vu.tickets);
        let handshake = Handshake { tickets, ..Handshake::new(origin, offer) };
        Box::pin(self.tls.connect(handshake, || self.open(origin, traffic, vu))).await
    }

    /// Opens a TCP connection, and a tunnel if a proxy needs one.
    async fn open(
        &self,
        origin: &Origin,
        traffic: Traffic,
        vu: Option<&VuNetwork>,
    ) -> Result<Unsecured, Failure> {
        let connect_timeout = &self.settings.connect_timeout;
        let proxy = self.checked_proxy(origin, traffic)?;
        let asked_at = clock::now();
        let addresses = self.addresses(proxy.map_or(origin, |proxy| &proxy.origin)).await?;

        let link = vu.and_then(|vu| vu.link.as_ref());
        let buffer_bytes = link.and_then(SlowLink::receive_buffer_bytes);

        let start = clock::now();
        let connect = |address| {
            // There is a source only if the test names local addresses.
            let source = match vu.and_then(|vu| vu.source) {
                Some(number) => self.resolver.nth_source(address, number as usize),
                None => self.resolver.source(address),
            };
            stream::connect_with_buffer(address, source, buffer_bytes)
        };
        let mut stream = match &self.targets.virtual_network {
            Some(network) => network.connect()?.into(),
            None => happy_eyeballs::first_connection(&addresses, *connect_timeout, connect).await?,
        };
        self.count_opened();
        self.reached.note_origin(origin, traffic != Traffic::Other);

        // A proxy needs a tunnel, unless it forwards each request itself.
        let is_forwarded = traffic == Traffic::Http1 && self.forwarder(origin).is_some();
        if let Some(proxy) = proxy
            && !is_forwarded
        {
            let failed = |why: String| {
                // The message names the proxy by its host and port, without an IP address.
                let Origin { host, port, .. } = &proxy.origin;
                Failure::new(
                    Outcome::Connect,
                    format!("{}: {why}", describe_target(host, None, *port)),
                )
            };
            let tunnel = Box::pin(tunnel::open(&mut stream, proxy, origin));
            (tokio::time::timeout(*connect_timeout, tunnel).await)
                .map_err(|_elapsed| failed(format!("no tunnel within {connect_timeout:?}")))?
                .map_err(|error| failed(error.to_string()))?;
        }

        Ok(Unsecured { stream: Stream::plaintext(stream, link), lookup: start - asked_at, start })
    }

    /// Returns the proxy for a connection. With a proxy, only the proxy's addresses are resolved and
    /// checked later, so this checks that the origin itself is allowed.
    fn checked_proxy(
        &self,
        origin: &Origin,
        traffic: Traffic,
    ) -> Result<Option<&ProxyServer>, Failure> {
        let proxy = match self.proxy_for(origin, traffic) {
            None => return Ok(None),
            Some(Err(error)) => return Err(Failure::new(Outcome::Connect, error.to_string())),
            Some(Ok(proxy)) => proxy,
        };

        self.targets
            .check_proxied(&origin.host, origin.port)
            .map_err(|denied| self.refused(&denied))?;
        self.check_blocked(origin, origin.host.parse().ok())?;
        Ok(Some(proxy))
    }

    /// Opens a plaintext connection to another port of a host, between the same addresses as an
    /// earlier one: a name may resolve to several servers, and a test may send from several
    /// addresses.
    ///
    /// # Errors
    ///
    /// With the outcome `dns` or `connect`.
    pub async fn dial_same_peer(
        &self,
        host: &str,
        port: u16,
        local: IpAddr,
        peer: IpAddr,
    ) -> Result<Stream, Failure> {
        let origin = Origin { is_tls: false, host: host.to_owned(), port };
        if self.proxy_for(&origin, Traffic::Other).is_some() {
            return Ok(self.dial(&origin, &[]).await?.0);
        }

        let address = SocketAddr::new(peer, port);
        self.check_blocked(&origin, Some(peer))?;
        self.targets.check(host, address).map_err(|denied| self.refused(&denied))?;

        let source = if self.settings.source_ips.is_empty() { None } else { Some(local) };
        let connect = |address| stream::connect(address, source);
        let timeout = self.settings.connect_timeout;
        let stream = happy_eyeballs::first_connection(&[address], timeout, connect).await?;
        self.count_opened();
        Ok(Stream::Tcp(stream))
    }

    /// Upgrades a plaintext connection to TLS, and returns the handshake time.
    ///
    /// # Errors
    ///
    /// With the outcome `tls`.
    pub async fn upgrade(
        &self,
        stream: Stream,
        host: &str,
        verify: Verify,
    ) -> Result<(Stream, Option<Duration>), Failure> {
        let verification = match verify {
            Verify::IfCaIsSet if self.settings.tls.ca.is_none() => Verification::None,
            Verify::Issuer => Verification::Issuer,
            Verify::IfCaIsSet | Verify::Always => Verification::Full,
        };
        // A Unix socket has no port.
        let port = stream.peer().address.map_or(0, |address| address.port());

        let handshake = Handshake { host, port, offer: &[], verification, tickets: None };
        let (stream, timings) = self.tls.upgrade(stream, handshake).await?;
        Ok((stream, timings.tls))
    }

    /// Secures a socket for a library that accepts only Tokio's types. This always uses rustls, and
    /// resumes sessions from `tickets`.
    ///
    /// # Errors
    ///
    /// With the outcome `tls`.
    pub async fn upgrade_socket(
        &self,
        socket: TcpStream,
        origin: &Origin,
        tickets: &Tickets,
    ) -> Result<TlsStream<TcpStream>, Failure> {
        let handshake = Handshake { tickets: Some(tickets), ..Handshake::new(origin, &[]) };
        self.tls.upgrade_socket(socket, handshake).await
    }

    /// The addresses of an origin that the test and the worker allow, in the order to try them.
    pub(crate) async fn addresses(&self, origin: &Origin) -> Result<Vec<SocketAddr>, Failure> {
        self.check_blocked(origin, None)?;
        let addresses = self.resolver.resolve(origin).await?;

        let mut allowed = Vec::new();
        let mut blocked = None;
        let mut denied = None;
        for address in addresses {
            if let Err(failure) = self.check_blocked(origin, Some(address.ip())) {
                blocked = Some(failure);
            } else if let Err(why) = self.targets.check(&origin.host, address) {
                denied = Some(why);
            } else {
                allowed.push(address);
            }
        }

        // Forbidden addresses are an error only if no other address remains.
        match (blocked, denied) {
            (Some(failure), _) if allowed.is_empty() => Err(failure),
            (_, Some(why)) if allowed.is_empty() => Err(self.refused(&why)),
            _ => Ok(allowed),
        }
    }

    /// Checks the test's own block list, and the origins that an override has replaced. Without
    /// `ip`, this works before the DNS lookup.
    fn check_blocked(&self, origin: &Origin, ip: Option<IpAddr>) -> Result<(), Failure> {
        let Origin { host, port, .. } = origin;
        let NetSettings { blocked, replaced, .. } = &self.settings;

        let why = if let Some(rule) = blocked.iter().find(|rule| rule.matches(host, ip, *port)) {
            format!("{} is blocked by the test: {rule}", describe_target(host, ip, *port))
        } else if replaced.iter().any(|old| old.is_served_at(host, *port)) {
            let old = describe_target(host, None, *port);
            format!("not sent: this run has replaced the target {old}, but a URL still leads there")
        } else {
            return Ok(());
        };
        Err(Failure { kind: FailureKind::Blocked, ..Failure::new(Outcome::Connect, why) })
    }

    /// Opens a UDP socket connected to the first address that has a route.
    ///
    /// # Errors
    ///
    /// With the outcome `dns` or `connect`.
    pub async fn udp(&self, origin: &Origin) -> Result<DatagramSocket, Failure> {
        self.udp_in_turn(origin, &mut Vec::new()).await
    }

    /// Like [`Self::udp`], but takes the address that the caller has not used for the longest time.
    /// `rotation` starts empty. Each call leaves the origin's addresses in it, the chosen one last.
    ///
    /// # Errors
    ///
    /// With the outcome `dns` or `connect`.
    pub async fn udp_in_turn(
        &self,
        origin: &Origin,
        rotation: &mut Vec<SocketAddr>,
    ) -> Result<DatagramSocket, Failure> {
        let mut addresses = self.addresses(origin).await?;
        addresses.sort_by_key(|address| rotation.iter().position(|known| known == address));
        *rotation = addresses;

        let mut reported = None;
        while !rotation.is_empty() {
            let address = rotation.remove(0);
            match self.open_udp(address) {
                Ok(socket) => {
                    rotation.push(address);
                    self.reached.note_origin(origin, false);
                    return Ok(socket);
                }
                Err(failure) => reported = Some(failure.or_earlier(reported)),
            }
        }
        Err(reported.unwrap_or_else(|| Failure::new(Outcome::Dns, "no IP address to send to")))
    }

    fn open_udp(&self, address: SocketAddr) -> Result<DatagramSocket, Failure> {
        let address = destination(address);
        let source = self.resolver.source(address).unwrap_or_else(|| any_address(address));
        let socket =
            UdpSocket::bind((source, 0)).map_err(|error| Failure::of_binding(&error, source))?;
        socket.connect(address).map_err(|error| {
            Failure::unconnected(Unsent::of_routing(&error), describe_error(&error))
        })?;
        DatagramSocket::new(socket).map_err(|error| Failure::of_opening(&error))
    }

    /// Builds the failure for a denied target, and logs the first one for the operator.
    fn refused(&self, denied: &TargetDenied) -> Failure {
        let why = denied.to_string();
        if !self.has_refused.replace(true) {
            let reason = self.secrets.mask(&why);
            tracing::warn!(attempt = self.owner, reason, "target refused");
        }
        Failure::unconnected(Some(Unsent::Denied), why)
    }
}
