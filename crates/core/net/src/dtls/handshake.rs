//! Opens DTLS sessions.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use dimpl::{Config, PskResolver};
use hyperscale_plan::TlsVersion;

use super::{Dtls, Scratch, Setup, failed};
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
        let (settings, timeout) = (&self.settings.tls, self.settings.tls_timeout);
        let setup = || {
            self.dtls.get_or_init(|| Setup::new(settings, &self.secrets)).as_ref().map_err(failed)
        };
        let (socket, config) = (self.udp(origin).await?, Config::builder());
        let mut engine = match psk {
            Some(_) if settings.min == Some(TlsVersion::V1_3) => {
                return Err(failed("`psk` needs DTLS 1.2, which `tls.min` excludes"));
            }
            Some(psk) => {
                let config = config.with_psk_client(psk.identity.clone(), Arc::new(psk.clone()));
                dimpl::Dtls::new_12_psk(Arc::new(config.build().map_err(failed)?), clock::now())
            }
            None => {
                let new = match (settings.min, settings.max) {
                    (Some(TlsVersion::V1_3), _) => dimpl::Dtls::new_13,
                    (_, Some(TlsVersion::V1_2)) => dimpl::Dtls::new_12,
                    _ => dimpl::Dtls::new_auto,
                };
                new(
                    Arc::new(config.build().map_err(failed)?),
                    setup()?.certificate.clone(),
                    clock::now(),
                )
            }
        };
        engine.set_active(true);
        let start = clock::now();
        let mut session = Box::new(Dtls {
            socket,
            engine,
            wake: start,
            peer_certificate: None,
            received: VecDeque::new(),
            is_connected: false,
            is_closed: false,
        });
        let handshake = async {
            while !session.is_connected {
                session.advance(scratch).await?;
            }
            Ok(())
        };
        let late = |_elapsed| failed(format!("no DTLS session within {timeout:?}"));
        tokio::time::timeout(timeout, handshake).await.map_err(late)??;
        if psk.is_none() {
            let certificate = session
                .peer_certificate
                .take()
                .ok_or_else(|| failed("the server has no certificate"))?;
            setup()?
                .verify(&certificate, settings.server_name.as_deref().unwrap_or(&origin.host))?;
        }
        Ok((session, clock::now() - start))
    }
}
