//! Sends a request for a certificate to the nodes of a cluster, until one of them responds.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_certs::NODE_DNS_NAME;
use hyperscale_certs::join::{Grant, JoinRequest, JoinToken, Refusal, Request};
use hyperscale_model::Role;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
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

/// A machine that is switched off does not refuse the connection.
const TCP_TIMEOUT: Duration = Duration::from_secs(2);

/// No node has issued a certificate.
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
    #[error("{0}; check that the node is running, and that its port is open")]
    Unreachable(#[from] io::Error),
    /// The token was not sent.
    #[error(transparent)]
    Untrusted(#[from] UntrustedServer),
    /// A node of the cluster has refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The response cannot be decoded.
    #[error("the node's response is unreadable; use the same release on both nodes")]
    BadResponse,
}

/// Orders the causes at several addresses. Often only one node has the CA, and a machine must
/// wait for that node although the others refuse.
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

    const fn has_responded(&self) -> bool {
        !matches!(self, Self::Unreachable(_))
    }

    const fn relevance(&self) -> Relevance {
        match self {
            Self::Refused(Refusal::NoCa | Refusal::NotManager)
            | Self::Untrusted(UntrustedServer::OlderRelease | UntrustedServer::OtherRole { .. }) => {
                Relevance::WrongNode
            }
            Self::Unreachable(_) | Self::Refused(Refusal::Unavailable | Refusal::Wait { .. }) => {
                Relevance::Temporary
            }
            Self::Address(_) | Self::Untrusted(_) | Self::Refused(_) | Self::BadResponse => {
                Relevance::Final
            }
        }
    }
}

/// Tries each of `seeds` once, until a node issues a certificate.
///
/// # Errors
///
/// If none does.
pub async fn request_certificate(
    seeds: &[String],
    request: &JoinRequest,
) -> Result<Grant, JoinError> {
    let role = if request.machine.is_some() { Role::Gate } else { Role::Manager };
    let server = Server { ca_fingerprint: request.token.ca_fingerprint(), role };
    server.ask(seeds, &Request::Join(Box::new(request.clone()))).await
}

/// Fetches the certificate of the CA that a token names from one of the `gates`, in PEM. The token
/// is not sent.
///
/// # Errors
///
/// If no gate of that CA responds.
pub async fn request_ca(gates: &[String], token: &JoinToken) -> Result<String, JoinError> {
    let ca_fingerprint = token.ca_fingerprint();
    let server = Server { ca_fingerprint, role: Role::Gate };
    server.ask(gates, &Request::Ca { ca: ca_fingerprint.to_owned() }).await
}

/// What a node must prove before it is sent a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Server<'a> {
    pub(super) ca_fingerprint: &'a str,
    pub(super) role: Role,
}

impl Server<'_> {
    pub(super) async fn ask<T: DeserializeOwned>(
        self,
        seeds: &[String],
        request: &Request,
    ) -> Result<T, JoinError> {
        let mut errors = Vec::new();
        for seed in seeds {
            match self.ask_seed(seed, request).await {
                Ok(response) => return Ok(response),
                Err(cause) => errors.push(JoinError { address: seed.clone(), cause }),
            }
        }

        let error = errors
            .into_iter()
            .max_by_key(|error| (error.cause.relevance(), error.cause.has_responded()));
        let address = format!("a {}", self.role);
        Err(error.unwrap_or_else(|| JoinError { address, cause: no_address() }))
    }

    async fn ask_seed<T: DeserializeOwned>(
        self,
        seed: &str,
        request: &Request,
    ) -> Result<T, JoinCause> {
        if !seed.starts_with('@') {
            check_syntax(seed).map_err(|error| JoinCause::Address(io::Error::other(error)))?;
        }

        let mut causes = Vec::new();
        for address in seeds::resolve(seed).await? {
            match timeout(EXCHANGE_TIMEOUT, Box::pin(self.ask_address(address, request))).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(cause)) => causes.push(cause),
                Err(elapsed) => causes.push(JoinCause::Unreachable(elapsed.into())),
            }
        }

        // Any response counts more than none: a name often has an IPv6 address that never works.
        let cause =
            causes.into_iter().max_by_key(|cause| (cause.has_responded(), cause.relevance()));
        Err(cause.unwrap_or_else(no_address))
    }

    async fn ask_address<T: DeserializeOwned>(
        self,
        address: SocketAddr,
        request: &Request,
    ) -> Result<T, JoinCause> {
        let config = client_config(self.ca_fingerprint, self.role).map_err(io::Error::other)?;
        let name = ServerName::try_from(NODE_DNS_NAME).map_err(io::Error::other)?;
        let socket = timeout(TCP_TIMEOUT, TcpStream::connect(address)).await;
        let socket = socket.map_err(|_elapsed| io::Error::other("the connection timed out"))??;
        let mut stream =
            TlsConnector::from(config).connect(name, socket).await.map_err(|error| {
                UntrustedServer::of_handshake(&error)
                    .map_or(JoinCause::Unreachable(error), JoinCause::Untrusted)
            })?;

        let (_socket, session) = stream.get_ref();
        if session.alpn_protocol() != Some(JOIN_PROTOCOL) {
            return Err(UntrustedServer::OlderRelease.into());
        }

        send(&mut stream, request).await?;
        let line = read_line(&mut stream, RESPONSE_BYTES_MAX).await?;
        match serde_json::from_slice::<Result<T, Refusal>>(&line) {
            Ok(response) => Ok(response?),
            // The decoder's message could quote a key.
            Err(_undecodable) => Err(JoinCause::BadResponse),
        }
    }
}

fn no_address() -> JoinCause {
    JoinCause::Unreachable(io::Error::other("no address is listed"))
}
