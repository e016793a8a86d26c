//! Asks the managers of `--join` for a worker's certificate.

use std::io;
use std::net::SocketAddr;

use hyperscale_certs::NODE_DNS_NAME;
use hyperscale_certs::join::{Grant, JoinRequest, JoinResponse, Refusal};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::pinning::{UntrustedServer, client_config};
use super::{EXCHANGE_TIMEOUT, read_line, send};
use crate::discovery::lookup::check_syntax;
use crate::discovery::seeds;
use crate::security::tls::JOIN_PROTOCOL;

/// Most of a response is the revocation list, with about 130 bytes for each certificate.
const RESPONSE_BYTES_MAX: u64 = 16 << 20;

/// No manager has issued a certificate.
#[derive(Debug, thiserror::Error)]
#[error("cannot join {address}: {cause}")]
pub struct JoinError {
    address: String,
    /// The most relevant of the causes at all addresses.
    pub cause: JoinCause,
}

/// The reason why one address yields no certificate.
#[derive(Debug, thiserror::Error)]
pub enum JoinCause {
    /// The address is malformed.
    #[error(transparent)]
    Address(io::Error),
    /// The name lookup or the connection has failed.
    #[error("{0}; check that the manager is running, and that its port is open")]
    Unreachable(#[from] io::Error),
    /// The token was not sent.
    #[error(transparent)]
    Untrusted(#[from] UntrustedServer),
    /// A node of the cluster has refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The response cannot be decoded.
    #[error("the manager's response is unreadable; use the same release on both nodes")]
    BadResponse,
}

/// Orders the causes at several addresses. Often only one manager has the CA, and a worker must
/// wait for that manager although the others refuse.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    WrongNode,
    Temporary,
    Final,
}

impl JoinCause {
    /// Whether the same request may succeed later.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        self.relevance() == Relevance::Temporary
    }

    const fn relevance(&self) -> Relevance {
        match self {
            Self::Refused(Refusal::NoCa | Refusal::NotManager)
            | Self::Untrusted(UntrustedServer::OlderRelease | UntrustedServer::NotManager(_)) => {
                Relevance::WrongNode
            }
            Self::Unreachable(_) | Self::Refused(Refusal::Unavailable) => Relevance::Temporary,
            Self::Address(_) | Self::Untrusted(_) | Self::Refused(_) | Self::BadResponse => {
                Relevance::Final
            }
        }
    }
}

/// Tries each address of `managers` once, until a manager issues a certificate.
///
/// # Errors
///
/// If none does.
pub async fn request_certificate(
    managers: &[String],
    request: &JoinRequest,
) -> Result<Grant, JoinError> {
    let mut errors = Vec::new();
    for seed in managers {
        match ask_seed(seed, request).await {
            Ok(grant) => return Ok(grant),
            Err(cause) => errors.push(JoinError { address: seed.clone(), cause }),
        }
    }

    let error = errors.into_iter().max_by_key(|error| error.cause.relevance());
    Err(error.unwrap_or_else(|| JoinError { address: "a manager".to_owned(), cause: no_address() }))
}

async fn ask_seed(seed: &str, request: &JoinRequest) -> Result<Grant, JoinCause> {
    if !seed.starts_with('@') {
        check_syntax(seed).map_err(|error| JoinCause::Address(io::Error::other(error)))?;
    }

    let mut causes = Vec::new();
    for address in seeds::resolve(seed).await? {
        match timeout(EXCHANGE_TIMEOUT, Box::pin(ask_manager(address, request))).await {
            Ok(Ok(grant)) => return Ok(grant),
            Ok(Err(cause)) => causes.push(cause),
            Err(elapsed) => causes.push(JoinCause::Unreachable(elapsed.into())),
        }
    }

    // Any response counts more than none: a name often has an IPv6 address that never works.
    let cause = causes.into_iter().max_by_key(|cause| {
        let has_responded = !matches!(cause, JoinCause::Unreachable(_));
        (has_responded, cause.relevance())
    });
    Err(cause.unwrap_or_else(no_address))
}

fn no_address() -> JoinCause {
    JoinCause::Unreachable(io::Error::other("no address is listed"))
}

async fn ask_manager(address: SocketAddr, request: &JoinRequest) -> Result<Grant, JoinCause> {
    let config = client_config(request.token.ca_fingerprint()).map_err(io::Error::other)?;
    let name = ServerName::try_from(NODE_DNS_NAME).map_err(io::Error::other)?;
    let socket = TcpStream::connect(address).await?;
    let mut stream = TlsConnector::from(config).connect(name, socket).await.map_err(|error| {
        UntrustedServer::of_handshake(&error)
            .map_or(JoinCause::Unreachable(error), JoinCause::Untrusted)
    })?;

    let (_socket, session) = stream.get_ref();
    if session.alpn_protocol() != Some(JOIN_PROTOCOL) {
        return Err(UntrustedServer::OlderRelease.into());
    }

    send(&mut stream, request).await?;
    let line = read_line(&mut stream, RESPONSE_BYTES_MAX).await?;
    match serde_json::from_slice::<JoinResponse>(&line) {
        Ok(response) => Ok(response?),
        // The decoder's message could quote a key.
        Err(_undecodable) => Err(JoinCause::BadResponse),
    }
}
