//! The definition of a test: requests, load schedule, and thresholds.
//!
//! A [`Plan`] is a compiled test that nodes exchange. [`Load`] gives the planned load at each
//! instant, and [`Slice`] divides it exactly. This crate does no I/O and has no notion of nodes.
//!
//! ```
//! use hyperscale_plan::{Load, Slice};
//! use std::time::Duration;
//!
//! let load = Load::ConstantVus { vus: 10, duration: Duration::from_secs(30) };
//! let shares: Vec<u64> = Slice::whole()
//!     .split_evenly(3)
//!     .iter()
//!     .map(|slice| slice.count(u64::from(load.vus_max())))
//!     .collect();
//! assert_eq!(shares, [4, 3, 3]);
//! ```

mod address;
mod capabilities;
mod clock;
mod context;
mod core_estimate;
pub mod credentials;
mod data;
mod due;
pub mod expr;
mod flow;
mod implied_policies;
mod index;
mod ir;
mod iteration_estimate;
pub mod limits;
mod load;
mod mask;
mod net;
mod observe;
mod omit;
pub mod packed_rows;
mod policies;
mod range_set;
mod recorded_load;
mod recording;
mod rows;
mod runtime_name;
mod search;
mod slice;
mod steering;
mod target;
mod threshold_cost;
mod transcript;
pub mod units;
mod validate;
mod vu_rows;
pub mod walk;
mod warmup;
mod work_pool;

pub use address::redact_credentials;
pub use capabilities::Capabilities;
pub use clock::{Idle, IdleCause, TestClock, WorkflowTimes};
pub use context::{CONTEXT_BYTES_MAX, Context, Secrets};
pub use core_estimate::{CORE_RATE, CORE_VUS, Need};
pub use flow::failed_step_reason;
pub use ir::*;
pub use iteration_estimate::Pass;
pub use load::{Arrivals, Distribution, Load, LoadKind, Rounding, Stage};
pub use net::{Dns, DnsFamily, DnsSelect, NetSettings, Proxy, ProxyKind, Tls, TlsVersion};
pub use observe::{Observe, Scrape};
pub use policies::{CoreSpread, Policies, TimeBase};
pub use range_set::Numbers;
pub use recording::{RecordedStart, Recording};
pub use rows::{RowLease, UniqueRows};
pub use runtime_name::RuntimeName;
pub use search::{
    Bound, Bounds, Excess, Order, Search, SearchEnd, SearchSetupError, SearchState, Template,
    Trial, TrialKind, TrialOutcome, Usual, UsualStep,
};
pub use slice::Slice;
pub use steering::{Amount, CEILING_MAX, LoadSteering, Pauses, ScaleError, Steering};
pub use target::{Address, ParseAddressError, ParseTargetRuleError, TargetRule};
pub use transcript::{RequestEntry, Transcript, TranscriptEntry, WholeExchange};
pub use units::{UnitError, duration as parse_duration, size as parse_size};
pub use vu_rows::{RowsError, VuRows};
pub use work_pool::{Batch, Holding, Stock, StockShare, Supply};
