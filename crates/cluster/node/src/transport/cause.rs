//! The cause of a failed connection between nodes, with advice for the operator.
//!
//! The step that has failed decides what an error means. For example, a timeout of TCP suggests a
//! firewall, while a timeout of TLS shows that something does listen. Each step therefore has its
//! own constructor.

use std::io::{self, ErrorKind};

use hyperscale_model::Role;
use hyperscale_wire::HelloError;
use rustls::{AlertDescription, CertificateError};

use crate::discovery::lookup::AddressError;
use crate::error::chain;
use crate::transport::link::LinkError;

const USE_NODE_PORT: &str = "use the port of the node's `--listen`, not that of its `--api`";
const ISSUE_CERTIFICATE: &str = "create a new certificate with `hyperscale cert node` (a worker can also restart with a new \
     `--join-token`)";

/// The reason why a connection to another node has failed or ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionCause {
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error(
        "nothing listens at this address; check that the node is running, and that its `--listen` \
         has this port and an IP address that this machine can reach"
    )]
    NotListening,
    #[error(
        "the machine does not respond ({0}); check that it is running, and that no firewall blocks \
         this TCP port"
    )]
    Unreachable(ErrorKind),

    #[error("this port belongs to a service without TLS, such as a gate's API; {USE_NODE_PORT}")]
    PlainService,
    #[error("this port belongs to another TLS service, such as a gate's API; {USE_NODE_PORT}")]
    TlsService,
    #[error(
        "the peer accepted the connection, but did not complete the TLS handshake ({0}); check \
         that the node is healthy, and that this is the port of its `--listen`"
    )]
    NoHandshake(ErrorKind),
    #[error(
        "the peer is not a node; if it is a client, its `--gate` needs the address of a gate's \
         `--api`"
    )]
    CallerIsNotNode,
    #[error("the peer connected, but its TLS handshake timed out")]
    SilentCaller,
    #[error(
        "this address belongs to a gate, not a manager; give `--join` and `--peers` the `--listen` \
         address of a manager"
    )]
    GateInsteadOfManager,
    #[error(
        "this address belongs to a manager, not a gate; list gates in `--gates`, and managers in \
         `--join`"
    )]
    ManagerInsteadOfGate,

    #[error("this node has no certificates; set `--certs`")]
    NoCertificates,
    #[error(
        "the peer uses another CA; start both nodes with `--certs` from the same CA (without \
         `--certs`, a manager creates a CA of its own)"
    )]
    OtherCa,
    #[error("the peer reports that this node's certificate was revoked; {ISSUE_CERTIFICATE}")]
    OwnRevoked,
    #[error("the peer's certificate was revoked; to admit that node again, {ISSUE_CERTIFICATE}")]
    PeerRevoked,
    /// TLS has one alert for both ends of the validity period.
    #[error(
        "the peer reports that this node's certificate has expired or is not valid yet; check the \
         peer's clock, or {ISSUE_CERTIFICATE}"
    )]
    OwnExpired,
    #[error(
        "the peer's certificate has expired; check this machine's clock, or {ISSUE_CERTIFICATE}"
    )]
    PeerExpired,
    #[error(
        "the peer's certificate is not valid yet; check the clocks of this machine and of the \
         machine that created the certificate"
    )]
    PeerNotYetValid,

    #[error("{0}; stop all nodes and upgrade them together (see docs/clusters/maintenance.md)")]
    OtherProtocol(HelloError),
    /// One end has refused the other's hello, because of a setting.
    #[error("{refusal}; {advice}")]
    Mismatch { refusal: LinkError, advice: &'static str },
    /// The peer has closed the connection during the handshake, without a verdict or an alert.
    #[error(
        "the peer closed the connection without giving a reason; its log shows whether it has \
         stopped, lacks the expected role, or has revoked this node's certificate"
    )]
    Unexplained,
    #[error("the connection was lost ({0}); check that the peer is running")]
    Lost(ErrorKind),
    #[error("{}", chain(.0))]
    OtherLink(LinkError),
    #[error(transparent)]
    OtherIo(io::Error),
}

