//! Reads the results of a TLS handshake from either backend.

use rustls::ClientConnection;

use crate::backend_choice::BackendChoice;

/// The TLS state of an open connection.
#[derive(Clone, Copy)]
pub(crate) enum Negotiated<'a> {
    Rustls(&'a ClientConnection, &'a BackendChoice),
    #[cfg(feature = "openssl")]
    OpenSsl(&'a openssl::ssl::SslRef),
}

impl<'a> Negotiated<'a> {
    pub(crate) fn alpn(self) -> Option<&'a [u8]> {
        match self {
            Self::Rustls(tls, _) => tls.alpn_protocol(),
            #[cfg(feature = "openssl")]
            Self::OpenSsl(tls) => tls.selected_alpn_protocol(),
        }
    }

    /// Returns the version as rustls names it, such as `TLSv1_2`.
    pub(crate) fn version(self) -> Option<&'static str> {
        match self {
            Self::Rustls(tls, _) => tls.protocol_version()?.as_str(),
            #[cfg(feature = "openssl")]
            Self::OpenSsl(tls) => match tls.version_str() {
                "TLSv1" => Some("TLSv1_0"),
                "TLSv1.1" => Some("TLSv1_1"),
                "TLSv1.2" => Some("TLSv1_2"),
                "TLSv1.3" => Some("TLSv1_3"),
                _ => None,
            },
        }
    }

    /// Returns the cipher suite as rustls names it.
    pub(crate) fn cipher(self) -> Option<&'static str> {
        match self {
            Self::Rustls(tls, _) => tls.negotiated_cipher_suite()?.suite().as_str(),
            #[cfg(feature = "openssl")]
            Self::OpenSsl(tls) => match tls.current_cipher()?.standard_name()? {
                "TLS_AES_128_GCM_SHA256" => Some("TLS13_AES_128_GCM_SHA256"),
                "TLS_AES_256_GCM_SHA384" => Some("TLS13_AES_256_GCM_SHA384"),
                "TLS_CHACHA20_POLY1305_SHA256" => Some("TLS13_CHACHA20_POLY1305_SHA256"),
                name => Some(name),
            },
        }
    }

    /// Returns the server's certificates (DER), leaf first.
    pub(crate) fn chain(self) -> Option<Vec<Vec<u8>>> {
        match self {
            Self::Rustls(tls, _) => {
                Some(tls.peer_certificates()?.iter().map(|der| der.to_vec()).collect())
            }
            #[cfg(feature = "openssl")]
            Self::OpenSsl(tls) => {
                tls.peer_cert_chain()?.iter().map(|certificate| certificate.to_der().ok()).collect()
            }
        }
    }
}
