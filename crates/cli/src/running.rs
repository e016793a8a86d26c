//! Running a test and following it to its end.

pub(crate) mod cores;
pub(crate) mod debug;
pub(crate) mod exit_rules;
pub(crate) mod follow;
pub(crate) mod local;
pub(crate) mod reach;
pub(crate) mod remote;
pub(crate) mod runner;
pub(crate) mod search;
pub(crate) mod watching;
