//! Sends queries to Prometheus, or to a server with the same API.

use hyperscale_protocol::ScrapeError;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::response::parse;
use crate::endpoint::Endpoint;

/// With its underscores encoded, the query for all known metrics would exceed the limits of proxies.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_');

#[derive(Debug)]
pub(super) struct Api {
    pub(super) endpoint: Endpoint,
    pub(super) tenant: Option<String>,
}

impl Api {
    /// Returns the response, which may describe an error in the query.
    pub(super) async fn query(&mut self, promql: &str) -> Result<Vec<u8>, ScrapeError> {
        let base = self.endpoint.url()?;
        let base = base.trim_end_matches('/').trim_end_matches("/api/v1/query");
        // Without `nocache`, VictoriaMetrics answers for a time 30 seconds ago. Others ignore it.
        let url =
            format!("{base}/api/v1/query?nocache=1&query={}", utf8_percent_encode(promql, ENCODED));
        let tenant = self.tenant.clone().map(|tenant| ("x-scope-orgid".to_owned(), tenant));

        match self.endpoint.get(&url, Vec::from_iter(tenant)).await? {
            (200 | 400 | 422, body) => Ok(body),
            (status, _) => Err(ScrapeError::Status(status)),
        }
    }

    /// The time by the server's clock, in seconds.
    pub(super) async fn time(&mut self) -> Result<f64, ScrapeError> {
        let response = parse(&self.query("time()").await?).map_err(ScrapeError::Unreadable)?;
        let time = response.series.first().and_then(|series| series.value());
        time.ok_or_else(|| ScrapeError::Unreadable("its `time()` is not a number".to_owned()))
    }
}
