//! The load engine: threads that run virtual users (VUs) and record the outcomes of their requests.
//!
//! A worker gives the [`Engine`] a [`Work`], which describes an *attempt*: one execution of a part
//! of a workflow's load. The engine divides the attempt among its cores. Each core is one thread
//! with its own Tokio runtime, and keeps its state of the attempt in a [`Run`]. A [`Vu`] is a small
//! task that never leaves its core.
//!
//! ```text
//! worker -> Engine -> core -> executor -> VU -> exchange -> protocol
//!   ^                                              |
//!   '-- AttemptUpdate <- CoreEvent <- recorder <---'
//! ```
//!
//! Cores share little besides the counters for unique rows and iteration numbers. Each one counts
//! into its own recorder and reports one time window after another, and [`Engine::merge_event`]
//! merges the windows of an attempt.
//!
//! # Where to look
//!
//! | Modules | Purpose |
//! |---|---|
//! | `engine`, `merger` | Send commands to the cores, and merge what they report. |
//! | `core`, `attempt`, `run` | Hold the phases and the state of an attempt on one core. |
//! | `schedule` | Decide when VUs and iterations start. |
//! | `vu` | Run iterations, and time, retry, and count their calls. |
//! | `record` | Collect the metrics, the examples, and the missing load of each window. |
//!
//! # What the engine does not know
//!
//! It knows nothing about clusters or test languages. A [`Runtime`] turns a workflow into a
//! [`Program`], which gives each VU a [`Behavior`]: start, run one iteration, stop. Calls go
//! through [`exchange`], which enforces the execution lease and the timeout, and counts the call. A
//! runtime whose VUs live in an [`ExternalProcess`] uses a [`DeferredRequest`] instead.
//!
//! Protocols are behind a trait, except for HTTP. It is the hot path, so the engine uses three types
//! of `hyperscale-protocol-http` directly, which saves a virtual call and an allocation for each
//! request. The engine reads no header itself.
//!
//! # The cost of a request
//!
//! A request on a reused connection costs one write, one read, a few clock reads, an in-place
//! parse, and some counters: it allocates nothing, takes no lock, and sets no timer unless the
//! previous one has fired.

mod attempt;
mod config;
mod core;
mod core_time;
mod engine;
mod error;
mod merger;
mod messages;
mod old_build;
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
pub use crate::core_time::CoreTime;
pub use crate::engine::{Engine, LostCores};
pub use crate::error::RuntimeError;
pub use crate::merger::AttemptUpdate;
pub use crate::messages::CoreEvent;
pub use crate::policy::{Lifecycle, MoveEffects, Policy};
pub use crate::progress::Progress;
pub use crate::record::iteration_series::{FailedBy, flow_series};
pub use crate::record::sampler::{Sampler, Try, in_sample_unit, milliseconds, sample_unit};
pub use crate::run::load_clock::LoadClock;
pub use crate::run::unique_rows::RowDraws;
pub use crate::run::vu_counts::VuCounts;
pub use crate::run::{NewScraper, Run};
pub use crate::runtime::{ExternalProcess, Program, Runtime, Runtimes};
pub use crate::vu::activity::DeclaredWait;
pub use crate::vu::behavior::{Behavior, SavedVu};
pub use crate::vu::caller::{CallOptions, Caller, Evaluation, Role, TryResult, own_limit_of};
pub use crate::vu::deferred::{Connections, DeferredRequest, ExchangeTimes, SampleCall, Timeouts};
pub use crate::vu::exchange::exchange;
pub use crate::vu::in_flight::InFlight;
pub use crate::vu::lifecycle::Spawner;
pub use crate::vu::retry::GroupRetry;
pub use crate::vu::{Flow, IterationState, Net, Position, UNSENT_PAUSE, Vu};
pub use crate::work::{EarlierLoad, RunEnd, Stop, Work};
