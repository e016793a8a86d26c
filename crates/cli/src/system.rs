//! The operating system and the environment of this process.

pub(crate) mod pod;
pub(crate) mod process;
