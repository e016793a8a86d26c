//! The behavior of a target. Its times count from the first request of the load.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// How a target responds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    pub server: Server,
    /// The time of a healthy response.
    pub latency: Latency,
    /// The paths that have their own latency.
    pub latency_of: BTreeMap<String, Latency>,
    /// The first one that applies to an attempt takes effect.
    pub faults: Vec<Fault>,
    pub bottleneck: Option<Bottleneck>,
    /// The lifetime of OAuth tokens, in seconds.
    pub token_lifetime: u32,
    pub has_refresh_tokens: bool,
}

impl Target {
    #[must_use]
    pub fn latency_for(&self, path: &str) -> &Latency {
        self.latency_of.get(path).unwrap_or(&self.latency)
    }
}

/// The program that serves a real run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Server {
    /// The lab's own model.
    #[default]
    Model,
    /// nginx, which has only the rate limiter and the permanent error statuses of the case.
    Nginx,
}

/// The times of healthy responses.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Latency {
    pub usual: Time,
    /// The requests that take another time.
    pub tail: Option<(Selection, Time)>,
}

impl Latency {
    #[must_use]
    pub const fn uniform(shortest: f64, longest: f64) -> Self {
        Self { usual: Time::Uniform(shortest, longest), tail: None }
    }
}

impl Default for Latency {
    fn default() -> Self {
        Self::uniform(0.0, 0.0)
    }
}

/// A distribution of times.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Time {
    Uniform(f64, f64),
    LogNormal { median: f64, sigma: f64, longest: f64 },
}

impl Time {
    #[must_use]
    pub const fn median(self) -> f64 {
        match self {
            Self::Uniform(shortest, longest) => shortest.midpoint(longest),
            Self::LogNormal { median, .. } => median,
        }
    }
}

/// A part of the requests that meet all other conditions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Selection {
    #[default]
    All,
    /// Every n-th request.
    Every(u64),
    Chance(f64),
    /// The requests in these iterations of each VU, each with a probability.
    Iterations(Range<u64>, f64),
    /// The requests of the first n VUs that the target has seen.
    FirstUsers(usize),
    /// The requests of every n-th VU.
    EveryUser(usize),
    /// The requests for a token that have a refresh token.
    Refreshes,
}

/// A misbehavior. It affects the attempts that meet all of its conditions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fault {
    pub effect: Effect,
    /// The time that it adds before the effect.
    pub delay: f64,
    pub paths: Vec<String>,
    pub since: f64,
    pub until: Option<f64>,
    /// The time from `since` after which the fault begins again, and again.
    pub period: Option<f64>,
    /// The fault needs more than this number of attempts in the last second.
    pub above: usize,
    pub selection: Selection,
    pub attempts: Attempts,
}

impl Fault {
    /// A fault of all requests for some paths, at all times.
    #[must_use]
    pub fn new(effect: Effect, paths: Vec<String>) -> Self {
        Self { effect, paths, ..Self::default() }
    }

    #[must_use]
    pub fn during(self, since: f64, until: Option<f64>) -> Self {
        Self { since, until, ..self }
    }

    /// The time until the fault ends, which can be infinite, if it is active now.
    #[must_use]
    pub fn remaining_at(&self, now: f64) -> Option<f64> {
        let elapsed = now - self.since;
        let elapsed_in_period = self.period.map_or(elapsed, |period| elapsed % period);
        let remaining = self.until.unwrap_or(f64::INFINITY) - self.since - elapsed_in_period;
        (elapsed >= 0.0 && remaining > 0.0).then_some(remaining)
    }
}

/// What a fault does to an attempt.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// The response is good, apart from the fault's delay.
    #[default]
    Slow,
    Status(u16),
    /// A random status from 400 to 599.
    AnyStatus,
    /// The response comes with this status when the fault ends.
    Freeze(u16),
    /// No response comes. In a chat, the message is acknowledged but not delivered.
    Hang,
    HangAfterHeaders,
    Reset,
    Truncate,
    /// The response redirects to the page for signing in.
    SignOut,
    /// The response has the status 200, but wrong content.
    Flaw(Flaw),
}

/// Wrong content in a JSON body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flaw {
    /// This field has an error message instead of `yes`.
    WrongField(String),
    MissingField(String),
    /// The field for complaints has this message, after an ID.
    Complaint(String),
    /// The same with random words, so that no two messages are alike.
    UniqueComplaint,
}

impl Flaw {
    /// The fields of a good body that tests check.
    pub const CHECKED: [&str; 2] = ["in_stock", "has_price"];
    /// Those that tests capture.
    pub const CAPTURED: [&str; 2] = ["basket", "voucher"];
    /// The field for complaints.
    pub const COMPLAINTS: &str = "no_complaint";
    pub const MESSAGES: [&str; 2] = ["sold out", "locked by another user"];
}

/// The attempts of a selected request that a fault affects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attempts {
    /// Each attempt is selected on its own.
    #[default]
    Each,
    /// Only the first, so a retry succeeds.
    First,
    /// All, even after the fault has ended.
    All,
}

/// A resource that limits the throughput of some steps.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Bottleneck {
    /// Servers with one queue. A request that finds the queue full gets a 503.
    Pool { paths: Vec<String>, capacity: f64, servers: usize, queue_max: Option<usize> },
    /// A token bucket. A request that finds it empty gets a 429.
    Limiter { paths: Vec<String>, capacity: f64, burst: f64 },
}

impl Bottleneck {
    #[must_use]
    pub fn paths(&self) -> &[String] {
        let (Self::Pool { paths, .. } | Self::Limiter { paths, .. }) = self;
        paths
    }

    /// The requests per second that it serves.
    #[must_use]
    pub const fn capacity(&self) -> f64 {
        let (Self::Pool { capacity, .. } | Self::Limiter { capacity, .. }) = self;
        *capacity
    }
}