impl ConnectionCause {
    /// Explains why a TCP connection did not open.
    pub(crate) fn of_tcp(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::ConnectionRefused => Self::NotListening,
            kind @ (ErrorKind::TimedOut
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable) => Self::Unreachable(kind),
            _ => Self::OtherIo(error),
        }
    }

    /// Explains why the TLS handshake has failed at the dialing end.
    pub(crate) fn of_outgoing_tls(error: io::Error) -> Self {
        match tls_error(&error) {
            Some(rustls::Error::InvalidMessage(_)) => Self::PlainService,
            // All nodes have the same name in their certificates, and the same TLS settings.
            Some(
                rustls::Error::InvalidCertificate(
                    CertificateError::NotValidForName
                    | CertificateError::NotValidForNameContext { .. },
                )
                | rustls::Error::PeerIncompatible(_)
                | rustls::Error::AlertReceived(
                    AlertDescription::HandshakeFailure
                    | AlertDescription::ProtocolVersion
                    | AlertDescription::UnrecognisedName,
                ),
            ) => Self::TlsService,
            None if is_disconnect(&error) || error.kind() == ErrorKind::TimedOut => {
                Self::NoHandshake(error.kind())
            }
            _ => Self::of_certificate(&error).unwrap_or(Self::OtherIo(error)),
        }
    }

    /// Explains why the TLS handshake has failed at the accepting end.
    pub(crate) fn of_incoming_tls(error: io::Error) -> Self {
        match tls_error(&error) {
            Some(rustls::Error::InvalidMessage(_) | rustls::Error::NoCertificatesPresented) => {
                Self::CallerIsNotNode
            }
            _ => Self::of_certificate(&error).unwrap_or(Self::OtherIo(error)),
        }
    }

    /// Explains why a link has ended, or has failed after the TLS handshake.
    pub(crate) fn of_link(error: LinkError) -> Self {
        match &error {
            LinkError::PeerLacksRole(Role::Manager) => Self::GateInsteadOfManager,
            LinkError::PeerLacksRole(Role::Gate) => Self::ManagerInsteadOfGate,
            LinkError::Revoked => Self::PeerRevoked,
            LinkError::Io(cause) if is_disconnect(cause) => Self::Lost(cause.kind()),

            // In TLS 1.3, the dialing end completes its handshake before its certificate is
            // checked, so a refusal arrives in place of the peer's hello.
            LinkError::HandshakeInterrupted(interruption) => match &**interruption {
                LinkError::Io(cause) if is_disconnect(cause) => Self::Unexplained,
                LinkError::Io(cause) => {
                    Self::of_certificate(cause).unwrap_or(Self::OtherLink(error))
                }
                _ => Self::OtherLink(error),
            },

            // Both ends find this mismatch, and each reports its own verdict first.
            LinkError::Refused(reason @ HelloError::Protocol { .. }) => {
                Self::OtherProtocol(reason.clone())
            }
            LinkError::Refused(reason) | LinkError::RefusedByPeer(reason) => {
                match advice_for(reason) {
                    Some(advice) => Self::Mismatch { refusal: error, advice },
                    None => Self::OtherLink(error),
                }
            }
            _ => Self::OtherLink(error),
        }
    }

    /// Recognizes a certificate that this node has refused, or that the peer refuses with an alert.
    fn of_certificate(error: &io::Error) -> Option<Self> {
        match tls_error(error)? {
            rustls::Error::InvalidCertificate(problem) => match problem {
                // The CAs of two clusters with the same name differ only in their keys.
                CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                    Some(Self::OtherCa)
                }
                CertificateError::Revoked => Some(Self::PeerRevoked),
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                    Some(Self::PeerExpired)
                }
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                    Some(Self::PeerNotYetValid)
                }
                _ => None,
            },
            rustls::Error::AlertReceived(alert) => match alert {
                AlertDescription::UnknownCA | AlertDescription::DecryptError => Some(Self::OtherCa),
                AlertDescription::CertificateRevoked => Some(Self::OwnRevoked),
                AlertDescription::CertificateExpired => Some(Self::OwnExpired),
                _ => None,
            },
            _ => None,
        }
    }

    /// The key under which the log is throttled. Each cause has its own, because the line about a
    /// lost connection would otherwise hold back the reason why the next one is refused.
    pub(crate) const fn throttle_key(&self) -> &'static str {
        match self {
            Self::Address(_) => "address",
            Self::NotListening => "not listening",
            Self::Unreachable(_) => "unreachable",
            Self::PlainService | Self::TlsService | Self::CallerIsNotNode => "not a node",
            Self::NoHandshake(_) | Self::SilentCaller | Self::Unexplained => "no handshake",
            Self::GateInsteadOfManager | Self::ManagerInsteadOfGate => "wrong role",
            Self::NoCertificates | Self::OtherCa => "other CA",
            Self::OwnRevoked => "own certificate revoked",
            Self::PeerRevoked => "peer's certificate revoked",
            Self::OwnExpired => "own certificate expired",
            Self::PeerExpired | Self::PeerNotYetValid => "peer's certificate expired",
            Self::OtherProtocol(_) => "other protocol",
            Self::Mismatch { .. } => "mismatch",
            Self::Lost(_) => "link lost",
            Self::OtherLink(_) | Self::OtherIo(_) => "no link",
        }
    }
}

/// What to change after a refused hello, unless the reason says so already.
const fn advice_for(reason: &HelloError) -> Option<&'static str> {
    match reason {
        HelloError::Cluster { .. } => Some("start both nodes with the same `--cluster`"),
        HelloError::Environment { .. } => Some("start both nodes with the same `--environment`"),
        HelloError::Datacenter { .. } => {
            Some("workers and managers connect only to managers with the same `--datacenter`")
        }
        HelloError::Certificate { .. } => Some(
            "correct the rejected node's flags, or create its certificate with the matching \
             `--roles`, `--cluster`, and `--datacenter` of `hyperscale cert node`",
        ),
        _ => None,
    }
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn is_disconnect(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof
            | ErrorKind::ConnectionReset
            | ErrorKind::ConnectionAborted
            | ErrorKind::BrokenPipe
    )
}
