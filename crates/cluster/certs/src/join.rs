//! Join tokens, with which a worker gets its certificate from a manager.
//!
//! 1. [`Registry::create_token`] returns a [`JoinToken`], and keeps its hash in the CA's directory.
//! 2. The worker creates a [`WorkerKey`]. It checks the manager against the CA that the token
//!    names, and sends a [`JoinRequest`].
//! 3. The manager's [`Registry::admit`] returns a [`Grant`] or a [`Refusal`].
//! 4. The worker keeps the grant in its [`WorkerDirectory`], and is an ordinary node from then on.
//!
//! `docs/internals/decisions/0015-join-tokens.md` gives the reasons.

mod first_node;
mod messages;
mod record;
mod registry;
mod token;
mod worker_directory;

use std::time::Duration;

pub use first_node::FirstNode;
pub use messages::{ClusterNames, ExpectedNames, Grant, JoinRequest, JoinResponse, Refusal};
pub use registry::{JoinedWorker, Registry, TokenRecord};
pub use token::{JoinToken, ParseTokenError, TokenId};
pub use worker_directory::{Enrollment, WorkerDirectory, WorkerKey};

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Lifetime of the tokens that a node creates.
pub const TOKEN_TTL: Duration = DAY;

/// Nothing renews these certificates, so they last as long as those of `hyperscale cert node`.
const CERTIFICATE_VALIDITY: Duration = DAY.saturating_mul(3_650);

/// Reduces a worker's name to characters that are safe in a file name and on a terminal.
#[must_use]
pub fn safe_name(name: &str) -> String {
    const LENGTH_MAX: usize = 63;
    let replace_unsafe = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    name.chars().take(LENGTH_MAX).map(replace_unsafe).collect()
}

#[cfg(test)]
mod tests;
