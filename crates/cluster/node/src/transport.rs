//! Connections between roles, in one process or across the network.

pub(crate) mod cause;
pub(crate) mod clients;
pub(crate) mod clones;
pub(crate) mod dial_list;
pub(crate) mod dialer;
pub(crate) mod failure_streaks;
pub(crate) mod ledger_chunks;
pub(crate) mod link;
pub(crate) mod links;
pub(crate) mod net;
pub(crate) mod outbox;
