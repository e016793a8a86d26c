//! Clients that reach the API through a gate's port for nodes.
//!
//! That port is open to other machines anyway, and the cluster's CA can vouch for it. So a client
//! that has the CA and a token needs no further port or certificate on any gate.

use std::net::SocketAddr;
use std::sync::Arc;

use hyperscale_api::GATE_DNS_NAME;
use hyperscale_certs::NODE_DNS_NAME;
use hyperscale_certs::join::Registry;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, mpsc};
use tokio_rustls::server::TlsStream;

use crate::error::NodeError;

/// The API server takes each connection at once, and has limits of its own.
const QUEUE_CAPACITY: usize = 256;

/// A client's connection after its TLS handshake.
#[derive(Debug)]
pub struct ClientConnection {
    /// The encrypted connection.
    pub stream: TlsStream<TcpStream>,
    /// The address of the client.
    pub from: SocketAddr,
}

/// The queue from the node's listener to the API server.
#[derive(Debug, Clone)]
pub(crate) struct ClientConnections {
    sender: mpsc::Sender<ClientConnection>,
    receiver: Arc<Mutex<mpsc::Receiver<ClientConnection>>>,
}

impl ClientConnections {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        Self { sender, receiver: Arc::new(Mutex::new(receiver)) }
    }

    /// Closes the connection if the API server is not taking any.
    pub(crate) fn hand_over(&self, connection: ClientConnection) {
        if self.sender.try_send(connection).is_err() {
            tracing::debug!("client connection closed, API busy or stopped");
        }
    }

    pub(crate) async fn next(&self) -> ClientConnection {
        match self.receiver.lock().await.recv().await {
            Some(connection) => connection,
            // This value has a sender, so the queue never closes.
            None => std::future::pending().await,
        }
    }
}

/// TLS settings for clients. Browsers and other programs check the host by which they know the gate.
pub(crate) fn server_config(
    registry: &Registry,
    own_address: SocketAddr,
    advertised: Option<&str>,
) -> Result<Arc<ServerConfig>, NodeError> {
    let mut names = vec![GATE_DNS_NAME.to_owned(), own_address.ip().to_string()];
    let host_name = advertised.filter(|address| address.parse::<SocketAddr>().is_err());
    let host_name = host_name.and_then(|address| Some(address.rsplit_once(':')?.0));
    names.extend(host_name.filter(|name| *name != NODE_DNS_NAME).map(str::to_owned));
    let [certificate, key] = registry.issue_for_api(names)?;

    let build = || -> Result<ServerConfig, Box<dyn std::error::Error>> {
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes())?];
        let provider = Arc::new(hyperscale_net::crypto_provider());
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes())?)?;
        server.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(server)
    };
    build().map(Arc::new).map_err(|error| {
        NodeError::Config(format!("cannot create the certificate for clients: {error}"))
    })
}
