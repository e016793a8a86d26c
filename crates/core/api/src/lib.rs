//! The requests and responses of a gate's HTTP API, which clients and servers share.
//!
//! A client posts a compiled test as a [`Submission`], and gets the job's ID in [`Accepted`]. It
//! then reads the status as a [`JobView`], and may send a [`Steering`] or a [`Cancellation`].
//! Finished jobs appear as [`Run`]s in the history, and [`ClusterView`] describes the cluster. When
//! a gate refuses a request, its [`RequestError`] reaches the client as a [`Problem`].
//!
//! This crate has the data types, and the check that keeps websites away from local servers. Routes and handlers are in `api-server`, so that a client
//! does not depend on a server.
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
mod result;
mod tokens;
mod web_origin;

pub use blob::Blob;
pub use cluster::{
    ClusterView, DatacenterView, GateView, LedDatacenterView, MemberView, NodeView, OwnerView,
    QuorumView, Standing,
};
pub use drafts::{Checked, KnownTest, Mistake, Needed, StoredTest};
pub use history::{Counts, Page, Query, Run, TestRuns};
pub use job::JobView;
pub use letters::{Letter, Letters};
pub use problem::{PROBLEM_KINDS, Problem};
pub use refusal::{RequestError, RequestErrorKind};
pub use requests::{
    Accepted, Cancellation, Directive, Draft, NodeRef, Note, Resize, Steering, Submission,
};
pub use result::result_to_json;
pub use tokens::{
    Access, CreatedToken, GATE_DNS_NAME, GATES_HEADER, NewToken, OUTDATED_HEADER,
    PLAN_FORMAT_HEADER, TokenRevocation, TokenState, TokenView,
};
pub use web_origin::{ForeignRequest, check_web_origin};
