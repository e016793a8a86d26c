//! Finding other nodes, and noticing when they fail.

pub(crate) mod address_book;
pub(crate) mod address_file;
pub(crate) mod advertised;
pub(crate) mod exit_probe;
pub mod gossip;
pub(crate) mod lookup;
pub(crate) mod members;
pub(crate) mod own_address;
pub(crate) mod polling;
pub(crate) mod seeds;
pub(crate) mod voter_list;
