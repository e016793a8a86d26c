//! Tests on plain machines: real OpenSSH servers in the namespaces of `.ci/machines`.
//!
//! The target is nginx. Its log is the reference for how many requests each host has sent.

mod bed;
mod faults;
mod obstacles;
mod permanent;
mod runs;
