//! The load engine: threads that run virtual users (VUs) and record the outcomes of their requests.
//!
//! Each core has one thread with its own Tokio runtime; a VU is a small task that never leaves its
//! core. Cores share little besides the counters for unique rows and iteration numbers: each counts
//! into its own recorder and reports one window at a time, and [`Engine::join`] merges the windows
//! of an attempt. This crate knows nothing about clusters.
//!
//! It knows no test language either. A [`Runtime`] turns a workflow into a [`Program`], which gives
//! each VU a [`Behavior`]: start, run one iteration, stop. Every call in any language goes through
//! [`exchange`], which enforces the execution lease and the timeout, and counts the call.
//!
//! A runtime whose VUs live in another process has an [`Outpost`], and sends their requests as
//! [`Deferred`] ones.
//!
//! Protocols are behind a trait, except for HTTP. It is the hot path, so the engine uses three types
//! of `hyperscale-protocol-http` directly, which saves a virtual call and an allocation for each
//! request. The engine reads no header itself.
//!
//! A request on a reused connection costs one write, one read, a few clock reads, an in-place
//! parse, and some counters: it allocates nothing, takes no lock, and sets no timer unless the
//! previous one has fired.

mod attempt;
mod config;
mod core;
mod engine;
mod merger;
mod messages;
mod policy;
mod progress;
mod record;
mod run;
mod runtime;
mod schedule;
mod vu;
mod work;

pub use hyperscale_net::clock::thread_busy;
pub use hyperscale_net::{Addresses, Targets};
pub use hyperscale_plan::TargetRule;
pub use hyperscale_protocol::{PluginRule, Registry};

pub use crate::config::EngineConfig;
pub use crate::core::CoreError;
pub use crate::engine::{Engine, LostCores};
pub use crate::merger::AttemptUpdate;
pub use crate::messages::CoreEvent;
pub use crate::policy::{Lifecycle, Policy};
pub use crate::progress::Progress;
pub use crate::record::iteration_series::{FailedBy, flow_series};
pub use crate::record::sampler::{Sampler, Try, in_sample_unit, milliseconds, sample_unit};
pub use crate::run::load_clock::LoadClock;
pub use crate::run::unique_rows::RowDraws;
pub use crate::run::vu_counts::VuCounts;
pub use crate::run::{NewScraper, Run};
pub use crate::runtime::{Outpost, Program, Runtime, Runtimes};
pub use crate::vu::behavior::{Behavior, SavedVu};
pub use crate::vu::caller::{CallOptions, Caller, Evaluation, Role, TryResult, own_limit_of};
pub use crate::vu::deferred::{Connections, Deferred, SampleCall, Timeouts};
pub use crate::vu::exchange::exchange;
pub use crate::vu::in_flight::InFlight;
pub use crate::vu::lifecycle::Spawner;
pub use crate::vu::retry::GroupRetry;
pub use crate::vu::{Flow, IterationState, Net, Position, UNSENT_PAUSE, Vu};
pub use crate::work::{RunEnd, Stop, Work};
