//! The CAs that a test trusts.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_plan::Tls;
#[cfg(feature = "openssl")]
use openssl::x509::X509;
use rustls::RootCertStore;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use super::config_error::TlsConfigError;

/// The system's CAs. Reading them blocks the thread, on macOS for hundreds of milliseconds.
static SYSTEM: LazyLock<SystemRoots> = LazyLock::new(SystemRoots::read);

/// The system's CAs, parsed for OpenSSL. As for rustls, a malformed certificate is left out.
#[cfg(feature = "openssl")]
pub(super) static OPENSSL_ROOTS: LazyLock<Vec<X509>> = LazyLock::new(|| {
    system_certificates().iter().filter_map(|der| X509::from_der(der).ok()).collect()
});

struct SystemRoots {
    certificates: Vec<CertificateDer<'static>>,
    store: Arc<RootCertStore>,
}

impl SystemRoots {
    fn read() -> Self {
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            tracing::debug!(%error, "cannot read a part of the trust store");
        }

        let mut certificates = found.certs;
        let own_file = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
        // The library has read the file already, and a pipe cannot be read twice.
        if let Some(file) = &own_file
            && file.is_file()
        {
            match hyperscale_system::files::read_input(file) {
                Ok(bytes) => add_unicode_pem(&mut certificates, &bytes),
                Err(error) => tracing::warn!(%error, "cannot read SSL_CERT_FILE"),
            }
        }
        add_public_roots(&mut certificates, &|name| std::env::var_os(name));

        // Trust stores often contain a few malformed certificates, which must not spoil the rest.
        let mut store = RootCertStore::empty();
        certificates.retain(|certificate| store.add(certificate.as_ref().into()).is_ok());
        if let Some(file) = own_file
            && certificates.is_empty()
        {
            tracing::warn!(file = %file.display(), "found no PEM certificate in SSL_CERT_FILE");
        }

        Self { certificates, store: Arc::new(store) }
    }
}

/// Adds the certificates that `rustls_native_certs` misses after a byte order mark, or in UTF-16.
fn add_unicode_pem(certificates: &mut Vec<CertificateDer<'static>>, bytes: &[u8]) {
    // The library can read a file with comments in a legacy encoding.
    let Ok(decoded) = hyperscale_charset::decode(bytes) else { return };
    // Concatenated files have a byte order mark each.
    let pem = decoded.text.replace('\u{feff}', "");
    if pem.as_bytes() == bytes {
        return;
    }

    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        match certificate {
            Ok(known) if certificates.contains(&known) => {}
            Ok(certificate) => certificates.push(certificate),
            Err(error) => {
                tracing::warn!(%error, "cannot read the rest of SSL_CERT_FILE");
                break;
            }
        }
    }
}

/// Completes the system's store, unless the user has replaced it through an environment variable.
fn add_public_roots(
    certificates: &mut Vec<CertificateDer<'static>>,
    variable: &dyn Fn(&str) -> Option<OsString>,
) {
    if variable("SSL_CERT_FILE").is_some() || variable("SSL_CERT_DIR").is_some() {
        return;
    }

    for root in hyperscale_system::additional_roots().into_iter().map(CertificateDer::from) {
        if !certificates.contains(&root) {
            certificates.push(root);
        }
    }
}

/// Reads the system's CAs now if these settings need them, so that no request waits for them.
pub fn load_trust_store(settings: &Tls) {
    if !settings.insecure && settings.ca.is_none() {
        LazyLock::force(&SYSTEM);
        #[cfg(feature = "openssl")]
        LazyLock::force(&OPENSSL_ROOTS);
    }
}

/// Returns the trusted CAs: those in `tls.ca`, or else those of the system.
pub(crate) fn roots(settings: &Tls) -> Result<Arc<RootCertStore>, TlsConfigError> {
    let Some(pem) = &settings.ca else { return Ok(Arc::clone(&SYSTEM.store)) };

    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(TlsConfigError::UnreadableCa)?;
        roots.add(certificate).map_err(TlsConfigError::UnusableCa)?;
    }
    Ok(Arc::new(roots))
}

fn system_certificates() -> &'static [CertificateDer<'static>] {
    &SYSTEM.certificates
}

/// The system's certificate authorities, for a client that trusts them beside its own.
#[must_use]
pub fn system_roots_pem() -> String {
    let pem = system_certificates().iter().map(|certificate| {
        let text = BASE64_STANDARD.encode(certificate);
        format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
    });
    pem.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_cas_are_added_only_to_the_store_of_windows() {
        for (set, are_added) in
            [("PATH", cfg!(windows)), ("SSL_CERT_FILE", false), ("SSL_CERT_DIR", false)]
        {
            let mut certificates = Vec::new();

            add_public_roots(&mut certificates, &|name| (name == set).then(|| "own".into()));

            assert_eq!(!certificates.is_empty(), are_added, "{set}");
        }
    }

    #[cfg(feature = "openssl")]
    #[test]
    fn the_first_handshake_does_not_have_to_parse_the_trust_store() {
        load_trust_store(&Tls::default());

        assert!(LazyLock::get(&OPENSSL_ROOTS).is_some());
    }

    #[test]
    fn a_ca_file_can_have_a_byte_order_mark_or_be_in_utf_16() {
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAQID\r\n-----END CERTIFICATE-----\r\n";
        let utf_16: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();

        for bytes in [pem.as_bytes(), utf_16.as_slice()] {
            let mut certificates = Vec::new();

            add_unicode_pem(&mut certificates, bytes);

            assert_eq!(certificates, [CertificateDer::from(vec![1_u8, 2, 3])]);
        }
    }
}
