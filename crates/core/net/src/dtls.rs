//! DTLS sessions with a target.
//!
//! The `dimpl` library is a state machine without I/O. [`Dtls`] feeds it datagrams and the time,
//! and sends the datagrams that it produces.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | handshake | The library reports the connection. | `is_connected` |
//! | any | The server sends `close_notify`, or an idle session fails. | `is_closed` |

mod handshake;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use dimpl::{DtlsCertificate, Output};
use hyperscale_model::Outcome;
use hyperscale_plan::{Secrets, Tls};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};

use crate::datagram::DatagramSocket;
use crate::failure::Failure;
use crate::tls::TlsConfigError;
use crate::{clock, tls};

/// The read buffer that the VUs of a core share.
type Scratch = RefCell<Box<[u8]>>;

/// A longer wait means that the library has no timer, for which it names a time in ten years.
const TIMER_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// What the sessions of a dialer with one client certificate share.
pub(crate) struct Setup {
    certificate: DtlsCertificate,
    /// `None` if verification is skipped.
    verifier: Option<Arc<WebPkiServerVerifier>>,
}

/// The TLS settings cannot be used for DTLS.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SetupError {
    #[error(transparent)]
    Settings(#[from] TlsConfigError),
    #[error("cannot create a certificate: {0}")]
    SelfSigned(#[from] rcgen::Error),
    /// The library's error type does not implement `Error`, so it cannot be the source.
    #[error("DTLS needs a `tls.key` of P-256 or P-384: {0}")]
    UnsupportedKey(dimpl::CryptoError),
    #[error("cannot verify certificates: {0}")]
    Verifier(#[from] rustls::client::VerifierBuilderError),
}

impl Setup {
    fn new(settings: &Tls, secrets: &Secrets) -> Result<Self, SetupError> {
        let certificate = client_certificate(settings, secrets)?;

        // Validate the key here: the library would panic on an unsupported one.
        let keys = dimpl::crypto::rust_crypto::default_provider().key_provider;
        keys.load_private_key(&certificate.private_key).map_err(SetupError::UnsupportedKey)?;

        if settings.insecure {
            return Ok(Self { certificate, verifier: None });
        }
        let provider = Arc::new(crate::crypto_provider());
        let roots = tls::roots(settings)?;
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider).build()?;
        Ok(Self { certificate, verifier: Some(verifier) })
    }

    fn verify(&self, certificate: &[u8], name: &str) -> Result<(), Failure> {
        let Some(verifier) = &self.verifier else { return Ok(()) };
        let name = ServerName::try_from(name).map_err(tls_failure)?;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(clock::wall_millis()));
        let verified = verifier.verify_server_cert(&certificate.into(), &[], &name, &[], now);
        verified.map(drop).map_err(|error| tls_failure(tls::explain(&io::Error::other(error))))
    }
}

/// Returns the test's client certificate, or else a self-signed one: the library needs a certificate
/// even if the server requests none.
fn client_certificate(settings: &Tls, secrets: &Secrets) -> Result<DtlsCertificate, SetupError> {
    let key = settings.key_secret.as_ref().and_then(|name| secrets.0.get(name));
    let (Some(cert), Some(key)) = (&settings.cert, key) else {
        let generated = rcgen::generate_simple_self_signed(["hyperscale".to_owned()])?;
        return Ok(DtlsCertificate {
            certificate: generated.cert.der().to_vec(),
            private_key: generated.signing_key.serialize_der(),
        });
    };

    let cert = CertificateDer::from_pem_slice(cert.as_bytes())
        .map_err(TlsConfigError::UnreadableCertificate)?;
    let key =
        PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(TlsConfigError::UnreadableKey)?;
    Ok(DtlsCertificate { certificate: cert.to_vec(), private_key: key.secret_der().to_vec() })
}

fn tls_failure(why: impl fmt::Display) -> Failure {
    Failure::new(Outcome::Tls, why.to_string())
}

/// A closed port shows up as an error on the next send or receive.
fn socket_failure(error: io::Error) -> Failure {
    Failure::new(Outcome::Connect, error.to_string())
}

/// A DTLS session. It is unusable after an error or a cancelled call.
pub struct Dtls {
    socket: DatagramSocket,
    engine: dimpl::Dtls,
    /// The engine's next retransmission timer.
    next_timer: Instant,
    peer_certificate: Option<Vec<u8>>,
    received: VecDeque<Vec<u8>>,
    is_connected: bool,
    is_closed: bool,
}

impl fmt::Debug for Dtls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dtls").field("socket", &self.socket).finish_non_exhaustive()
    }
}

