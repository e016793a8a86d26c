//! The requests and responses of a gate's HTTP API, which clients and servers share.
//!
//! The field names of these types are the public API: add fields, but never rename or remove one.
//! The doc comments of types that derive `JsonSchema`, here and in the crates below, become the
//! descriptions in the OpenAPI document. `tests/schemas` generates that part of the document.

mod blob;
mod cluster;
mod drafts;
mod history;
mod job;
mod letters;
mod problem;
mod refusal;
mod requests;

pub use blob::Blob;
pub use cluster::{
    ClusterView, DatacenterView, GateView, LedDatacenterView, NodeView, OwnerView, QuorumView,
    Standing,
};
pub use drafts::{Checked, KnownTest, Mistake, Needed};
pub use history::{Counts, Page, Query, Run, TestRuns};
pub use job::JobView;
pub use letters::{Letter, Letters};
pub use problem::{KINDS, Problem};
pub use refusal::{RequestError, RequestErrorKind};
pub use requests::{
    Accepted, Cancellation, Draft, Login, NodeRef, Note, Resize, Steering, Submission,
};
