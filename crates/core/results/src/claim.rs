//! What a run has shown about its target, as evidence. `hyperscale-wording` has the sentences.
//!
//! Times are job times in milliseconds. Latencies are those of successful requests.

use serde::{Deserialize, Serialize};

use crate::clue::{Clue, ErrorRate, MainFailure, TimingChange};
use crate::incident::Incident;
use crate::servers::{Cause, Layer};

/// The first screen of a report has room for this many findings.
pub const KEY_FINDINGS_MAX: usize = 3;

/// One statement about a run, with its evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Claim {
    /// Some steps were slow, or failed, for a time.
    Incident(Box<Incident>),
    /// This number of smaller incidents has no claim.
    MoreIncidents { count: u64 },
    /// Something explains a failed trial, or is a problem that has not caused an incident.
    Clue { clue: Clue },
    /// The servers' metrics show no cause of the largest incident, but they do not cover these `layers`.
    Unobserved { layers: Vec<Layer> },
    /// `Server-Timing` says where a request of `step`, which is always slow, spent its `mean_us`.
    ServerTime { step: String, mean_us: f64, timings: Vec<TimingChange> },
    /// Requests of `step` failed in a trial at `trial_rate` iterations per second.
    TrialFailures { trial_rate: f64, step: String, rate: ErrorRate, failure: MainFailure },
    /// The mean latency of `step` in a failed trial, which is null if no request succeeded.
    TrialLatency { trial_rate: f64, step: String, mean_us: Option<f64>, usual_us: Option<f64> },
}

impl Claim {
    /// The claim about a cause that belongs to no incident.
    #[must_use]
    pub const fn of_cause(cause: Cause) -> Self {
        Self::Clue { clue: Clue::Server { cause } }
    }

    /// Whether it is about one of the target's metrics.
    #[must_use]
    pub fn names_metric(&self, name: &str) -> bool {
        let clue = match self {
            Self::Incident(incident) => incident.clue.as_ref(),
            Self::Clue { clue } => Some(clue),
            _ => None,
        };
        match clue {
            Some(Clue::Metrics { metrics }) => metrics.iter().any(|metric| metric.name == name),
            Some(Clue::Server { cause }) => cause.subject == name,
            _ => false,
        }
    }
}
