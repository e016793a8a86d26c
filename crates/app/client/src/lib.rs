//! A gate's HTTP API, from the client's side.
//!
//! [`Api`] sends requests to any gate of a cluster, with failover and retries. Every request fails
//! with an [`ApiError`], which says whether another attempt may succeed. [`Events`] reads a job's
//! event stream from one connection, and [`Follower`] resumes that stream across lost connections
//! and gates. This crate neither prints nor parses flags.

#![expect(clippy::missing_errors_doc, reason = "every request fails in the ways of `ApiError`")]

mod api;
mod cause;
mod error;
mod events;
mod follow;
mod local_token;
mod resubmit;
mod runs;
mod submit;

pub use api::{Api, CONNECTED_GATE, ConnectedCluster, DEFAULT_GATE, Tunnel, TunnelState};
pub use cause::UnreachableCause;
pub use error::ApiError;
pub use events::{Events, StreamItem};
pub use follow::{Follower, Progress};
pub use local_token::{local_token, local_token_path};
pub use resubmit::{Resubmission, SubmitAttempt};
pub use runs::PROPAGATION_TIMEOUT;
pub use submit::{SubmitError, submit_with};
