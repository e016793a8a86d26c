//! Runs gates, managers, and workers on real sockets, disks, and clocks.
//!
//! The roles are state machines without I/O, and live in their own crates. This crate passes them
//! their inputs and carries out their outputs. It decides nothing about jobs or load, because the
//! simulator, which takes the place of this crate, could not test such a decision. It does not know
//! test languages or the HTTP API either.
//!
//! - [`NodeConfig`] says which roles a process runs, and how it finds other nodes.
//! - [`Node`] runs these roles in one thread. A worker's load engine has additional threads.
//! - [`GateHandle`] lets other threads, such as those of the API server, send requests to the gate.
//! - [`Observer`] holds the metrics and the health of the process.
//!
//! Each role has a driver, its *host*, through which all data flows:
//!
//! ```text
//! links (transport) ──┐                             ┌─▶ links (transport)
//! gossip (discovery) ─┤                             ├─▶ ledger and files (storage)
//! GateHandle, engine ─┼─▶ host ─▶ role ─▶ outputs ──┼─▶ GateHandle, engine
//! timers ─────────────┘                             └─▶ log, metrics, traces (telemetry)
//! ```
//!
//! Roles in the same process are linked through memory, and others through TLS. Both kinds of link
//! use the same frames and checks.
//!
//! To read the code, begin with `startup`, which opens the roles, and `supervisor`, which connects
//! and runs them. The loop of a single role is in `roles::drive`.

mod clock;
mod config;
mod discovery;
mod error;
mod join;
mod node;
mod random;
mod roles;
mod security;
mod startup;
mod storage;
mod supervisor;
mod telemetry;
mod timers;
mod transport;

pub use hyperscale_engine::{PluginRule, Registry, Runtimes, TargetRule, Targets};
pub use hyperscale_gate::Quota;
pub use hyperscale_history::{History, HistoryError, Retention};
pub use hyperscale_manager::Sizing;

pub use crate::clock::Clock;
pub use crate::config::NodeConfig;
pub use crate::discovery::gossip;
pub use crate::discovery::own_address::address_for_joining;
pub use crate::error::NodeError;
pub use crate::join::client::{JoinCause, JoinError, request_ca, request_certificate};
pub use crate::join::pinning::UntrustedServer;
pub use crate::node::Node;
pub use crate::roles::gate::handle::GateHandle;
pub use crate::roles::histories::HistoryQueryError;
pub use crate::roles::samples::{
    LostSamples, SAMPLE_OUTPUTS, SAMPLED_REQUESTS, SAMPLES_LOST, SAMPLES_PENDING, SampleOutputs,
    SampleWriter, Sampling,
};
pub use crate::security::api_certificate::ApiCertificate;
pub use crate::security::tls::Certificates;
pub use crate::telemetry::exposition::{write_family_header, write_sample};
pub use crate::telemetry::observe::{Component, Count, Observer};
pub use crate::telemetry::otlp::{OtlpEndpoint, ParseOtlpEndpointError};
pub use crate::telemetry::readiness::{ProbeError, Unready};
pub use crate::timers::Timers;
pub use crate::transport::clients::ClientConnection;

/// Log target of the message that a worker is ready for work, which users wait for.
pub const JOINED_LOG_TARGET: &str = "joined";
