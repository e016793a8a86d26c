//! A recording in the HAR format, as a list of exchanges.

pub(crate) mod format;
pub(crate) mod replayed;
pub(crate) mod select;
