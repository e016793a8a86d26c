//! Runs a test and follows it to its end.
//!
//! [`runner`] starts nodes for one test, either in this process ([`local`]) or on a platform
//! ([`remote`]). [`watching`] handles a job on a permanent cluster. Both talk to a gate's HTTP API,
//! and show progress through [`follow`]. A [`suite`] and a [`search`] run several jobs, which they
//! submit to a cluster as a [`series`].

mod control_nodes;
pub(crate) mod cores;
pub(crate) mod debug;
pub(crate) mod exit_rules;
pub(crate) mod follow;
pub(crate) mod local;
pub(crate) mod platform;
pub(crate) mod reach;
pub(crate) mod remote;
pub(crate) mod runner;
pub(crate) mod search;
pub(crate) mod series;
pub(crate) mod suite;
pub(crate) mod watching;
