//! Authenticates a gate or manager to a caller that knows only the fingerprint of the CA.
//!
//! The node appends the CA's certificate to its chain. Any server can do that, so the caller
//! uses the certificate only as the root of an ordinary verification.

use std::io;
use std::sync::Arc;

use hyperscale_certs::{Subject, fingerprint};
use hyperscale_model::Role;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError,
    RootCertStore, SignatureScheme,
};

use crate::security::tls::JOIN_PROTOCOL;

/// The reason why a caller does not send its token to a server.
#[derive(Debug, Clone, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum UntrustedServer {
    #[error(
        "this is not a port for nodes, and may be that of the API; use the address of a node's \
         --listen"
    )]
    NotNode,
    #[error(
        "this node runs an older release, which does not accept join tokens; stop all nodes and \
         upgrade them together (see docs/clusters/maintenance.md)"
    )]
    OlderRelease,
    #[error(
        "this server has another CA than the join token, so the token was not sent; check that \
         the address and the token belong to the same cluster"
    )]
    OtherCa,
    #[error("the server's certificate was refused ({0}); check it, and both machines' clocks")]
    Certificate(Error),
    #[error("this node is a {actual}, not a {needed}; use the address of a {needed}'s --listen")]
    OtherRole { actual: String, needed: Role },
}

impl UntrustedServer {
    /// Explains a failed handshake. Returns `None` if another attempt may succeed.
    pub(super) fn of_handshake(error: &io::Error) -> Option<Self> {
        match error.get_ref()?.downcast_ref::<Error>()? {
            Error::InvalidCertificate(CertificateError::Other(OtherError(cause))) => {
                cause.downcast_ref::<Self>().cloned()
            }
            // This server does not have the key of its certificate.
            invalid @ Error::InvalidCertificate(_) => Some(Self::Certificate(invalid.clone())),
            // A gate's API responds in these ways, without and with TLS.
            Error::InvalidMessage(_)
            | Error::AlertReceived(AlertDescription::NoApplicationProtocol) => Some(Self::NotNode),
            _ => None,
        }
    }
}

/// TLS settings whose handshake succeeds only with a node of this CA that has this role.
pub(super) fn client_config(ca_fingerprint: &str, role: Role) -> Result<Arc<ClientConfig>, Error> {
    let provider = Arc::new(hyperscale_net::crypto_provider());
    let verifier = PinnedCa {
        fingerprint: ca_fingerprint.to_owned(),
        role,
        algorithms: provider.signature_verification_algorithms,
    };

    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.alpn_protocols = vec![JOIN_PROTOCOL.to_vec()];
    Ok(Arc::new(config))
}

#[derive(Debug)]
struct PinnedCa {
    fingerprint: String,
    role: Role,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PinnedCa {
    fn verify_node(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), UntrustedServer> {
        let Ok(subject) = Subject::parse(certificate) else {
            return Err(UntrustedServer::NotNode);
        };
        if chain.is_empty() {
            return Err(UntrustedServer::OlderRelease);
        }

        let ca = chain.iter().find(|candidate| fingerprint(candidate) == self.fingerprint);
        let ca = ca.ok_or(UntrustedServer::OtherCa)?;
        self.verify_issuer(certificate, ca, chain, now).map_err(UntrustedServer::Certificate)?;

        // A worker's certificate is valid for servers too, so a worker could collect tokens. Likewise, a
        // manager must not see a token that yields more than it has itself.
        if !subject.has_role(self.role) {
            return Err(UntrustedServer::OtherRole {
                actual: subject.roles.join(" and "),
                needed: self.role,
            });
        }
        Ok(())
    }

    fn verify_issuer(
        &self,
        certificate: &CertificateDer<'_>,
        ca: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone())?;
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &roots, chain, now, self.algorithms.all)
    }
}

impl ServerCertVerifier for PinnedCa {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _name_of_all_nodes: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.verify_node(certificate, chain, now) {
            Ok(()) => Ok(ServerCertVerified::assertion()),
            Err(cause) => Err(CertificateError::Other(OtherError(Arc::new(cause))).into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
