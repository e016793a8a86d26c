//! An incident is the one story that a run tells about some steps that were slow, or failed.

use serde::{Deserialize, Serialize};

use crate::clue::{Clue, MainFailure};

/// One or more similar episodes of trouble in the same steps.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct Incident {
    /// How the trouble began.
    pub symptom: Symptom,
    /// The affected steps, the worst first.
    pub steps: Vec<String>,
    /// The episodes in order. There is at least one.
    pub episodes: Vec<Episode>,
    /// The time from the start of an episode to the next, if that is regular.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period_ms: Option<u64>,
    /// What followed the last episode.
    pub end: IncidentEnd,
    /// True if the steps were in trouble from their first request on.
    pub is_at_start: bool,
    /// The requests of the steps that were due during the episodes.
    pub requests: u64,
    /// Those that succeeded, but took much longer than usual.
    pub slow: u64,
    /// Those that failed.
    pub failed: u64,
    /// Those that were overdue when the test ended.
    pub unanswered: u64,
    /// The latency of the successful requests, if it has risen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<LatencyRise>,
    /// How the requests failed, if the error rate has risen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<MainFailure>,
    /// The best explanation, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clue: Option<Clue>,
    /// The seconds of warm-up that would cover this incident, if they would hide nothing else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warmup_s: Option<u64>,
}

/// The way in which an incident began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// No request succeeded, and the target did not refuse them on purpose.
    Outage,
    /// The responses stopped, and then arrived late.
    Stall,
    /// More requests failed than usual.
    Errors,
    /// Requests took longer than usual.
    Slowdown,
}

impl Symptom {
    /// Whether the target has served nothing for a time.
    #[must_use]
    pub const fn is_interruption(self) -> bool {
        matches!(self, Self::Outage | Self::Stall)
    }
}

/// A time of trouble, in milliseconds of job time.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct Episode {
    /// The time at which its first slow or failed request was due.
    pub from_ms: u64,
    /// The time of the recovery, or else the end of its last request.
    pub to_ms: u64,
}

impl Episode {
    /// Its duration.
    #[must_use]
    pub const fn length_ms(self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms)
    }
}

/// What followed an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum IncidentEnd {
    /// The steps were normal again.
    Recovered,
    /// It lasted until the test ended.
    Lasted,
    /// The steps were not tried until the end, so the target may have recovered unseen.
    Unknown,
}

/// A percentile of the latency outside of an incident, and within it.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct LatencyRise {
    /// The percentile that shows the rise best: 95, 50, or 100 for the maximum.
    pub percentile: u8,
    /// Its usual value.
    pub normal_us: f64,
    /// Its value during the episodes.
    pub high_us: f64,
}
