//! Secures the connections of a test, and chooses the backend for each server.
//!
//! rustls goes first. If it lacks something that the server needs, OpenSSL repeats the handshake on
//! a new connection, and takes all later ones. A certificate that rustls has checked and refused
//! never leads to a fallback.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_plan::{Secrets, Tls};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::backend_choice::{
    Backend, BackendChoice, BackendChoices, HAS_OPENSSL, should_log_fallback,
};
use crate::failure::{Failure, FailureKind, NEEDS_OPENSSL};
use crate::stream::{self, ConnectTimings, Connector, Origin, Session, Stream};
#[cfg(feature = "openssl")]
use crate::tls::OpenSslConnector;
use crate::tls::{Tickets, TlsConfigError, UnsupportedKey, Verification};
use crate::{clock, happy_eyeballs, tls};

/// Protocols that a TLS handshake offers (ALPN), the preferred one first.
pub type AlpnProtocols = &'static [&'static [u8]];

/// The parameters of one handshake.
pub(crate) struct Handshake<'a> {
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    pub(crate) offer: AlpnProtocols,
    pub(crate) verification: Verification,
    /// Only rustls resumes sessions.
    pub(crate) tickets: Option<&'a Tickets>,
}

impl<'a> Handshake<'a> {
    pub(crate) fn new(origin: &'a Origin, offer: AlpnProtocols) -> Self {
        let Origin { host, port, .. } = origin;
        Self { host, port: *port, offer, verification: Verification::Full, tickets: None }
    }
}

/// A connection before its handshake.
pub(crate) struct Unsecured {
    pub(crate) stream: Stream,
    /// The time that it took to resolve the name.
    pub(crate) lookup: Duration,
    /// When connecting began.
    pub(crate) start: Instant,
}

/// Handshakes with the same key share a connector.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ConnectorKey {
    offer: AlpnProtocols,
    verification: Verification,
    /// The index in `tls.certs`.
    certificate: Option<usize>,
}

pub(crate) struct TlsClient {
    settings: Tls,
    secrets: Secrets,
    timeout: Duration,
    choices: Rc<BackendChoices>,
    rustls: RefCell<Vec<(ConnectorKey, TlsConnector)>>,
    #[cfg(feature = "openssl")]
    openssl: RefCell<Vec<(ConnectorKey, OpenSslConnector)>>,
}

impl TlsClient {
    pub(crate) fn new(settings: &Tls, secrets: &Secrets, timeout: Duration) -> Self {
        Self {
            settings: settings.clone(),
            secrets: secrets.clone(),
            timeout,
            choices: Rc::default(),
            rustls: RefCell::default(),
            #[cfg(feature = "openssl")]
            openssl: RefCell::default(),
        }
    }

    pub(crate) fn uses_openssl(&self, origin: &Origin) -> bool {
        self.choices.for_server(&origin.host, origin.port).backend() == Backend::OpenSsl
    }

    /// Shares what another client learns about servers.
    pub(crate) fn share_choices(&mut self, other: &Self) {
        self.choices = Rc::clone(&other.choices);
    }

    /// Secures a connection from `open`, which a fallback calls a second time. The timings are those
    /// of the returned connection.
    pub(crate) async fn connect<Opening: Future<Output = Result<Unsecured, Failure>>>(
        &self,
        handshake: Handshake<'_>,
        open: impl Fn() -> Opening,
    ) -> Result<(Stream, ConnectTimings), Failure> {
        let choice = self.choices.for_server(handshake.host, handshake.port);
        let connector = self.connector(&handshake, &choice)?;
        let can_fall_back = HAS_OPENSSL && choice.backend() != Backend::OpenSsl;
        let failure = match self.secure(open().await?, &connector, &handshake, &choice).await {
            Err(failure) if can_fall_back => failure,
            result => return result,
        };

        match failure.kind {
            FailureKind::UnsupportedTls => {
                let connector = self.connector(&handshake, &choice)?;
                self.secure(open().await?, &connector, &handshake, &choice).await
            }
            // Windows closes the connection without an alert if it shares no cipher with a client.
            // An overloaded server does the same, so the failure stands unless OpenSSL explains it.
            FailureKind::ClosedInHandshake if choice.backend() != Backend::Rustls => {
                let trial = BackendChoice::default();
                trial.fall_back(&failure.message);
                let connector = self.connector(&handshake, &trial)?;
                let Ok(unsecured) = open().await else { return Err(failure) };

                match self.perform(unsecured, &connector, &handshake).await {
                    Ok(secured) if secured.0.session().is_some_and(|tls| needs_openssl(&tls)) => {
                        choice.fall_back("the server closes connections of the default backend");
                        self.log_fallback(&secured.0, &handshake, &choice);
                        Ok(secured)
                    }
                    Err(refusal) if is_certificate_refusal(&refusal) => {
                        choice.fall_back(&failure.message);
                        Err(refusal)
                    }
                    Ok(_) | Err(_) => {
                        choice.confirm_rustls();
                        Err(failure)
                    }
                }
            }
            _ => Err(failure),
        }
    }

