//! Creates and reads the certificates and keys of a cluster. Nothing here opens a connection.

mod authority;
mod error;
mod keys;
mod seal;

pub use authority::{
    CLUSTER_KEY, NAME, REVOKED, SCHEME, fingerprint, make_authority, make_node, revoke,
};
pub use error::CertError;
pub use hyperscale_membership::KeyId;
pub use keys::{CURRENT as CURRENT_GOSSIP_KEY, GossipKeys, KeyStep, change_keys, read_key};
pub use seal::Seal;
