//! Finding other nodes, and noticing when they fail.

pub(crate) mod address_file;
pub(crate) mod addresses;
pub(crate) mod advertised;
pub mod gossip;
pub(crate) mod members;
pub(crate) mod own_address;
pub(crate) mod polling;
pub(crate) mod voter_list;
pub(crate) mod witness;