    /// Secures a connection that has carried plaintext. Only the caller can repeat that dialog, so a
    /// fallback fails with [`FailureKind::TlsBackendChanged`].
    pub(crate) async fn upgrade(
        &self,
        stream: Stream,
        handshake: Handshake<'_>,
    ) -> Result<(Stream, ConnectTimings), Failure> {
        let choice = self.choices.for_server(handshake.host, handshake.port);
        let connector = self.connector(&handshake, &choice)?;
        let unsecured = Unsecured { stream, lookup: Duration::ZERO, start: clock::now() };
        let can_fall_back = HAS_OPENSSL && choice.backend() != Backend::OpenSsl;

        match self.secure(unsecured, &connector, &handshake, &choice).await {
            Err(failure) if can_fall_back && failure.kind == FailureKind::UnsupportedTls => {
                Err(Failure { kind: FailureKind::TlsBackendChanged, ..failure })
            }
            result => result,
        }
    }

    /// Secures a bare socket with rustls.
    pub(crate) async fn upgrade_socket(
        &self,
        socket: TcpStream,
        handshake: Handshake<'_>,
    ) -> Result<TlsStream<TcpStream>, Failure> {
        let rustls = self.rustls_connector(&handshake).map_err(TlsConfigError::into_failure)?;
        let securing = stream::rustls_handshake(socket, &rustls, self.server_name(&handshake));
        stream::within_tls_timeout(self.timeout, securing).await
    }

    /// Performs a handshake, and notes in `choice` what it has shown about the server.
    async fn secure(
        &self,
        unsecured: Unsecured,
        connector: &Connector,
        handshake: &Handshake<'_>,
        choice: &BackendChoice,
    ) -> Result<(Stream, ConnectTimings), Failure> {
        let mut result = self.perform(unsecured, connector, handshake).await;
        match &mut result {
            Ok((stream, _)) => {
                choice.confirm_rustls();
                self.log_fallback(stream, handshake, choice);
            }
            Err(Failure { kind: FailureKind::UnsupportedTls, message, .. }) => {
                // The advice after the cause does not apply to OpenSSL.
                choice.fall_back(message.split_once(';').map_or(message, |(cause, _)| cause));
                message.push_str(NEEDS_OPENSSL);
            }
            Err(_) => {}
        }
        result
    }

    async fn perform(
        &self,
        unsecured: Unsecured,
        connector: &Connector,
        handshake: &Handshake<'_>,
    ) -> Result<(Stream, ConnectTimings), Failure> {
        let Unsecured { stream, lookup, start } = unsecured;
        let name = self.server_name(handshake);
        let (stream, timings) = stream.secure_with(start, connector, name, self.timeout).await?;
        Ok((stream, ConnectTimings { lookup, ..timings }))
    }

    fn server_name<'a>(&'a self, handshake: &Handshake<'a>) -> &'a str {
        self.settings.server_name.as_deref().unwrap_or(handshake.host)
    }

    fn log_fallback(&self, stream: &Stream, handshake: &Handshake<'_>, choice: &BackendChoice) {
        let Some(reason) = choice.take_reason() else { return };
        if !should_log_fallback(handshake.host, handshake.port) {
            return;
        }

        let host = self.secrets.mask(handshake.host);
        let (version, cipher) = stream.peer().tls.unzip();
        tracing::warn!(host, port = handshake.port, reason, version, cipher, "TLS uses OpenSSL");
    }

