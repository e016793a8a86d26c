//! Why an exchange with a target failed.

use std::io;
use std::net::IpAddr;

use hyperscale_model::{Outcome, Refusal};
use hyperscale_system::socket::describe_error;

use crate::backend_choice::HAS_OPENSSL;
use crate::unsent::Unsent;

/// Ends a message about something that rustls lacks.
pub(crate) const NEEDS_OPENSSL: &str =
    if HAS_OPENSSL { "" } else { "; a build with `--features full` supports more of TLS" };

/// A failed exchange with the target.
#[derive(Debug, Clone)]
pub struct Failure {
    /// The outcome under which the request is counted.
    pub outcome: Outcome,
    /// Description for logs and failure examples.
    pub message: String,
    /// Whether a reused connection returned no response bytes: the server closed it while idle.
    pub is_stale: bool,
    /// A more specific cause than the outcome.
    pub kind: FailureKind,
    /// Set if the server has handed the request back in an orderly way.
    pub refusal: Option<Refusal>,
}

/// Causes of failures that callers distinguish within an outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// No more specific cause is known.
    Other,
    /// The URL cannot be parsed.
    InvalidUrl,
    /// The test blocks the host or the address.
    Blocked,
    /// The generator could not send the request.
    Unsent(Unsent),
    /// Nothing listens on the port.
    Refused,
    /// The server did not accept the connection in time.
    ConnectTimeout,
    /// No trusted CA has signed the server's certificate.
    UnknownAuthority,
    /// The server's certificate is invalid in another way.
    InvalidCertificate,
    /// The server closed the connection during the TLS handshake.
    ClosedInHandshake,
    /// The server may need a TLS version, cipher, key, or signature that the backend lacks.
    UnsupportedTls,
    /// An upgrade to TLS has shown that the server needs OpenSSL, which the dialer's next
    /// connection to it uses. The caller should reconnect once.
    TlsBackendChanged,
    /// The server holds the request until TLS is renegotiated, which this connection cannot do.
    /// With [`HAS_OPENSSL`], the dialer's next connection to the server can.
    Renegotiation,
    /// The body cannot be decompressed.
    Undecodable,
    /// The server did not process the request, because the connection was exhausted.
    Unprocessed,
    /// The server did not process the request, and may be overloaded.
    Declined,
    /// The server reset the stream with this HTTP/2 error code.
    StreamReset(u32),
}

/// The server has asked rustls for a new handshake on an open connection.
#[derive(Debug, thiserror::Error)]
#[error(
    "the server asked for TLS renegotiation, usually to get a client certificate{NEEDS_OPENSSL}"
)]
pub(crate) struct RenegotiationRequest;

/// Returns the cause of a protocol error, without OpenSSL's codes and file names.
#[cfg(feature = "openssl")]
pub(crate) fn openssl_reason(error: &openssl::ssl::Error) -> Option<&'static str> {
    error.ssl_error()?.errors().first()?.reason()
}

/// Whether the server has refused the client's certificate, or the lack of one. With TLS 1.3, the
/// client learns of it only after its side of the handshake has ended.
fn is_client_certificate_refusal(error: &std::io::Error) -> bool {
    use rustls::AlertDescription as Alert;
    matches!(
        error.get_ref().and_then(|cause| cause.downcast_ref()),
        Some(rustls::Error::AlertReceived(
            Alert::CertificateRequired
                | Alert::BadCertificate
                | Alert::UnsupportedCertificate
                | Alert::CertificateRevoked
                | Alert::CertificateExpired
                | Alert::CertificateUnknown
                | Alert::UnknownCA
                | Alert::AccessDenied
                | Alert::DecryptError
                | Alert::HandshakeFailure
        ))
    )
}

impl Failure {
    /// The failure for an error on an open connection.
    #[must_use]
    pub fn of_io(error: &std::io::Error) -> Self {
        let cause = error.get_ref();
        if let Some(RenegotiationRequest) = cause.and_then(|cause| cause.downcast_ref()) {
            let kind = FailureKind::Renegotiation;
            return Self { kind, ..Self::new(Outcome::Tls, error.to_string()) };
        }
        #[cfg(feature = "openssl")]
        if let Some(reason) = cause.and_then(|cause| openssl_reason(cause.downcast_ref()?)) {
            return Self::new(Outcome::Tls, format!("the TLS session failed: {reason}"));
        }

        if is_client_certificate_refusal(error) {
            let advice = "check the client certificate that the test has for this host";
            return Self::new(Outcome::Tls, format!("{error}; {advice}"));
        }
        Self::new(Outcome::Reset, describe_error(error))
    }

    /// A failure of the kind [`FailureKind::Other`].
    pub fn new(outcome: Outcome, message: impl Into<String>) -> Self {
        Self {
            outcome,
            message: message.into(),
            is_stale: false,
            kind: FailureKind::Other,
            refusal: None,
        }
    }

    /// A connect failure. With a `cause`, it is attributed to the generator, not the target.
    pub fn unconnected(cause: Option<Unsent>, message: impl Into<String>) -> Self {
        let kind = cause.map_or(FailureKind::Other, FailureKind::Unsent);
        Self { kind, ..Self::new(Outcome::Connect, message) }
    }

    /// Chooses the failure to report when several addresses of one target have failed.
    ///
    /// A lack of ports or file descriptors prevails, because the address that could not be tried
    /// may be the one that works. A missing route counts only if no address has one: many hosts
    /// have an IPv6 address that their clients cannot use.
    #[must_use]
    pub fn or_earlier(self, earlier: Option<Self>) -> Self {
        const NO_ROUTE: FailureKind = FailureKind::Unsent(Unsent::NoRoute);

        let Some(earlier) = earlier.filter(|earlier| earlier.kind != NO_ROUTE) else { return self };
        let was_untried = matches!(earlier.kind, FailureKind::Unsent(_));
        if was_untried || self.kind == NO_ROUTE { earlier } else { self }
    }

    /// A socket could not be created.
    pub(crate) fn of_opening(error: &io::Error) -> Self {
        Self::unconnected(Unsent::of_opening(error), describe_error(error))
    }

    /// A UDP socket could not be created, or bound to a free port of `source`.
    pub(crate) fn of_binding(error: &io::Error, source: IpAddr) -> Self {
        Self::unconnected(Unsent::of_binding(error, source), describe_error(error))
    }
}
