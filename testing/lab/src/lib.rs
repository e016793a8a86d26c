//! The lab compares what Hyperscale reports with what its target has seen.
//!
//! A [`Family`] draws a [`Case`] from a seed. A case runs in one of three ways, each of which gives
//! an [`Observation`]: the target's log and the outputs of the run. [`review`] compares the two, and
//! a [`Tally`] counts the violations of many cases.
//!
//! ```text
//!                     .- run_virtual -.
//! seed -> Family -> Case              +-> Observation -> review -> Tally
//!                     '- run_real ----+
//!                           '-> Recording -> replay
//! ```
//!
//! The oracle must not share the product's assumptions, so it uses none of the product's types.
//! `docs/internals/lab.md` has the commands.

#![cfg(unix)]
#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the counts and times of a case are small and positive"
)]
#![expect(missing_docs, reason = "many fields and accessors are explained by their names")]

mod campaign;
pub mod case;
mod dice;
mod director;
mod draw;
mod error;
mod languages;
pub mod log;
mod observation;
mod oracle;
mod real_run;
mod recording;
mod target;
mod virtual_run;

pub use crate::campaign::{Tally, examine};
pub use crate::draw::Family;
pub use crate::error::LabError;
pub use crate::observation::{Observation, Outputs};
pub use crate::oracle::{Check, Review, Rule, review};
pub use crate::real_run::{RealRun, run_real};
pub use crate::recording::Recording;
pub use crate::virtual_run::{Tampering, run_virtual, run_virtual_with};
