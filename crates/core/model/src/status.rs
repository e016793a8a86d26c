//! Final statuses of jobs, parts, and workflows, and outcomes of requests.
//!
//! A gate derives the [`JobState`] from what it knows about a job. The first matching row applies:
//!
//! | State | Condition |
//! |---|---|
//! | `Ended` | The job has an [`EndStatus`]. |
//! | `Stopping` | It was cancelled, was aborted by a threshold, or exceeded its deadline. |
//! | `Queued` | It waits for cores. |
//! | `Running` | It has started. |
//! | `Accepted` | It is in the ledger. |

use std::fmt;
use std::ops::{AddAssign, Index, IndexMut};

use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The cause of a failure: a fixed kind for programs, with human-readable details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum FailureCause {
    /// A threshold with `abort` failed.
    Threshold {
        /// The threshold as written.
        expression: String,
    },
    /// No worker could run the load.
    Placement {
        /// The reason for each failed placement.
        reasons: Vec<String>,
    },
    /// A shard made too many workers fail.
    Poison {
        /// Number of failed workers.
        workers: u32,
        /// What happened to each of them. Empty in data of earlier releases.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        evidence: Vec<String>,
    },
    /// The test itself asked to stop (`on_error: abort`, a panic in its steps).
    Test {
        /// Human-readable reason.
        message: String,
        /// How the test stopped itself. Absent if Hyperscale stopped the test, and in data of
        /// earlier releases.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        abort: Option<Abort>,
    },
    /// A value that a later workflow needs was never published.
    Context {
        /// Name of the missing value.
        name: String,
    },
    /// The state of the job or its part was lost.
    Lost {
        /// Description of the loss.
        message: String,
    },
}

/// The way in which a test stopped its own job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Abort {
    /// A step failed under `on_error: abort`.
    Step,
    /// A script called `exec.test.abort()`.
    Script,
    /// The init code of a script threw.
    InitFailed,
    /// `setup()` threw.
    SetupFailed,
    /// `setup()` exceeded its timeout.
    SetupTimedOut,
    /// `teardown()` threw.
    TeardownFailed,
    /// `teardown()` exceeded its timeout.
    TeardownTimedOut,
}

/// A [`FailureCause`] without its details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    /// A threshold with `abort` failed.
    Threshold,
    /// No worker could run the load.
    Placement,
    /// A shard made too many workers fail.
    Poison,
    /// The test itself asked to stop.
    Test,
    /// A value that a later workflow needs was never published.
    Context,
    /// The state of the job or its part was lost.
    Lost,
}

impl FailureKind {
    /// The kind as one word, for programs.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Threshold => "threshold",
            Self::Placement => "placement",
            Self::Poison => "poison",
            Self::Test => "test",
            Self::Context => "context",
            Self::Lost => "lost",
        }
    }
}

impl FailureCause {
    /// The cause without its details.
    #[must_use]
    pub const fn kind(&self) -> FailureKind {
        match self {
            Self::Threshold { .. } => FailureKind::Threshold,
            Self::Placement { .. } => FailureKind::Placement,
            Self::Poison { .. } => FailureKind::Poison,
            Self::Test { .. } => FailureKind::Test,
            Self::Context { .. } => FailureKind::Context,
            Self::Lost { .. } => FailureKind::Lost,
        }
    }
}

impl fmt::Display for FailureCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Threshold { expression } => write!(f, "threshold `{expression}` failed"),
            Self::Placement { reasons } => {
                let mut distinct: Vec<&str> = Vec::new();
                for reason in reasons {
                    if !distinct.contains(&reason.as_str()) {
                        distinct.push(reason);
                    }
                }
                write!(f, "no worker could run the load: {}", distinct.join("; "))
            }
            Self::Poison { workers, evidence } => {
                let colon = if evidence.is_empty() { "" } else { ": " };
                write!(f, "it made {workers} workers fail{colon}{}", evidence.join("; "))
            }
            Self::Test { message, .. } | Self::Lost { message } => f.write_str(message),
            Self::Context { name } => write!(f, "the value `{name}` was never published"),
        }
    }
}

