//! Connections to targets: DNS, TCP, TLS, proxies, and the worker's target rules. Independent of
//! application protocols.

pub mod aws;
pub mod clock;
pub mod control;
mod datagram;
mod dial;
#[cfg(feature = "dtls")]
mod dtls;
mod failure;
mod happy_eyeballs;
mod proxy;
#[cfg(feature = "http3")]
mod quic;
mod resolve;
mod retry_after;
mod stream;
mod targets;
mod tls;
mod tunnel;
mod unsent;

pub use crate::datagram::DatagramSocket;
pub use crate::dial::{AlpnProtocols, Dialer, Psk, TlsOverride, Traffic, Verify};
#[cfg(feature = "dtls")]
pub use crate::dtls::Dtls;
pub use crate::failure::{Failure, FailureKind};
pub use crate::proxy::{ParseProxyError, ProxyServer};
pub use crate::retry_after::parse_retry_after;
pub use crate::stream::{ConnectTimings, Origin, Peer, SCRATCH_BYTES, Session, Stream};
pub use crate::targets::{Addresses, Targets};
pub use crate::tls::{
    Tickets, check_client_certificate, connector, probe_connector, system_roots_pem,
};
pub use crate::unsent::Unsent;
