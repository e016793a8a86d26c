//! The evidence that claims share: how requests failed, and what explains that.

use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::servers::Cause;

/// The best explanation of slow or failed requests.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Clue {
    /// The generator has added to the latencies.
    Generator { reason: String },
    /// A resource or a statement has limited the target.
    Server { cause: Cause },
    /// Parts of `Server-Timing` have grown.
    Timings { timings: Vec<TimingChange> },
    /// The target's own metrics have changed.
    Metrics { metrics: Vec<MetricChange> },
    /// This `fraction` of the added time was spent outside of the wait for the response.
    Phase { phase: Phase, fraction: f64 },
}

/// The most frequent way in which some requests failed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct MainFailure {
    /// Their outcome, such as `timeout`.
    #[cfg_attr(feature = "schemas", schemars(with = "String"))]
    #[serde(with = "outcome_name")]
    pub outcome: Outcome,
    /// Their status code, if that is why they failed.
    pub status: Option<u16>,
    /// True if no request failed in another way.
    pub is_only: bool,
}

/// An error rate with its sample size.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct ErrorRate {
    /// Requests that failed.
    pub failed: u64,
    /// Requests that succeeded or failed.
    pub ended: u64,
}

/// A part of `Server-Timing`, with its mean per response before and after a change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct TimingChange {
    /// The name that the server gave it.
    pub name: String,
    /// The earlier mean, or 0 if there is none.
    pub from_us: f64,
    /// The later mean.
    pub to_us: f64,
}

/// One of the target's metrics, with its typical value before and after a change.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct MetricChange {
    /// The name of its series.
    pub name: String,
    /// The earlier value.
    pub from: f64,
    /// The later value.
    pub to: f64,
}

/// A phase of a request, other than the wait for its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Earlier attempts, and waits for a token or a free connection.
    Delay,
    /// Opening the connection.
    Connect,
    /// The TLS handshake.
    Tls,
    /// The response after its first byte.
    Receive,
}

/// Stores an outcome under the name that the rest of a summary uses.
mod outcome_name {
    use hyperscale_model::Outcome;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(outcome: &Outcome, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(outcome.as_str())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Outcome, D::Error> {
        let name = String::deserialize(from)?;
        let known = Outcome::ALL.into_iter().find(|outcome| outcome.as_str() == name);
        known.ok_or_else(|| D::Error::custom(format!("unknown outcome `{name}`")))
    }
}
