//! Building blocks that keep a node working while others are slow, overloaded, or unavailable.
//!
//! Each of them is a value that receives events and the current time. None has a clock, a thread,
//! or its own randomness, and none grows without a limit. They do not know roles, messages, or
//! links.
//!
//! | Question | Types |
//! |---|---|
//! | How long should a node wait for a response? | [`Rtt`], [`AdaptiveTimeout`] |
//! | Should it try again, and when? | [`Retry`], [`Backoff`] |
//! | Should it call a failing target at all? | [`Breaker`], [`Breakers`] |
//! | Is the node itself overloaded? | [`OverloadDetector`] |
//! | Should it accept a request? | [`Shedder`], [`Buckets`] |
//! | Should its senders slow down? | [`PressureGauge`] |
//! | Has a problem lasted long enough to alert an operator? | [`Alarm`] |
//!
//! ```
//! use hyperscale_model::Time;
//! use hyperscale_resilience::{Breakers, BreakerConfig};
//!
//! let mut breakers = Breakers::new(BreakerConfig::DEFAULT);
//! for second in 0..3 {
//!     let now = Time::from_secs(second);
//!     let call = breakers.try_call(now, &"dc-1").unwrap();
//!     breakers.on_failure(now, &"dc-1", call);
//! }
//! assert_eq!(breakers.try_call(Time::from_secs(3), &"dc-1"), Err(Time::from_secs(12)));
//! assert!(breakers.try_call(Time::from_secs(3), &"dc-2").is_ok());
//! ```

#![warn(clippy::wildcard_enum_match_arm)]

mod alarm;
mod backoff;
mod breaker;
mod bucket;
mod overload;
mod pressure;
mod retry;
mod rtt;
mod shed;
mod timeout;

pub use alarm::{Alarm, LevelChange, ManagerHealthCounts, ManagersAlert};
pub use backoff::Backoff;
pub use breaker::{Breaker, BreakerConfig, Breakers, Call};
pub use bucket::{Buckets, Rate};
pub use overload::{OverloadConfig, OverloadDetector, OverloadSample};
pub use pressure::{PressureConfig, PressureGauge};
pub use retry::{ErrorClass, GiveUp, Retry, RetryDecision};
pub use rtt::Rtt;
pub use shed::{Shed, ShedReason, Shedder, ShedderConfig, is_shed};
pub use timeout::AdaptiveTimeout;
