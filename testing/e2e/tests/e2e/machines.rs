//! Tests on plain machines: real OpenSSH servers in the namespaces of `.ci/machines`.
//!
//! The target is nginx. Its log is the reference for how many requests each host has sent.

mod bed;
mod faults;
mod logins;
mod obstacles;
mod old_systems;
mod permanent;
mod runs;
