//! The interface through which the engine reads the target's own metrics.

use std::pin::Pin;
use std::time::Duration;

use hyperscale_expr::BodyError;
use hyperscale_metrics::Reading;
use hyperscale_net::Failure;

type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Reads the metrics of one endpoint. The engine decides when, and enforces the timeout.
pub trait Scraper {
    /// Fetches the metrics. The future may be dropped at any moment.
    fn fetch(&mut self) -> LocalFuture<'_, Result<Vec<u8>, ScrapeError>>;

    /// Turns what was fetched at job time `at` into readings.
    fn read(
        &mut self,
        at: Duration,
        fetched: Result<Vec<u8>, ScrapeError>,
    ) -> LocalFuture<'_, Vec<Reading>>;
}

/// The metrics of an endpoint could not be fetched. The report shows the message.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeError {
    /// The secret with the bearer token is not set.
    #[error("its token is missing")]
    MissingToken,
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
