//! Settings for the data that helps explain latency.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Links to traces, and the target's own metrics.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Observe {
    /// URL of a trace, containing [`Self::TRACE_ID`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_link: Option<String>,
    /// Endpoints with metrics in the text format of Prometheus.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scrape: Vec<Scrape>,
}

/// An endpoint with metrics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrape {
    /// URL of the endpoint.
    pub url: String,
    /// Patterns of the metrics or series to keep; without any, all that change.
    #[serde(default)]
    pub metrics: Vec<String>,
    /// Time from one scrape to the next.
    pub every: Duration,
    /// Name of the secret that is its bearer token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer: Option<String>,
}

impl Scrape {
    /// Default and minimum scrape interval.
    pub const EVERY_MIN: Duration = Duration::from_secs(1);
    /// Maximum scrape interval.
    pub const EVERY_MAX: Duration = Duration::from_secs(300);
}

/// The reason that [`Observe`] settings are invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ObserveError {
    /// There are more than [`Observe::SCRAPES_MAX`] endpoints.
    #[error("a test can scrape up to {} endpoints", Observe::SCRAPES_MAX)]
    TooManyEndpoints,
    /// An endpoint would be scraped too often or too rarely.
    #[error("the time between two scrapes must be from 1s to 5m")]
    ScrapeInterval,
    /// The trace link would be the same for all traces.
    #[error("the link to a trace must contain `{}`", Observe::TRACE_ID)]
    MissingTraceId,
}

impl Observe {
    /// The placeholder in [`Self::trace_link`].
    pub const TRACE_ID: &str = "{trace_id}";
    /// Maximum number of endpoints.
    pub const SCRAPES_MAX: usize = 20;

    /// Checks its limits.
    ///
    /// # Errors
    ///
    /// The first violated limit.
    pub fn check(&self) -> Result<(), ObserveError> {
        let allowed_intervals = Scrape::EVERY_MIN..=Scrape::EVERY_MAX;

        if self.scrape.len() > Self::SCRAPES_MAX {
            Err(ObserveError::TooManyEndpoints)
        } else if !self.scrape.iter().all(|scrape| allowed_intervals.contains(&scrape.every)) {
            Err(ObserveError::ScrapeInterval)
        } else if self.trace_link.as_ref().is_some_and(|link| !link.contains(Self::TRACE_ID)) {
            Err(ObserveError::MissingTraceId)
        } else {
            Ok(())
        }
    }
}
