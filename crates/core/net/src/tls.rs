//! Builds TLS connectors from the settings of a test: versions, trusted CAs, and client certificate.

mod by_issuer;
mod config_error;
pub mod files;
mod handshake_error;
mod identity_pem;
#[cfg(feature = "openssl")]
mod openssl_connector;
#[cfg(feature = "openssl")]
mod openssl_identity;
mod trust;
mod unsupported_key;
mod verifier;

use std::cell::OnceCell;
use std::sync::Arc;

use hyperscale_plan::{Secrets, Tls, TlsVersion};
use rustls::client::{ClientSessionMemoryCache, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsConnector;

use self::by_issuer::ByIssuer;
pub use self::config_error::TlsConfigError;
pub(crate) use self::handshake_error::{explain, kind_of};
use self::identity_pem::{IdentityPem, identities};
#[cfg(feature = "openssl")]
pub(crate) use self::openssl_connector::OpenSslConnector;
pub(crate) use self::trust::roots;
pub use self::trust::{load_trust_store, system_roots_pem};
pub(crate) use self::unsupported_key::UnsupportedKey;
pub(crate) use self::verifier::Verification;
use self::verifier::Verifier;

/// Sessions that a VU keeps. rustls counts eight for each server.
const TICKETS_MAX: usize = 64;

/// The TLS sessions of one VU. No other VU resumes them: that would spare the target most of the
/// cost of a new client.
#[derive(Debug, Default)]
pub struct Tickets(OnceCell<Arc<ClientSessionMemoryCache>>);

impl Tickets {
    /// A connector like the given one that keeps its sessions here.
    pub(crate) fn resuming(&self, connector: &TlsConnector) -> TlsConnector {
        let store = self.0.get_or_init(|| Arc::new(ClientSessionMemoryCache::new(TICKETS_MAX)));
        let mut config = ClientConfig::clone(connector.config());
        config.resumption = Resumption::store(Arc::<ClientSessionMemoryCache>::clone(store));
        TlsConnector::from(Arc::new(config))
    }
}

/// The connector for a plan's settings, with session resumption disabled.
///
/// # Errors
///
/// If the certificates or versions cannot be used.
pub fn connector(settings: &Tls, secrets: &Secrets) -> Result<TlsConnector, TlsConfigError> {
    let config = client_config(settings, secrets, Verification::Full.unless_insecure(settings))?;
    Ok(TlsConnector::from(Arc::new(config)))
}

/// The cryptography for all uses of rustls.
#[must_use]
#[expect(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but another library would change the handshakes that targets see"
)]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

pub(crate) fn client_config(
    settings: &Tls,
    secrets: &Secrets,
    verification: Verification,
) -> Result<ClientConfig, TlsConfigError> {
    let mut provider = crypto_provider();
    provider.cipher_suites.retain(|suite| allows_suite(settings, *suite));
    let provider = Arc::new(provider);
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&enabled_versions(settings))
        .map_err(|_no_usable_suite| TlsConfigError::NoVersion)?;

    let roots = match verification {
        Verification::None => Arc::new(RootCertStore::empty()),
        Verification::Issuer | Verification::Full => roots(settings)?,
    };
    let verifier = Arc::new(Verifier { provider, verification, roots });
    let mut config = (builder.dangerous().with_custom_certificate_verifier(verifier))
        .with_client_cert_resolver(Arc::new(client_identities(settings, secrets)?));

    config.resumption = Resumption::disabled();
    Ok(config)
}

/// A test's list of ciphers does not restrict TLS 1.3.
fn allows_suite(settings: &Tls, suite: rustls::SupportedCipherSuite) -> bool {
    settings.ciphers.is_empty()
        || suite.tls13().is_some()
        || settings.ciphers.iter().any(|name| suite.suite().as_str() == Some(name))
}

fn enabled_versions(settings: &Tls) -> Vec<&'static rustls::SupportedProtocolVersion> {
    [(TlsVersion::V1_2, &rustls::version::TLS12), (TlsVersion::V1_3, &rustls::version::TLS13)]
        .into_iter()
        .filter(|(version, _)| settings.min.is_none_or(|min| *version >= min))
        .filter(|(version, _)| settings.max.is_none_or(|max| *version <= max))
        .map(|(_, supported)| supported)
        .collect()
}

