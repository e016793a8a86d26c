//! The ledger as its users see it. These tests are apart from the crate, which takes minutes to compile and is
//! compiled once this way.

#![expect(clippy::print_stdout, reason = "a trial prints its figures")]
#![expect(clippy::disallowed_methods, reason = "the speed of the trial is measured")]
#![expect(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a trial may fail")]
#![expect(clippy::cast_precision_loss, reason = "figures for people")]

mod cluster;
mod formats;
mod node;
mod store;
