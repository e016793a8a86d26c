//! Basic types of Hyperscale: IDs, fencing tokens, sequence numbers, time, and statuses.
//!
//! Everything here is plain data without role logic. Separate types prevent confusion, for example
//! of a job ID with a node ID, or of local time with wall-clock time. The glossary in
//! `docs/internals/architecture.md` explains the terms.
//!
//! - **IDs** follow the division of work. A job ([`JobId`]) has a part in each datacenter
//!   ([`PartId`]), whose workflows have shards ([`ShardId`]), which run as attempts ([`AttemptId`]).
//! - **Ordering numbers**, such as [`Fence`] and [`DeltaSeq`], reveal stale and repeated messages.
//! - **Time** is an input. [`Time`] orders the events of one node, and [`WallTime`] is for display.
//! - **Results** exist at three levels: a request has an [`Outcome`], a job ends with an
//!   [`EndStatus`], and its thresholds give a [`Verdict`].
//!
//! This crate depends on no other crate of the workspace. It does no I/O and reads no clock.
//!
//! ```
//! use hyperscale_model::{JobId, Time};
//! use std::time::Duration;
//!
//! let job = JobId::from_parts(1_700_000_000_000, 42);
//! assert_eq!(job.to_string().parse(), Ok(job));
//! assert!(Time::ZERO + Duration::from_secs(1) > Time::ZERO);
//! ```

mod address_book;
mod blob;
mod builds;
pub mod calendar;
mod decision;
mod electorate;
mod event;
mod extension;
mod format;
mod health;
mod http_date;
mod id;
mod load;
#[cfg(feature = "schemas")]
pub mod opaque;
mod order;
pub mod posix_shell;
mod random;
mod signals;
mod status;
mod time;
mod timings;
mod trace;

pub use address_book::AddressBook;
pub use blob::{BlobHash, ParseBlobHashError};
pub use builds::{built_without, portable_build_command};
pub use decision::Decision;
pub use electorate::{Electorate, ElectorateChange, VOTERS_MAX, WantedVoters};
pub use extension::{SlowWork, extension_after, extensions_max};
pub use format::{Format, NewerFormat, RELEASE, Unreadable, release_needed};
pub use health::{DatacenterCounts, DatacenterHealth};
pub use http_date::parse_http_date;
pub use id::{
    AttemptId, AttemptNumber, ClientId, DatacenterId, JobId, NodeId, ParseIdError, PartId,
    PartIndex, Role, ShardId, ShardIndex, WorkflowIndex,
};
pub use load::{OverloadState, Pressure, PriorityClass};
pub use order::{DeltaSeq, Fence, Incarnation, ProgressSeq, ProposalId, Version};
pub use random::SplitMix;
pub use signals::{Fitness, OwnHealth, Signals};
pub use status::{
    Abort, EndStatus, FailureCause, FailureKind, JobState, Outcome, OutcomeCounts, Refusal, Verdict,
};
pub use time::{JobClock, Time, WallTime};
pub use timings::Timings;
pub use trace::TraceId;

pub use crate::event::EventRecord;

/// The most servers that a result lists as the targets of its run.
pub const ORIGINS_MAX: usize = 16;
