//! Public CAs that the system's trust store may lack.

/// Returns the certificates (DER) to trust in addition to those in the system's store.
///
/// Windows downloads most public CAs only when its own TLS library first needs them, so its store
/// is incomplete for other libraries. Mozilla's list fills the gap. Other systems need nothing.
#[must_use]
pub fn additional_roots() -> Vec<&'static [u8]> {
    #[cfg(windows)]
    {
        webpki_root_certs::TLS_SERVER_ROOT_CERTS.iter().map(|certificate| &**certificate).collect()
    }
    #[cfg(unix)]
    Vec::new()
}