    fn connector(
        &self,
        handshake: &Handshake<'_>,
        choice: &BackendChoice,
    ) -> Result<Connector, Failure> {
        #[cfg(feature = "openssl")]
        if choice.backend() == Backend::OpenSsl {
            let connector = self.openssl_connector(handshake);
            return connector.map(Connector::OpenSsl).map_err(TlsConfigError::into_failure);
        }

        match self.rustls_connector(handshake) {
            Ok(connector) => Ok(Connector::Rustls(connector, choice.clone())),
            Err(TlsConfigError::NoVersion | TlsConfigError::UnusableKey(_)) if HAS_OPENSSL => {
                choice.fall_back("the test's versions, ciphers, or key require it");
                self.connector(handshake, choice)
            }
            Err(error) => Err(error.into_failure()),
        }
    }

    fn key(&self, handshake: &Handshake<'_>) -> ConnectorKey {
        ConnectorKey {
            offer: handshake.offer,
            verification: handshake.verification.unless_insecure(&self.settings),
            certificate: self.settings.certificate_index(handshake.host),
        }
    }

    pub(crate) fn rustls_connector(
        &self,
        handshake: &Handshake<'_>,
    ) -> Result<TlsConnector, TlsConfigError> {
        let connector = self.shared_rustls_connector(self.key(handshake))?;
        Ok(match handshake.tickets {
            Some(tickets) => tickets.resuming(&connector),
            None => connector,
        })
    }

    fn shared_rustls_connector(&self, key: ConnectorKey) -> Result<TlsConnector, TlsConfigError> {
        let mut connectors = self.rustls.borrow_mut();
        if let Some((_, connector)) = connectors.iter().find(|(known, _)| *known == key) {
            return Ok(connector.clone());
        }

        // Connectors that differ only in ALPN share a verifier, or rustls would not resume the
        // sessions of one with the other.
        let similar =
            connectors.iter().find(|(known, _)| ConnectorKey { offer: key.offer, ..*known } == key);
        let mut config = if let Some((_, other)) = similar {
            ClientConfig::clone(other.config())
        } else {
            let settings = self.settings.with_certificate(key.certificate);
            tls::client_config(&settings, &self.secrets, key.verification)?
        };
        config.alpn_protocols = key.offer.iter().map(|name| name.to_vec()).collect();

        let connector = TlsConnector::from(Arc::new(config));
        connectors.push((key, connector.clone()));
        Ok(connector)
    }

    #[cfg(feature = "openssl")]
    fn openssl_connector(
        &self,
        handshake: &Handshake<'_>,
    ) -> Result<OpenSslConnector, TlsConfigError> {
        let key = self.key(handshake);
        let mut connectors = self.openssl.borrow_mut();
        if let Some((_, connector)) = connectors.iter().find(|(known, _)| *known == key) {
            return Ok(connector.clone());
        }

        let settings = self.settings.with_certificate(key.certificate);
        let connector =
            OpenSslConnector::new(&settings, &self.secrets, key.verification, key.offer)?;
        connectors.push((key, connector.clone()));
        Ok(connector)
    }
}

/// Connects to one address for diagnostics. It offers HTTP/1.1 by ALPN, to show what the server
/// negotiates. The TCP connection and the handshake each get the whole timeout.
///
/// # Errors
///
/// With the outcome `connect` or `tls`.
pub async fn probe(
    origin: &Origin,
    address: SocketAddr,
    settings: &Tls,
    timeout: Duration,
) -> Result<(Stream, ConnectTimings), Failure> {
    if !origin.is_tls {
        return Stream::open(origin, address, None, (timeout, timeout)).await;
    }

    let open = || async move {
        let start = clock::now();
        let connect = |to| stream::connect(to, None);
        let socket = happy_eyeballs::first_connection(&[address], timeout, connect).await?;
        Ok(Unsecured { stream: Stream::Tcp(socket), lookup: Duration::ZERO, start })
    };
    let client = TlsClient::new(settings, &Secrets::default(), timeout);
    Box::pin(client.connect(Handshake::new(origin, &[b"http/1.1"]), open)).await
}

/// Whether a session has a cipher or a key that rustls lacks.
fn needs_openssl(session: &Session) -> bool {
    let has_cipher = (rustls::crypto::ring::ALL_CIPHER_SUITES.iter())
        .any(|suite| suite.suite().as_str() == Some(&session.cipher));
    let lacks_key = (session.chain.iter())
        .any(|der| UnsupportedKey::of_certificate(&der.as_slice().into()).is_some());
    !has_cipher || lacks_key
}

const fn is_certificate_refusal(failure: &Failure) -> bool {
    matches!(failure.kind, FailureKind::UnknownAuthority | FailureKind::InvalidCertificate)
}
