//! The definition of a test: requests, load schedule, and thresholds.
//!
//! The compiler of each test language produces a [`Plan`]. The client submits the plan, and every
//! node that receives it checks it with [`Plan::from_bytes`]. Gates, managers, and workers then use
//! the pure functions of this crate, so they agree on what must run without asking each other.
//!
//! | Question | Start with |
//! |---|---|
//! | What does a VU do? | [`Workflow`], [`Step`], [`expr`], [`walk`] |
//! | How much load is due at a time? | [`Load`], [`PlannedLoad`], [`TestClock`] |
//! | Which part belongs to a datacenter, worker, or core? | [`Slice`] |
//! | Which VU or iteration gets a data row? | [`VuRows`], [`WorkPool`], [`UniqueRows`] |
//! | Which workers can run the test? | [`Capabilities`], [`CoreEstimate`] |
//! | Which rate does a capacity search try next? | [`Search`] |
//! | How was the test started? | [`Invocation`] |
//! | What must reports hide? | [`Secrets`], [`credentials`] |
//!
//! This crate does no I/O and has no notion of nodes. The keys of a [`Call`] are opaque to it,
//! because only their protocol interprets them.
//!
//! A [`Slice`] divides a load exactly, so that its parts always add up to the whole:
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
mod argument_recorder;
mod attachment;
mod bandwidth;
pub mod blanks;
mod builds;
mod capabilities;
mod clock;
mod context;
mod core_estimate;
pub mod credentials;
mod data;
mod dependencies;
mod direction;
mod due;
pub mod expr;
mod flow;
mod home_cores;
mod index;
mod invalid;
mod invocation;
mod ir;
mod iteration_counts;
mod iteration_estimate;
pub mod limits;
mod load;
mod mask;
mod net;
mod observe;
mod omit;
mod origin;
pub mod packed_rows;
mod pauses;
mod phase;
mod planned_load;
mod policies;
mod private_values;
mod range_set;
mod recorded_load;
mod recording;
mod rows;
mod runtime_name;
mod saved_file;
mod search;
mod slice;
mod steering;
mod step;
mod target;
mod think_time;
mod threshold_cost;
mod transcript;
pub mod units;
mod validate;
mod variable_use;
mod vu_record;
mod vu_rows;
pub mod walk;
mod warmup;
mod work_pool;

pub use address::redact_credentials;
pub use argument_recorder::ArgumentRecorder;
pub use attachment::Attachment;
pub use bandwidth::{Bandwidth, BandwidthLimits, ParseBandwidthError, parse_bandwidth};
pub use builds::{Build, BuildRole, ComparisonTerms, Pairing, PairingError};
pub use capabilities::Capabilities;
pub use clock::{Idle, IdleCause, TestClock, WorkflowTimes};
pub use context::{CONTEXT_BYTES_MAX, Context, Secrets};
pub use core_estimate::{CORE_RATE, CORE_VUS, CoreEstimate};
pub use direction::{DIRECTOR_SILENCE_MAX, Director};
pub use flow::{COLLECTED_VALUES, EVALUATION_ERRORS, SCRIPT_ERRORS, failed_step_reason};
pub use home_cores::HomeCores;
pub use invalid::{InvalidPlan, WorkflowProblem};
pub use invocation::{Argument, CommandLine, Invocation};
pub use ir::*;
pub use iteration_counts::{IterationCounts, VuIterations};
pub use iteration_estimate::IterationEstimate;
pub use load::{Arrivals, Distribution, Load, LoadKind, Rounding, Stage};
pub use mask::MASK;
pub use net::{
    Dns, DnsFamily, DnsSelect, HostCertificate, NetSettings, Proxy, ProxyKind, Tls, TlsVersion,
};
pub use observe::{Observe, ObserveError, PrometheusQueries, Scrape, ScrapeKind};
pub use origin::OriginPattern;
pub use pauses::Pauses;
pub use phase::Phase;
pub use planned_load::{Demand, LoadLevel, LoadSegment, PlannedLoad};
pub use policies::{CoreSpread, OwnVerdict, Policies, RetiredPolicies, ShortRamp, TimeBase};
pub use range_set::RangeSet;
pub use recording::{RecordedStart, Recording};
pub use rows::{RowLease, UniqueRows};
pub use runtime_name::RuntimeName;
pub use saved_file::{SavedFile, SavedFormat, SavedNameError};
pub use search::{
    Bound, Bounds, Excess, ExperimentResult, HealthyStats, HealthyStepStats, IterationSteps, Order,
    Search, SearchEnd, SearchSetupError, SearchState, SearchTime, Trial, TrialKind, TrialOutcome,
    TrialTemplate, VuLimit, asks_for_load,
};
pub use slice::Slice;
pub use steering::{CEILING_MAX, LoadSteering, ScaleError, ScaleLevel, Steering};
pub use target::{Address, ParseAddressError, ParseTargetRuleError, TargetRule};
pub use think_time::{ThinkTime, longest_final_pause};
pub use transcript::{FileDropped, RequestEntry, Transcript, TranscriptEntry, WholeExchange};
pub use units::{UnitError, duration as parse_duration, size as parse_size};
pub use variable_use::{OtherVariables, VariableUse};
pub use vu_record::VuRecord;
pub use vu_rows::{RowsError, VuRows};
pub use warmup::WarmupTooLong;
pub use work_pool::{Batch, LeasedWork, Supply, WorkPool, WorkPoolShare};
