//! Recorded HTTP traffic, as the HAR reader and correlation see it.
//!
//! [`mod@format`] parses the entries of a HAR file, [`timeline`] orders them, and [`site`] finds the
//! site under test. [`select`] then turns the relevant entries into a list of
//! [`exchange::Exchange`]. [`replayed`] holds the traffic from a run of the imported test.

pub(crate) mod exchange;
pub(crate) mod format;
pub(crate) mod replayed;
pub(crate) mod select;
mod site;
mod timeline;
