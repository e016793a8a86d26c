//! Refuses a certificate in a way that shows the reason.
//!
//! If a certificate is refused during the TLS handshake, its holder receives a standard alert with
//! the reason, which every release can read. After the handshake, it would only see a closed
//! connection.

use std::fmt::Debug;
use std::sync::Arc;

use hyperscale_certs::CertificateHashes;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

/// The certificates that a node refuses although its CA has signed them.
pub(crate) trait Revocations: Debug + Send + Sync {
    /// Whether the certificate is revoked.
    fn contains(&self, certificate: &CertificateHashes) -> std::io::Result<bool>;
}

/// Accepts a certificate only if the standard verifier does, and if it is not revoked.
#[derive(Debug)]
pub(crate) struct NodeVerifier<Standard: ?Sized> {
    standard: Arc<Standard>,
    revoked: Arc<dyn Revocations>,
}

impl<Standard: ?Sized> NodeVerifier<Standard> {
    pub(crate) fn new(standard: Arc<Standard>, revoked: Arc<impl Revocations + 'static>) -> Self {
        Self { standard, revoked }
    }

    fn check_revocation(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        match self.revoked.contains(&CertificateHashes::of(certificate)) {
            Ok(false) => Ok(()),
            Ok(true) => Err(CertificateError::Revoked.into()),
            Err(error) => Err(Error::General(format!("cannot read the revocation list: {error}"))),
        }
    }
}

impl ServerCertVerifier for NodeVerifier<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // The standard verifier checks the name last, so any other TLS service would look like a
        // node with another CA.
        verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;

        let verified = self.standard.verify_server_cert(
            certificate,
            intermediates,
            name,
            ocsp_response,
            now,
        )?;
        self.check_revocation(certificate)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}

impl ClientCertVerifier for NodeVerifier<dyn ClientCertVerifier> {
    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.standard.verify_client_cert(certificate, intermediates, now)?;
        self.check_revocation(certificate)?;
        Ok(verified)
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.standard.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