/// The final status of a job, a part, or a workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(tag = "status", rename_all = "snake_case")]
pub enum EndStatus {
    /// Everything that was planned ran, apart from counted gaps.
    Completed,
    /// It could not run, or had to stop.
    Failed {
        /// The reason for the failure.
        cause: FailureCause,
    },
    /// It was cancelled on request.
    Cancelled {
        /// The client that cancelled it.
        by: String,
    },
    /// It exceeded its deadline.
    TimedOut,
    /// It never started because a dependency did not succeed. Workflows only.
    Skipped {
        /// Name of the workflow that did not complete, and so prevented this one.
        because: String,
    },
}

impl EndStatus {
    /// Rank for combining statuses: Failed > Cancelled > `TimedOut` > Completed > Skipped.
    #[must_use]
    pub const fn precedence(&self) -> u8 {
        match self {
            Self::Failed { .. } => 4,
            Self::Cancelled { .. } => 3,
            Self::TimedOut => 2,
            Self::Completed => 1,
            Self::Skipped { .. } => 0,
        }
    }

    /// The status as one word.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Completed => "completed",
            Self::Failed { .. } => "failed",
            Self::Cancelled { .. } => "cancelled",
            Self::TimedOut => "timed_out",
            Self::Skipped { .. } => "skipped",
        }
    }

    /// The status with the highest precedence; Failed if there are none.
    #[must_use]
    pub fn combine<'a>(ends: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut combined: Option<&Self> = None;
        for end in ends {
            if combined.is_none_or(|best| best.precedence() < end.precedence()) {
                combined = Some(end);
            }
        }

        match combined {
            // Only a workflow can be skipped, but the combined status is that of a part or a job.
            Some(Self::Skipped { .. }) => Self::Completed,
            Some(end) => end.clone(),
            None => Self::Failed {
                cause: FailureCause::Lost { message: "no result was reported".to_owned() },
            },
        }
    }
}

/// The lifecycle state of a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum JobState {
    /// It is committed to the ledger; no datacenter has it yet.
    Accepted,
    /// A datacenter has it and waits for cores.
    Queued,
    /// Load is being sent.
    Running,
    /// A stop was requested.
    Stopping {
        /// The reason for the stop.
        why: String,
    },
    /// It has a final status.
    Ended(EndStatus),
}

/// The result of evaluating a job's thresholds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// All thresholds passed.
    Passed,
    /// At least one threshold failed.
    #[serde(rename = "broken")]
    Failed,
    /// There were no thresholds, or nothing to evaluate.
    #[serde(rename = "not_judged")]
    NotEvaluated,
    /// No threshold failed, but the test did not run as written.
    Inconclusive,
}

macro_rules! outcomes {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// How a request ended: exactly one of these.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Outcome {
            $($(#[$doc])* $name,)*
        }

        impl Outcome {
            /// All outcomes, in the order in which they are shown.
            pub const ALL: [Self; Self::COUNT] = [$(Self::$name,)*];

            /// The outcome's name in every output.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

outcomes! {
    /// A response that passed its checks.
    Ok = "ok",
    /// A response with a good status that failed a check or lacks a captured value; or a request
    /// that could not be built.
    CheckFailed = "check_failed",
    /// A status 400–499 that no check allows.
    Http4xx = "http_4xx",
    /// A status 500–599 that no check allows.
    Http5xx = "http_5xx",
    /// Any other status that cannot be accepted, or too many redirects.
    HttpOther = "http_other",
    /// No complete response in time.
    Timeout = "timeout",
    /// No connection.
    Connect = "connect",
    /// Name resolution failed.
    Dns = "dns",
    /// The TLS handshake failed, or the certificate was rejected.
    Tls = "tls",
    /// The connection ended before the response did.
    Reset = "reset",
    /// A response that violates the protocol or its limits.
    Protocol = "protocol",
    /// A protocol-level error response that no check allows, such as a gRPC status.
    Rejected = "rejected",
    /// Interrupted because the test stopped.
    Cancelled = "cancelled",
}

/// The ways in which an HTTP/2 or HTTP/3 server hands back a request that it has not processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The server has retired the connection gracefully.
    GoAway,
    /// The server has too many streams.
    RefusedStream,
}

impl Refusal {
    /// All kinds.
    pub const ALL: [Self; 2] = [Self::GoAway, Self::RefusedStream];

    /// Its name in results.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::GoAway => "goaway",
            Self::RefusedStream => "refused_stream",
        }
    }
}

impl Outcome {
    /// Number of outcomes.
    pub const COUNT: usize = 13;

    /// Whether the request counts as failed. A cancelled one is neither a success nor a failure.
    #[must_use]
    pub const fn is_failure(self) -> bool {
        !matches!(self, Self::Ok | Self::Cancelled)
    }
}

