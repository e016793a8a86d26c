//! Join tokens, with which a machine gets its certificate from the cluster.
//!
//! 1. An administrator creates a [`JoinToken`]. Its hash is kept in the gates' ledger, or by
//!    [`Registry::create_token`] in the CA's directory. The latter admits only workers.
//! 2. The machine creates a [`NodeKey`]. It checks the server against the CA that the token names,
//!    and sends a [`JoinRequest`].
//! 3. A node with the CA's [`Registry`] responds with a [`Grant`] or a [`Refusal`].
//! 4. The machine keeps the grant in its [`NodeDirectory`], and is an ordinary node from then on.
//! 5. Before the certificate expires, the machine has its key signed again: see [`OwnCertificate`].
//!
//! `docs/internals/decisions/0015-join-tokens.md` gives the reasons.

mod first_node;
mod messages;
mod node_directory;
mod record;
mod registry;
mod renewal;
mod token;

use std::time::Duration;

pub use first_node::FirstNode;
pub use messages::{
    ClusterNames, ExpectedNames, Grant, JoinRequest, JoinResponse, Machine, Refusal, Request,
};
pub use node_directory::{
    Enrollment, NodeDirectory, NodeKey, read_address_book, write_address_book,
};
pub use registry::{JoinedWorker, Registry, TokenRecord};
pub use renewal::OwnCertificate;
pub use token::{JoinToken, ParseTokenError, TokenId};

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Lifetime of the tokens that a node creates.
pub const TOKEN_TTL: Duration = DAY;

/// The validity of the first node's certificate, and of those for the tokens in a CA's directory.
const CERTIFICATE_VALIDITY: Duration = DAY.saturating_mul(3_650);

/// Reduces a machine's name to characters that are safe in a file name and on a terminal.
#[must_use]
pub fn safe_name(name: &str) -> String {
    const LENGTH_MAX: usize = 63;
    let replace_unsafe = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' };
    name.chars().take(LENGTH_MAX).map(replace_unsafe).collect()
}

#[cfg(test)]
mod tests;
