//! The interface through which the engine reads the target's own metrics.

use std::pin::Pin;
use std::time::Duration;

use hyperscale_metrics::Reading;

type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Reads the metrics of one endpoint. The engine decides when, and enforces the timeout.
pub trait Scraper {
    /// Fetches the metrics, or returns a message for the report. The future may be dropped at any
    /// moment.
    fn fetch(&mut self) -> LocalFuture<'_, Result<Vec<u8>, String>>;

    /// Turns what was fetched at job time `at` into readings.
    fn read(
        &mut self,
        at: Duration,
        fetched: Result<Vec<u8>, String>,
    ) -> LocalFuture<'_, Vec<Reading>>;
}