impl Serialize for Outcome {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Outcome {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Name;

        impl Visitor<'_> for Name {
            type Value = Outcome;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an outcome")
            }

            fn visit_str<E>(self, name: &str) -> Result<Outcome, E> {
                // Outcomes that only another version knows must still be counted.
                let known = Outcome::ALL.into_iter().find(|outcome| outcome.as_str() == name);
                Ok(known.unwrap_or(Outcome::HttpOther))
            }
        }
        deserializer.deserialize_str(Name)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Request counts by outcome. Serialized by name, because another version may have other outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "Vec<(Outcome, u64)>", into = "Vec<(Outcome, u64)>")]
pub struct OutcomeCounts([u64; Outcome::COUNT]);

impl From<Vec<(Outcome, u64)>> for OutcomeCounts {
    fn from(counts: Vec<(Outcome, u64)>) -> Self {
        let mut all = Self::default();
        counts.into_iter().for_each(|(outcome, count)| all[outcome] += count);
        all
    }
}

impl From<OutcomeCounts> for Vec<(Outcome, u64)> {
    fn from(counts: OutcomeCounts) -> Self {
        counts.iter().filter(|(_, count)| *count > 0).collect()
    }
}

impl OutcomeCounts {
    /// All requests, including cancelled ones.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// All requests except cancelled ones.
    #[must_use]
    pub fn ended(&self) -> u64 {
        self.total() - self[Outcome::Cancelled]
    }

    /// The requests that failed.
    #[must_use]
    pub fn failed(&self) -> u64 {
        self.iter().filter(|(outcome, _)| outcome.is_failure()).map(|(_, count)| count).sum()
    }

    /// Each outcome with its count, in the order in which outcomes are shown.
    pub fn iter(&self) -> impl Iterator<Item = (Outcome, u64)> + '_ {
        Outcome::ALL.into_iter().zip(self.0)
    }
}

impl Index<Outcome> for OutcomeCounts {
    type Output = u64;

    fn index(&self, outcome: Outcome) -> &u64 {
        &self.0[outcome as usize]
    }
}

impl IndexMut<Outcome> for OutcomeCounts {
    fn index_mut(&mut self, outcome: Outcome) -> &mut u64 {
        &mut self.0[outcome as usize]
    }
}

impl AddAssign<&Self> for OutcomeCounts {
    fn add_assign(&mut self, other: &Self) {
        for (mine, theirs) in self.0.iter_mut().zip(other.0) {
            *mine += theirs;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn res_04_the_end_of_a_whole_follows_the_precedence_in_any_order() {
        let failed =
            EndStatus::Failed { cause: FailureCause::Poison { workers: 3, evidence: Vec::new() } };
        let cancelled = EndStatus::Cancelled { by: "ann".to_owned() };
        let all = [failed, cancelled, EndStatus::TimedOut, EndStatus::Completed];
        for a in &all {
            for b in &all {
                for c in &all {
                    let highest = [a, b, c].into_iter().max_by_key(|end| end.precedence());

                    assert_eq!(Some(&EndStatus::combine([a, b, c])), highest);
                }
            }
        }
    }

    #[test]
    fn repeated_placement_reasons_are_shown_once() {
        let reasons = ["no memory", "no cores", "no memory"].map(str::to_owned).into();

        let text = FailureCause::Placement { reasons }.to_string();

        assert_eq!(text, "no worker could run the load: no memory; no cores");
    }

    #[test]
    fn res_04_nothing_reported_is_a_failure() {
        assert_eq!(EndStatus::combine([]).as_str(), "failed");
    }

    #[test]
    fn outcomes_of_another_version_are_counted() {
        let text = r#"[["ok", 5], ["http_429", 2], ["teapot", 1]]"#;

        let counts: OutcomeCounts = serde_json::from_str(text).unwrap();

        assert_eq!((counts.total(), counts.failed()), (8, 3));
        assert_eq!(serde_json::to_string(&counts).unwrap(), r#"[["ok",5],["http_other",3]]"#);
    }

    #[test]
    fn outcome_names_are_distinct_and_serialize_as_themselves() {
        for outcome in Outcome::ALL {
            let json = serde_json::to_string(&outcome).unwrap();
            assert_eq!(json, format!("\"{outcome}\""));
        }
    }
}
