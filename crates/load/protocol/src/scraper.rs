//! The interface through which the engine reads the target's own metrics.

use std::pin::Pin;
use std::time::Duration;

use hyperscale_expr::BodyError;
use hyperscale_metrics::Reading;
use hyperscale_net::Failure;

/// A future that stays on its core.
pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Reads the metrics of one endpoint. The engine decides when, and enforces the timeout.
pub trait Scraper {
    /// Fetches the metrics, and keeps them for [`Self::read`]. The future may be dropped at any moment.
    fn fetch(&mut self) -> LocalFuture<'_, Result<(), ScrapeError>>;

    /// Turns what was fetched at job time `at` into readings.
    fn read(
        &mut self,
        at: Duration,
        fetched: Result<(), ScrapeError>,
    ) -> LocalFuture<'_, Vec<Reading>>;

    /// The time until the next scrape. It exceeds the test's setting if scrapes are expensive.
    fn interval(&self) -> Duration;

    /// Whether further scrapes can add values for the load, which has ended at the job time `end`.
    fn is_behind(&self, end: Duration) -> bool;
}

/// The metrics of an endpoint could not be fetched. The report shows the message.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeError {
    /// A secret with the token, the password, or the URL is not set.
    #[error("the secret `{0}` is missing")]
    MissingSecret(String),
    /// A secret has the URL of a database, but with another scheme.
    #[error("its URL must start with `postgres://` or `mysql://`")]
    NotADatabase,
    /// The response is something else, such as a web page.
    #[error("it has no metrics in the text format of Prometheus")]
    NoMetrics,
    /// An exporter responds, but says with this metric that it cannot reach its server.
    #[error("the exporter cannot reach its server (`{0}` is 0)")]
    ServerLost(&'static str),
    /// The start time of the process has gone back since the previous scrape.
    #[error(
        "several processes respond at this URL; scrape each at its own URL, or let them share their metrics"
    )]
    SeveralProcesses,
    /// The response cannot be understood, or describes an error.
    #[error("{0}")]
    Unreadable(String),
    /// The first request, or the request after a redirect, cannot be built.
    #[error(transparent)]
    InvalidRequest(Box<dyn std::error::Error + Send + Sync>),
    /// No complete response arrived.
    #[error("{}", .0.message)]
    Failed(Failure),
    /// The engine stopped waiting.
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The status is neither 200 nor a redirect.
    #[error("the response has status {0}")]
    Status(u16),
    /// The endpoint keeps redirecting.
    #[error("there are too many redirects")]
    TooManyRedirects,
    /// The response body is unreadable.
    #[error(transparent)]
    Body(#[from] BodyError),
}