impl Dtls {
    /// Drops the messages that have arrived; false if the server has ended the session.
    pub async fn is_open(&mut self, scratch: &Scratch) -> bool {
        while !self.is_closed {
            let read = self.socket.try_read(&mut scratch.borrow_mut());
            let is_fine = match read {
                Err(error) => return error.kind() == ErrorKind::WouldBlock,
                Ok(read) => self.handle(Some(read), scratch).await.is_ok(),
            };
            self.is_closed |= !is_fine;
            self.received.clear();
            // Yield, so that a flood cannot block the core.
            tokio::task::coop::consume_budget().await;
        }
        false
    }

    /// Sends a message.
    ///
    /// # Errors
    ///
    /// If the session is lost.
    pub async fn send(&mut self, message: &[u8], scratch: &Scratch) -> Result<(), Failure> {
        self.received.clear();
        if self.engine.send_application_data(message).map_err(|error| self.failure(&error))?
            < message.len()
        {
            return Err(tls_failure("the DTLS session does not take the message"));
        }
        self.flush(scratch).await
    }

    /// Waits for a message.
    ///
    /// # Errors
    ///
    /// If the session is lost.
    pub async fn receive(&mut self, scratch: &Scratch) -> Result<Vec<u8>, Failure> {
        loop {
            match self.received.pop_front() {
                Some(message) => return Ok(message),
                None => self.advance(scratch).await?,
            }
        }
    }

    /// Sends `close_notify`; over UDP, the server has no other way to detect the end.
    ///
    /// # Errors
    ///
    /// If the session is lost.
    pub async fn close(&mut self, scratch: &Scratch) -> Result<(), Failure> {
        self.engine.close().map_err(|error| self.failure(&error))?;
        self.flush(scratch).await
    }

    /// Handles the next datagram or timer.
    async fn advance(&mut self, scratch: &Scratch) -> Result<(), Failure> {
        if self.is_closed {
            return Err(Failure::new(Outcome::Reset, "the server ended the DTLS session"));
        }
        let read = match self.next_timer.checked_duration_since(clock::now()) {
            Some(wait) if wait > TIMER_MAX => Some(self.socket.read(scratch).await),
            Some(wait) if !wait.is_zero() => {
                tokio::time::timeout(wait, self.socket.read(scratch)).await.ok()
            }
            _ => None,
        };
        self.handle(read.transpose().map_err(socket_failure)?, scratch).await
    }

    /// Gives the engine the time, and the datagram that was just read.
    async fn handle(&mut self, read: Option<usize>, scratch: &Scratch) -> Result<(), Failure> {
        self.engine.handle_timeout(clock::now()).map_err(|error| self.failure(&error))?;
        if let Some(read) = read {
            self.engine
                .handle_packet(&scratch.borrow()[..read])
                .map_err(|error| self.failure(&error))?;
        }
        self.flush(scratch).await
    }

    /// Handles all output of the engine, which ends with the time of its next timer.
    async fn flush(&mut self, scratch: &Scratch) -> Result<(), Failure> {
        let mut unsent = Vec::new();
        self.next_timer = loop {
            match self.engine.poll_output(&mut scratch.borrow_mut()) {
                // Once a packet has to wait, all later ones wait too, to keep their order.
                Output::Packet(packet) if !unsent.is_empty() => unsent.push(packet.to_vec()),
                Output::Packet(packet) => match self.socket.try_send(packet) {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {
                        unsent.push(packet.to_vec())
                    }
                    Err(error) => return Err(socket_failure(error)),
                },
                Output::ApplicationData(message) => self.received.push_back(message.to_vec()),
                Output::PeerCert(certificate) => self.peer_certificate = Some(certificate.to_vec()),
                Output::Connected => self.is_connected = true,
                Output::CloseNotify => self.is_closed = true,
                Output::BufferTooSmall { needed } => {
                    return Err(tls_failure(format!("a DTLS record has {needed} bytes")));
                }
                Output::Timeout(next_timer) => break next_timer,
                _ => {}
            }
        };

        // These packets were copied, because other VUs use the shared buffer during a wait.
        for packet in unsent {
            self.socket.send(&packet).await.map_err(socket_failure)?;
        }
        Ok(())
    }

    fn failure(&self, error: &dimpl::Error) -> Failure {
        if self.is_connected {
            return Failure::new(Outcome::Reset, format!("the DTLS session failed: {error}"));
        }
        tls_failure(format!(
            "the DTLS handshake failed: {error}; Hyperscale takes certificates of P-256 and P-384, \
             and with `psk` the cipher PSK_AES128_CCM_8"
        ))
    }
}
