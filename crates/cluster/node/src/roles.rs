//! Drivers, which connect the state machines of the roles to links, disks, and clocks.

mod background;
pub(crate) mod drive;
pub(crate) mod gate;
pub(crate) mod histories;
pub(crate) mod history_transfers;
pub(crate) mod ledger;
pub(crate) mod mailboxes;
pub(crate) mod manager;
pub(crate) mod samples;
pub(crate) mod worker;
