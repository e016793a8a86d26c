//! The quick tests of the lab. The stage `lab` runs many more cases.

#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod analysis_bugs;
mod bottlenecks;
mod engine_bugs;
mod runs;
