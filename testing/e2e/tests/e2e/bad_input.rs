//! Faults of users, targets, disks, peers, and terminals. Each must end in time, with the
//! documented exit code and a clear message, and without uncounted losses.

mod drafts;
mod files;
mod nodes;
mod places;
mod targets;
mod terminals;
