//! DTLS towards the target.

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
use crate::{clock, tls};

/// The read buffer that the VUs of a core share.
type Scratch = RefCell<Box<[u8]>>;

/// The library's timers are much shorter. If it has none, it names a time in ten years.
const TIMER_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// What all sessions of a dialer share.
pub(crate) struct Setup {
    certificate: DtlsCertificate,
    /// `None` if verification is skipped.
    verifier: Option<Arc<WebPkiServerVerifier>>,
}

impl Setup {
    fn new(settings: &Tls, secrets: &Secrets) -> Result<Self, String> {
        let certificate =
            match (&settings.cert, settings.key_secret.as_ref().and_then(|key| secrets.0.get(key)))
            {
                (Some(cert), Some(key)) => DtlsCertificate {
                    certificate: CertificateDer::from_pem_slice(cert.as_bytes())
                        .map_err(|error| format!("cannot read `tls.cert`: {error}"))?
                        .to_vec(),
                    private_key: PrivateKeyDer::from_pem_slice(key.as_bytes())
                        .map_err(|error| format!("cannot read `tls.key`: {error}"))?
                        .secret_der()
                        .to_vec(),
                },
                // The library needs a certificate even if the server requests none.
                _ => {
                    let made = rcgen::generate_simple_self_signed(["hyperscale".to_owned()]);
                    let made =
                        made.map_err(|error| format!("cannot create a certificate: {error}"))?;
                    DtlsCertificate {
                        certificate: made.cert.der().to_vec(),
                        private_key: made.signing_key.serialize_der(),
                    }
                }
            };
        // Validate the key here: the library would panic on an unsupported one.
        (dimpl::crypto::rust_crypto::default_provider().key_provider)
            .load_private_key(&certificate.private_key)
            .map_err(|error| format!("DTLS needs a `tls.key` of P-256 or P-384: {error}"))?;
        let verifier = (!settings.insecure).then(|| {
            let provider = Arc::new(rustls::crypto::ring::default_provider());
            let builder = WebPkiServerVerifier::builder_with_provider(
                Arc::new(tls::roots(settings)?),
                provider,
            );
            builder.build().map_err(|error| format!("cannot verify certificates: {error}"))
        });
        Ok(Self { certificate, verifier: verifier.transpose()? })
    }

    fn verify(&self, certificate: &[u8], name: &str) -> Result<(), Failure> {
        let Some(verifier) = &self.verifier else { return Ok(()) };
        let name = ServerName::try_from(name).map_err(failed)?;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(clock::wall_millis()));
        let verified = verifier.verify_server_cert(&certificate.into(), &[], &name, &[], now);
        verified.map(drop).map_err(|error| failed(tls::explain(&io::Error::other(error))))
    }
}

fn failed(why: impl fmt::Display) -> Failure {
    Failure::new(Outcome::Tls, why.to_string())
}

/// A closed port shows up as an error on the next send or receive.
fn lost(error: io::Error) -> Failure {
    Failure::new(Outcome::Connect, error.to_string())
}

/// A DTLS session. It is unusable after an error or a cancelled call.
pub struct Dtls {
    socket: DatagramSocket,
    engine: dimpl::Dtls,
    /// The engine's next retransmission timer.
    wake: Instant,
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
            return Err(failed("the DTLS session does not take the message"));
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
        let read = match self.wake.checked_duration_since(clock::now()) {
            Some(wait) if wait > TIMER_MAX => Some(self.socket.read(scratch).await),
            Some(wait) if !wait.is_zero() => {
                tokio::time::timeout(wait, self.socket.read(scratch)).await.ok()
            }
            _ => None,
        };
        self.handle(read.transpose().map_err(lost)?, scratch).await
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

    async fn flush(&mut self, scratch: &Scratch) -> Result<(), Failure> {
        let mut unsent = Vec::new();
        self.wake = loop {
            match self.engine.poll_output(&mut scratch.borrow_mut()) {
                Output::Packet(packet) => {
                    match unsent.is_empty().then(|| self.socket.try_send(packet)) {
                        Some(Ok(())) => {}
                        Some(Err(error)) if error.kind() != ErrorKind::WouldBlock => {
                            return Err(lost(error));
                        }
                        Some(Err(_)) | None => unsent.push(packet.to_vec()),
                    }
                }
                Output::ApplicationData(message) => self.received.push_back(message.to_vec()),
                Output::PeerCert(certificate) => self.peer_certificate = Some(certificate.to_vec()),
                Output::Connected => self.is_connected = true,
                Output::CloseNotify => self.is_closed = true,
                Output::BufferTooSmall { needed } => {
                    return Err(failed(format!("a DTLS record has {needed} bytes")));
                }
                Output::Timeout(wake) => break wake,
                _ => {}
            }
        };
        for packet in unsent {
            self.socket.send(&packet).await.map_err(lost)?;
        }
        Ok(())
    }

    fn failure(&self, error: &dimpl::Error) -> Failure {
        match self.is_connected {
            true => Failure::new(Outcome::Reset, format!("the DTLS session failed: {error}")),
            false => failed(format!(
                "the DTLS handshake failed: {error}; Hyperscale takes certificates of P-256 and P-384, and \
                 with `psk` the cipher PSK_AES128_CCM_8"
            )),
        }
    }
}
