//! Flags that several commands share. Those of one command are in its file.

pub(crate) mod address;
pub(crate) mod adjust;
pub(crate) mod bandwidth;
pub(crate) mod gate;
pub(crate) mod given;
pub(crate) mod global;
pub(crate) mod load;
pub(crate) mod locust;
pub(crate) mod observe;
pub(crate) mod outputs;
pub(crate) mod platform;
pub(crate) mod runner;
pub(crate) mod values;
