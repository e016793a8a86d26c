//! Puts typed conclusions into English.
//!
//! - [`objection_text`] words the reason for a verdict.
//! - [`finding`] words a [`Claim`](hyperscale_results::Claim).
//! - [`ramp_text`], [`spike_title`], and [`soak_title`] word the answer to a test of that shape.
//! - [`comparison_reason`] and [`comparison_text`] word a comparison of two runs.
//! - [`search_text`] and [`trial_text`] word a capacity search.
//!
//! The analysis calls these functions to fill the text fields of a result, which scripts read and
//! which stay as they were stored. Reports call them for all other text.
//!
//! # What this crate does not know
//!
//! It decides nothing, and reads no metrics. No code reads its sentences back, so they can change
//! freely.

mod answers;
mod capacity;
mod claims;
mod comparison;
mod incidents;
mod verdict;

pub use crate::answers::{
    RampStory, RampTrouble, ramp_text, soak_details, soak_title, spike_details, spike_title,
};
pub use crate::capacity::{bottleneck_text, exact_rate, search_text, trial_text, users_text};
pub use crate::claims::finding;
pub use crate::comparison::{
    ComparisonReason, change_text, comparison_reason, comparison_text, mismatch_reason,
    outcome_word, tolerance_text,
};
pub use crate::verdict::objection_text;
