//! Ways to a target: names and addresses, TCP and TLS, proxies, and what the operator of a worker
//! allows. Knows nothing of what is said over a connection.

pub mod clock;
mod dial;
#[cfg(feature = "http3")]
mod quic;
mod resolve;
mod stream;
mod targets;
mod tls;

pub use dial::{Dialer, Offer};
pub use stream::{
    ConnectOptions, Failure, FailureKind, Opened, Origin, Peer, SCRATCH_BYTES, Session, Stream,
};
pub use targets::{Addresses, Targets};
pub use tls::{check_client_certificate, connector, probe_connector};
