//! The limits for clients. Rate limits use one token bucket for each client and operation.

use std::net::IpAddr;
use std::time::Duration;

use hyperscale_model::ClientId;
use hyperscale_resilience::{Buckets, Rate};

/// The subject of a rate limit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RateLimitKey {
    Client(ClientId),
    /// A client without a valid token.
    Address(IpAddr),
}

/// Rate, size, and time limits for clients.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Limits {
    /// Rate limit per client and operation; unlimited if absent.
    pub rate: Option<Rate>,
    /// Maximum body size of a large request, such as a submission, a draft, or a part of a backup.
    /// Other requests are limited to 64 KiB.
    pub body_bytes: usize,
    /// Memory for all large requests that are being received.
    pub all_body_bytes: usize,
    /// Maximum time until the head of a connection's first request is complete.
    pub head_time: Duration,
    /// Maximum time from one request until the head of the next one is complete.
    pub idle_time: Duration,
    /// Time for a request body. It is extended by the same time as long as the body arrives at 64
    /// KiB per second or more.
    pub body_time: Duration,
    /// Maximum time for the gate to respond, except for event streams.
    pub response_time: Duration,
    /// Maximum time for which a client may read none of the data sent to it.
    pub stall_time: Duration,
    /// Maximum number of open connections.
    pub connections: usize,
}

impl Limits {
    /// The default limits.
    pub const DEFAULT: Self = Self {
        rate: Some(Rate { burst: 100, per_second: 10 }),
        // A plan with its data, in base64.
        body_bytes: 96 << 20,
        all_body_bytes: 128 << 20,
        head_time: Duration::from_secs(5),
        idle_time: Duration::from_secs(30),
        body_time: Duration::from_secs(10),
        response_time: Duration::from_secs(60),
        stall_time: Duration::from_secs(30),
        connections: 1_000,
    };
}

/// Buckets by client and operation.
pub(crate) type RateLimiter = Buckets<(RateLimitKey, &'static str)>;

#[cfg(test)]
mod tests {
    use hyperscale_model::Time;

    use super::*;

    fn ann() -> RateLimitKey {
        RateLimitKey::Client(ClientId::from("ann"))
    }

    #[test]
    fn lim_01_clients_and_operations_do_not_share() {
        let mut limiter = RateLimiter::new(Rate { burst: 1, per_second: 1 }, 10);
        let now = Time::ZERO;
        let address = RateLimitKey::Address(IpAddr::from([127, 0, 0, 1]));

        assert!(limiter.take(now, (ann(), "list")).is_ok());
        assert!(limiter.take(now, (ann(), "list")).is_err());

        assert!(limiter.take(now, (ann(), "get")).is_ok());
        assert!(limiter.take(now, (RateLimitKey::Client(ClientId::from("eve")), "list")).is_ok());
        assert!(limiter.take(now, (address, "list")).is_ok());
    }
}
