//! Opens DTLS sessions.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use dimpl::{Config, PskResolver};
use hyperscale_plan::TlsVersion;

use super::{Dtls, Scratch, Setup, tls_failure};
use crate::clock;
use crate::dial::{Dialer, Psk};
use crate::failure::Failure;
use crate::stream::Origin;

impl PskResolver for Psk {
    fn resolve(&self, _identity: &[u8]) -> Option<Vec<u8>> {
        Some(self.key.clone())
    }
}

impl Dialer {
    /// Opens a DTLS session, and returns how long its handshake took.
    ///
    /// # Errors
    ///
    /// With the outcome `dns`, `connect` or `tls`.
    pub async fn dtls(
        &self,
        origin: &Origin,
        psk: Option<&Psk>,
        scratch: &Scratch,
    ) -> Result<(Box<Dtls>, Duration), Failure> {
        let socket = self.udp(origin).await?;
        let mut engine = self.dtls_engine(origin, psk)?;
        engine.set_active(true); // The active side is the client.

        let start = clock::now();
        let mut session = Box::new(Dtls {
            socket,
            engine,
            // A timer that is already due makes the first `advance` start the handshake.
            next_timer: start,
            peer_certificate: None,
            received: VecDeque::new(),
            is_connected: false,
            is_closed: false,
        });

        let handshake = async {
            while !session.is_connected {
                // This handles one datagram or timer. `scratch` is the core's shared read buffer.
                session.advance(scratch).await?;
            }
            Ok(())
        };
        let timeout = self.settings.tls_timeout;
        let timed_out = |_elapsed| tls_failure(format!("no DTLS session within {timeout:?}"));
        tokio::time::timeout(timeout, handshake).await.map_err(timed_out)??;

        // The library only reports the certificate. With a pre-shared key, the server needs none.
        if psk.is_none() {
            let Some(certificate) = session.peer_certificate.take() else {
                return Err(tls_failure("the server has no certificate"));
            };
            let name = self.settings.tls.server_name.as_deref().unwrap_or(&origin.host);
            self.dtls_setup(origin)?.verify(&certificate, name)?;
        }
        Ok((session, clock::now() - start))
    }

    /// Creates the library's state machine for the DTLS versions that the test allows.
    fn dtls_engine(&self, origin: &Origin, psk: Option<&Psk>) -> Result<dimpl::Dtls, Failure> {
        let settings = &self.settings.tls;
        if settings.max.is_some_and(|max| max < TlsVersion::V1_2) {
            return Err(tls_failure("DTLS needs version 1.2 or 1.3, which `tls.max` excludes"));
        }
        if let Some(psk) = psk {
            if settings.min == Some(TlsVersion::V1_3) {
                return Err(tls_failure("`psk` needs DTLS 1.2, which `tls.min` excludes"));
            }
            let builder =
                Config::builder().with_psk_client(psk.identity.clone(), Arc::new(psk.clone()));
            let config = Arc::new(builder.build().map_err(tls_failure)?);
            return Ok(dimpl::Dtls::new_12_psk(config, clock::now()));
        }

        let new_engine = match (settings.min, settings.max) {
            (Some(TlsVersion::V1_3), _) => dimpl::Dtls::new_13,
            (_, Some(TlsVersion::V1_2)) => dimpl::Dtls::new_12,
            _ => dimpl::Dtls::new_auto,
        };
        let config = Arc::new(Config::builder().build().map_err(tls_failure)?);
        Ok(new_engine(config, self.dtls_setup(origin)?.certificate.clone(), clock::now()))
    }

    /// Returns the certificate and the verifier, which are created for the first session.
    fn dtls_setup(&self, origin: &Origin) -> Result<Rc<Setup>, Failure> {
        let certificate = self.settings.tls.certificate_index(&origin.host);
        let mut setups = self.dtls.borrow_mut();
        if let Some((_, setup)) = setups.iter().find(|(known, _)| *known == certificate) {
            return Ok(Rc::clone(setup));
        }

        let settings = self.settings.tls.with_certificate(certificate);
        let setup = Rc::new(Setup::new(&settings, &self.secrets).map_err(tls_failure)?);
        setups.push((certificate, Rc::clone(&setup)));
        Ok(setup)
    }
}
