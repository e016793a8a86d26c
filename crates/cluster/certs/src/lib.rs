//! Creates and reads the certificates and keys of a cluster.
//!
//! Nodes authenticate each other with certificates from the cluster's own CA, and share symmetric
//! keys for gossip and for the secrets of jobs. All of these are files:
//!
//! 1. [`make_authority`] creates the directory of the CA, with the shared keys.
//! 2. [`make_node`] creates the directory of a node, with its certificate and copies of the keys.
//! 3. A running node reads its directory repeatedly, for example with [`GossipKeys::read`]. So
//!    [`change_keys`] can rotate the gossip key, and the list that [`revoke`] writes can exclude a
//!    node, without a restart.
//!
//! With a token from [`join`], a machine gets its directory from the cluster instead.
//!
//! [`Seal`] encrypts single values before they are stored.
//!
//! This crate opens no connection. The TLS handshake and its checks are in `hyperscale-node`.

mod authority;
mod error;
mod files;
pub mod join;
mod keys;
mod revocation;
mod rotation;
mod seal;
mod subject;

pub use crate::files::read_text;
pub use authority::{
    CLUSTER_KEY_FILE, NODE_DNS_NAME, NODE_URI_SCHEME, REVOKED_FILE, check_name, fingerprint,
    make_authority, make_node,
};
pub use error::CertError;
pub use hyperscale_membership::KeyId;
pub use keys::{CURRENT as CURRENT_GOSSIP_KEY, GossipKeys, read_key};
pub use revocation::{CertificateHashes, revoke};
pub use rotation::{KeyStep, change_keys};
pub use seal::Seal;
pub use subject::{Subject, SubjectError};
