//! The expectations against which a reply is rated.

use std::time::Duration;

use hyperscale_protocol::{Keys, PrepareError};

/// The keys of the mapping `goodput`.
const TIME_LIMITS: [&str; 3] = ["first_token", "per_token", "latency"];

/// The time limits that a good reply meets, and the length that the request asks for.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Limits {
    pub(super) first_token: Option<Duration>,
    pub(super) per_token: Option<Duration>,
    pub(super) latency: Option<Duration>,
    /// A shorter reply fails, because it caused less load than the test asked for.
    pub(super) tokens_min: u32,
    pub(super) tokens_max: Option<u32>,
    /// An embedding has no output tokens.
    pub(super) is_embedding: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("`goodput` has no limit `{name}`; use {}", TIME_LIMITS.join(", "))]
struct UnknownLimit {
    name: String,
}

impl Limits {
    /// Reads the time limits from a step's `goodput`. The other fields get their defaults.
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        for (name, _) in keys.pairs("goodput") {
            if !TIME_LIMITS.contains(&name.as_str()) {
                return Err(PrepareError::protocol(UnknownLimit { name: name.clone() }));
            }
        }

        let goodput = Keys(&keys.0["goodput"]);
        Ok(Self {
            first_token: goodput.duration("first_token")?,
            per_token: goodput.duration("per_token")?,
            latency: goodput.duration("latency")?,
            ..Self::default()
        })
    }
}
