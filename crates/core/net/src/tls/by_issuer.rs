//! Chooses among several client certificates by the CAs that a server accepts.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;

/// Sends the first certificate from a CA that the server names, or else the first of all.
#[derive(Debug)]
pub(super) struct ByIssuer(pub(super) Vec<Arc<CertifiedKey>>);

impl ResolvesClientCert for ByIssuer {
    fn resolve(&self, issuers: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        if let [only] = self.0.as_slice() {
            return Some(Arc::clone(only));
        }

        let accepted = self.0.iter().find(|candidate| {
            candidate.cert.iter().any(|certificate| has_any_name(certificate, issuers))
        });
        accepted.or(self.0.first()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// A certificate contains the name of its issuer byte for byte.
fn has_any_name(certificate: &[u8], names: &[&[u8]]) -> bool {
    let mut names = names.iter().filter(|name| !name.is_empty());
    names.any(|name| certificate.windows(name.len()).any(|part| part == *name))
}

#[cfg(test)]
mod tests {
    use rustls_pki_types::pem::PemObject;
    use rustls_pki_types::{CertificateDer, PrivateKeyDer};

    use super::*;

    fn candidate(content: &'static [u8]) -> Arc<CertifiedKey> {
        let key = PrivateKeyDer::from_pem_slice(include_bytes!("../../tests/data/client-ec.key"));
        let key = rustls::crypto::ring::sign::any_supported_type(&key.unwrap()).unwrap();
        Arc::new(CertifiedKey::new(vec![CertificateDer::from(content)], key))
    }

    #[test]
    fn a_server_gets_the_certificate_from_its_ca_or_else_the_first() {
        let resolver = ByIssuer(vec![candidate(b"ann, by shop"), candidate(b"bo, by bank")]);

        for (issuer, expected) in [("bank", 1), ("shop", 0), ("other", 0), ("", 0)] {
            let chosen = resolver.resolve(&[issuer.as_bytes()], &[]).unwrap();

            assert!(Arc::ptr_eq(&chosen, &resolver.0[expected]), "{issuer}");
        }
    }
}
