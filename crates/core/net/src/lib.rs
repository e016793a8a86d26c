//! Opens connections to the targets of a load test, for any application protocol.
//!
//! A [`Dialer`] has the network settings of one test on one core. It turns an [`Origin`] into a
//! [`Stream`] in these steps:
//!
//! 1. It chooses a proxy, if the test or the environment names one.
//! 2. It resolves the host name, with a cache that the VUs of the core share.
//! 3. It checks each address against the test's block list and the operator's [`Targets`].
//! 4. It connects to the first address that responds, and opens a tunnel if the proxy needs one.
//! 5. It limits the bandwidth, if the VU has a [`SlowLink`].
//! 6. It performs the TLS handshake, with OpenSSL if rustls cannot reach the server.
//!
//! The dialer also opens UDP sockets, DTLS sessions, and QUIC connections. Each error is a
//! [`Failure`] with the outcome under which the request counts. [`Unsent`] marks the failures that
//! the load generator has caused itself, which must not count against the target. A [`Sweep`] closes
//! the connections that end while they are idle. Below each stream, a [`TimedSocket`] asks the kernel
//! when its data has arrived.
//!
//! Traffic that is not load uses the small HTTP client in [`control`]. [`aws`] signs requests, and
//! [`clock`] reads the time. This crate records no metrics, and knows nothing about the scheduling
//! of load or about test languages.

pub mod aws;
mod backend_choice;
pub mod clock;
mod close_notify;
pub mod control;
mod datagram;
mod dial;
#[cfg(feature = "dtls")]
mod dtls;
mod failure;
mod happy_eyeballs;
mod layered_stream;
mod negotiated;
mod proxy;
#[cfg(feature = "http3")]
mod quic;
mod reached;
mod resolve;
mod retry_after;
mod rustls_stream;
mod slow_link;
mod stream;
mod sweep;
mod swept_stream;
mod targets;
mod throttle;
mod timed_socket;
mod tls;
mod tls_client;
mod tunnel;
mod unsent;
mod virtual_network;
mod wall_clock;

pub use crate::backend_choice::HAS_OPENSSL;
pub use crate::close_notify::CloseNotify;
pub use crate::datagram::DatagramSocket;
pub use crate::dial::{Dialer, Psk, TlsOverride, Traffic, Verify, VuNetwork};
#[cfg(feature = "dtls")]
pub use crate::dtls::Dtls;
pub use crate::failure::{Failure, FailureKind};
pub use crate::layered_stream::LayeredStream;
pub use crate::proxy::{ParseProxyError, ProxyServer, parse_proxy_exception};
pub use crate::retry_after::parse_retry_after;
pub use crate::rustls_stream::RustlsStream;
pub use crate::slow_link::SlowLink;
pub use crate::stream::{ConnectTimings, Origin, Peer, SCRATCH_BYTES, Session, Stream};
pub use crate::sweep::{Sweep, Visits, start_sweeping};
pub use crate::swept_stream::SweptStream;
pub use crate::targets::{Addresses, TargetDenied, Targets};
pub use crate::timed_socket::TimedSocket;
pub use crate::tls::{
    Tickets, TlsConfigError, check_client_certificate, connector, crypto_provider,
    files as tls_files, load_trust_store, system_roots_pem,
};
pub use crate::tls_client::{AlpnProtocols, probe};
pub use crate::unsent::Unsent;
pub use crate::virtual_network::VirtualNetwork;
