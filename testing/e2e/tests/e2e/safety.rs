//! Load goes only where it was meant to go, and secrets stay private.

mod clones;
mod credentials;
mod failures;
mod imports;
mod signals;
mod uploads;