/// Checks each client certificate and its key before a test runs.
///
/// # Errors
///
/// If they cannot be read or do not belong together.
pub fn check_client_certificate(settings: &Tls, secrets: &Secrets) -> Result<(), TlsConfigError> {
    check_identity(settings, secrets)?;
    (0..settings.certs.len())
        .try_for_each(|index| check_identity(&settings.with_certificate(Some(index)), secrets))
}

fn check_identity(settings: &Tls, secrets: &Secrets) -> Result<(), TlsConfigError> {
    let identity = client_identities(settings, secrets);
    #[cfg(feature = "openssl")]
    if let Err(TlsConfigError::UnusableKey(_)) = identity {
        return OpenSslConnector::new(settings, secrets, Verification::None, &[]).map(drop);
    }
    identity.map(drop)
}

fn client_identities(settings: &Tls, secrets: &Secrets) -> Result<ByIssuer, TlsConfigError> {
    identities(settings, secrets)?.iter().map(certified_key).collect::<Result<_, _>>().map(ByIssuer)
}

fn certified_key(identity: &IdentityPem<'_>) -> Result<Arc<CertifiedKey>, TlsConfigError> {
    let chain = CertificateDer::pem_slice_iter(identity.chain.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(TlsConfigError::UnreadableCertificate)?;
    let key = signing_key(identity.key)?;

    // rustls can check that the key fits the certificate, but it refuses all certificates of X.509
    // v1, which `openssl x509 -req` makes. The public key is in the certificate byte for byte.
    let is_pair = chain.first().zip(key.public_key()).is_some_and(|(certificate, public)| {
        certificate.windows(public.len()).any(|part| part == public.as_ref())
    });
    if !is_pair {
        return Err(TlsConfigError::KeyMismatch);
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

fn signing_key(key_pem: &str) -> Result<Arc<dyn SigningKey>, TlsConfigError> {
    if key_pem.contains("ENCRYPTED") {
        return Err(TlsConfigError::EncryptedKey);
    }

    let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => TlsConfigError::NoKey,
        error => TlsConfigError::UnreadableKey(error),
    })?;
    crypto_provider().key_provider.load_private_key(key).map_err(TlsConfigError::UnusableKey)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Test-only credentials, created with `openssl x509 -req`.
    const EC: [&str; 2] =
        [include_str!("../tests/data/client-ec.pem"), include_str!("../tests/data/client-ec.key")];
    const RSA: [&str; 2] = [
        include_str!("../tests/data/client-rsa.pem"),
        include_str!("../tests/data/client-rsa.key"),
    ];

    fn check(cert: &str, key: &str) -> Result<(), String> {
        let (cert, key_secret) = (Some(cert.to_owned()), Some("key".to_owned()));
        let secrets = Secrets([("key".to_owned(), key.to_owned())].into());
        check_client_certificate(&Tls { cert, key_secret, ..Tls::default() }, &secrets)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn client_certificates_as_openssl_makes_them_are_taken() {
        for [cert, key] in [EC, RSA] {
            assert_eq!(check(cert, key), Ok(()));
        }
    }

    #[test]
    fn keys_that_do_not_go_with_the_certificate_are_found_before_a_test_runs() {
        let encrypted =
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nMIHs\n-----END ENCRYPTED PRIVATE KEY-----\n";
        let old = "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nMIHs\n-----END EC PRIVATE KEY-----\n";
        let rows = [
            (RSA[1], "does not belong"),
            (encrypted, "is encrypted"),
            (old, "is encrypted"),
            (EC[0], "no private key"),
            ("-----BEGIN PRIVATE KEY-----\nMIHs\n-----END PRIVATE KEY-----\n", "cannot use"),
        ];
        for (key, problem) in rows {
            let error = check(EC[0], key).unwrap_err();

            assert!(error.contains(problem), "{problem}: {error}");
        }
    }
}
