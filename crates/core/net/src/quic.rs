//! QUIC connections. Those of a core share one socket per local address.

use std::net::SocketAddr;
use std::sync::Arc;

use hyperscale_model::Outcome;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{ClientConfig, Connection, ConnectionError, Endpoint};

use crate::dial::{Dialer, Traffic};
use crate::failure::Failure;
use crate::stream::{ConnectTimings, Origin};
use crate::tls::TlsConfigError;
use crate::tls_client::{AlpnProtocols, Handshake};
use crate::unsent::{Unsent, any_address, probe_route};
use crate::{clock, happy_eyeballs};

const HTTP3: AlpnProtocols = &[b"h3"];

impl Dialer {
    /// Opens a connection that carries HTTP/3.
    ///
    /// # Errors
    ///
    /// With the outcome `dns`, `connect` or `tls`.
    pub async fn quic(&self, origin: &Origin) -> Result<(Connection, ConnectTimings), Failure> {
        if self.proxy_for(origin, Traffic::Web).is_some() {
            return Err(Failure::new(Outcome::Connect, "HTTP/3 does not go through a proxy"));
        }

        let connector = self
            .tls
            .rustls_connector(&Handshake::new(origin, HTTP3))
            .map_err(TlsConfigError::into_failure)?;
        let tls = QuicClientConfig::try_from(Arc::clone(connector.config())).map_err(|_error| {
            Failure::new(Outcome::Tls, "HTTP/3 needs TLS 1.3, which the test excludes")
        })?;
        let config = ClientConfig::new(Arc::new(tls));
        let name = self.settings.tls.server_name.as_deref().unwrap_or(&origin.host);
        let asked_at = clock::now();
        let addresses = self.addresses(origin).await?;

        // QUIC has one handshake for the connection and for TLS, so it gets both timeouts.
        let start = clock::now();
        let limit = self.settings.connect_timeout + self.settings.tls_timeout;
        let connect = |address| self.quic_to(address, name, config.clone());
        let connection = happy_eyeballs::first_connection(&addresses, limit, connect)
            .await
            .map_err(|failure| self.missing_route(&addresses).unwrap_or(failure))?;
        self.count_opened();
        self.reached.note_origin(origin, true);
        let connect = clock::now() - start;
        Ok((connection, ConnectTimings { lookup: start - asked_at, connect, ..Default::default() }))
    }

    /// Returns the failure for addresses of which none has a route. QUIC treats a packet that it
    /// cannot send as lost, so its own error is only a timeout.
    fn missing_route(&self, addresses: &[SocketAddr]) -> Option<Failure> {
        // The test's source addresses may have routes that the probe would not find.
        if !self.settings.source_ips.is_empty() {
            return None;
        }

        let mut failure = None;
        for address in addresses {
            let error = probe_route(*address).err()?;
            let cause = Unsent::of_routing(&error)?;
            failure = Some(Failure::unconnected(Some(cause), format!("{address}: {error}")));
        }
        failure
    }

    async fn quic_to(
        &self,
        address: SocketAddr,
        name: &str,
        config: ClientConfig,
    ) -> Result<Connection, Failure> {
        let connect_failure = |why: String| Failure::new(Outcome::Connect, why);
        let connecting = self
            .endpoint(address)?
            .connect_with(config, address, name)
            .map_err(|error| connect_failure(error.to_string()))?;
        connecting.await.map_err(|error| match error {
            ConnectionError::TransportError(error) => Failure::new(Outcome::Tls, error.to_string()),
            error => connect_failure(error.to_string()),
        })
    }

    fn endpoint(&self, to: SocketAddr) -> Result<Endpoint, Failure> {
        let source = self.resolver.source(to).unwrap_or_else(|| any_address(to));
        let mut endpoints = self.endpoints.borrow_mut();
        if let Some((_, known)) = endpoints.iter().find(|(known, _)| *known == source) {
            return Ok(known.clone());
        }
        let endpoint = Endpoint::client((source, 0).into())
            .map_err(|error| Failure::of_binding(&error, source))?;
        endpoints.push((source, endpoint.clone()));
        Ok(endpoint)
    }
}
