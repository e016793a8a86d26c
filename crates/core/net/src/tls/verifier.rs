//! Verifies server certificates for rustls, and tells invalid ones from unsupported ones.

use std::sync::Arc;

use hyperscale_plan::Tls;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::{CertificateError, DigitallySignedStruct, OtherError, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};

use super::unsupported_key::UnsupportedKey;

/// What is checked of a server's certificate. Handshake signatures are always verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verification {
    None,
    Issuer,
    /// The issuer and the names.
    Full,
}

impl Verification {
    pub(crate) const fn unless_insecure(self, settings: &Tls) -> Self {
        if settings.insecure { Self::None } else { self }
    }
}

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) verification: Verification,
    pub(super) roots: Arc<RootCertStore>,
}

impl Verifier {
    /// Replaces a misleading error of a chain with its real cause.
    fn diagnose_chain(
        &self,
        error: rustls::Error,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> rustls::Error {
        // A certificate contains the name of its issuer byte for byte.
        let mut named_roots = self.roots.roots.iter().filter(|root| {
            let name: &[u8] = &root.subject;
            let mut chain = intermediates.iter().chain([leaf]);
            !name.is_empty() && chain.any(|der| der.windows(name.len()).any(|part| part == name))
        });

        match &error {
            rustls::Error::InvalidCertificate(
                CertificateError::BadSignature
                | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
            ) => (named_roots.find_map(UnsupportedKey::of_anchor))
                .or_else(|| intermediates.iter().find_map(UnsupportedKey::of_certificate))
                .map_or(error, key_error),
            // webpki refuses a CA certificate before it looks for the issuer.
            rustls::Error::InvalidCertificate(CertificateError::Other(other))
                if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
                    && named_roots.next().is_none() =>
            {
                CertificateError::UnknownIssuer.into()
            }
            _ => error,
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.verification == Verification::None {
            return Ok(ServerCertVerified::assertion());
        }

        let parsed = rustls::server::ParsedCertificate::try_from(certificate)?;
        rustls::client::verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.provider.signature_verification_algorithms.all,
        )
        .map_err(|error| self.diagnose_chain(error, certificate, intermediates))?;

        if self.verification == Verification::Full {
            rustls::client::verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = public_key(certificate)?;
        let key = webpki::RawPublicKeyEntity::try_from(&key)
            .map_err(|_invalid| CertificateError::BadEncoding)?;

        // In TLS 1.2, a scheme does not name its curve, so it has several algorithms.
        let schemes = self.provider.signature_verification_algorithms.mapping.iter();
        let is_valid = (schemes.filter(|(scheme, _)| *scheme == signature.scheme))
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| {
                key.verify_signature(*algorithm, message, signature.signature()).is_ok()
            });
        if is_valid {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(diagnose_signature(CertificateError::BadSignature.into(), certificate))
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(
            message,
            &public_key(certificate)?,
            signature,
            algorithms,
        )
        .map_err(|error| diagnose_signature(error, certificate))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

fn diagnose_signature(error: rustls::Error, signer: &CertificateDer<'_>) -> rustls::Error {
    UnsupportedKey::of_certificate(signer).map_or(error, key_error)
}

fn key_error(key: UnsupportedKey) -> rustls::Error {
    CertificateError::Other(OtherError(Arc::new(key))).into()
}

/// The key of a certificate. As a trust anchor, webpki also reads X.509 v1 and unknown extensions.
fn public_key(
    certificate: &CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    let anchor = webpki::anchor_from_trusted_cert(certificate);
    Ok(webpki::spki_for_anchor(&anchor.map_err(|_invalid| CertificateError::BadEncoding)?))
}
