//! Ways to a target: names and addresses, TCP and TLS, proxies, and what the operator of a worker
//! allows. Knows nothing of what is said over a connection.

pub mod clock;
mod dial;
mod proxy;
#[cfg(feature = "http3")]
mod quic;
mod race;
mod resolve;
mod stream;
mod targets;
mod tls;
mod tunnel;

pub use dial::{Dialer, Offer, OwnTls, Traffic};
pub use proxy::{ParseProxyError, ProxyServer};
pub use stream::{Failure, FailureKind, Opened, Origin, Peer, SCRATCH_BYTES, Session, Stream};
pub use targets::{Addresses, Targets};
pub use tls::{Tickets, check_client_certificate, connector, probe_connector};
