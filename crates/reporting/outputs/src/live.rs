//! What live outputs get each second, and the names and rows that they share.

pub(crate) mod batch;
pub(crate) mod custom;
pub(crate) mod names;
pub(crate) mod rows;
