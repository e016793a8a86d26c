//! A gate's HTTP API, from the client's side.
//!
//! [`Api`] sends requests to any gate of a cluster, with retries. [`Follower`] follows a job across
//! lost connections and gates. This crate neither prints nor parses flags.

#![expect(clippy::missing_errors_doc, reason = "every request fails in the ways of `ApiError`")]

mod api;
mod follow;
mod runs;
mod submit;

pub use api::{Api, ApiError, DEFAULT_GATE, Events, StreamItem, Tunnel};
pub use follow::{Follower, Progress};
pub use runs::PROPAGATION_TIMEOUT;
pub use submit::{SubmitError, submit_with};
