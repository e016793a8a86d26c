//! Reads the metrics of servers from the query API of Prometheus.
//!
//! A named query gives its value at the time of each poll. For the selected servers, the raw samples
//! of the last moments are read instead. Their timestamps say when Prometheus has scraped them, which
//! may be long before the poll.

mod response;
mod selection;

use std::time::Duration;

use hyperscale_metrics::{Period, Reading};
use hyperscale_plan::PrometheusQueries;
use hyperscale_protocol::{LocalFuture, ScrapeError, Scraper};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use self::response::{Response, parse};
use self::selection::Selection;
use crate::endpoint::Endpoint;

/// Maximum number of series that one named query may return.
const QUERY_SERIES_MAX: usize = 50;

/// Polls one Prometheus repeatedly.
#[derive(Debug)]
pub(crate) struct PrometheusScraper {
    endpoint: Endpoint,
    queries: PrometheusQueries,
    selection: Selection,
    /// The responses of the latest poll, until they are parsed.
    bodies: Bodies,
}

#[derive(Debug, Default)]
struct Bodies {
    /// By the name of their query.
    named: Vec<(String, Vec<u8>)>,
    /// The samples of the selected servers, and the time by Prometheus's clock just afterward.
    selected: Option<[Vec<u8>; 2]>,
}

impl PrometheusScraper {
    pub(crate) fn new(endpoint: Endpoint, queries: &PrometheusQueries) -> Self {
        let (selection, bodies) = (Selection::default(), Bodies::default());
        Self { endpoint, queries: queries.clone(), selection, bodies }
    }

    async fn poll(&mut self) -> Result<(), ScrapeError> {
        self.bodies = Bodies::default();
        for (name, query) in self.queries.queries.clone() {
            let body = self.query(&query).await?;
            self.bodies.named.push((name, body));
        }

        if let Some(select) = &self.queries.select {
            let query = self.selection.query(select, self.endpoint.interval());
            self.bodies.selected = Some([self.query(&query).await?, self.query("time()").await?]);
        }
        Ok(())
    }

    /// Returns the response, which may describe an error in the query.
    async fn query(&mut self, query: &str) -> Result<Vec<u8>, ScrapeError> {
        let base = self.endpoint.url()?;
        let base = base.trim_end_matches('/').trim_end_matches("/api/v1/query");
        let url =
            format!("{base}/api/v1/query?query={}", utf8_percent_encode(query, NON_ALPHANUMERIC));
        let tenant = self.queries.tenant.clone().map(|tenant| ("x-scope-orgid".to_owned(), tenant));

        match self.endpoint.get(&url, Vec::from_iter(tenant)).await? {
            (200 | 400 | 422, body) => Ok(body),
            (status, _) => Err(ScrapeError::Status(status)),
        }
    }

    async fn parse(&mut self, during: Period) -> Result<Vec<Reading>, ScrapeError> {
        let Bodies { named, selected } = std::mem::take(&mut self.bodies);
        let mut selection = std::mem::take(&mut self.selection);
        let server = self.endpoint.server.clone();
        let select = self.queries.select.clone().unwrap_or_default();

        let parse_all = move || {
            let software = Some("Prometheus".to_owned());
            let mut readings =
                vec![Reading::Server { server: server.clone(), software, source: None }];
            for (name, body) in named {
                readings.extend(named_readings(&server, &name, during, parse(&body)));
            }

            if let Some([samples, time]) = selected {
                let found = parse(&samples).and_then(|samples| {
                    let now = parse(&time)?.scalar().ok_or("its `time()` is not a number")?;
                    selection.readings(&server, &samples.series, now, during.1)
                });
                let problem =
                    |reason| vec![Reading::Problem(format!("{server}: `{select}`: {reason}"))];
                readings.extend(found.unwrap_or_else(problem));
            }
            (selection, readings)
        };
        let (selection, readings) = self.endpoint.parse_aside(parse_all).await?;
        self.selection = selection;
        Ok(readings)
    }
}

fn named_readings(
    server: &str,
    name: &str,
    during: Period,
    response: Result<Response, String>,
) -> Vec<Reading> {
    let problem =
        |reason: &str| vec![Reading::Problem(format!("{server}: the query `{name}` {reason}"))];
    let all = match response {
        Ok(response) if response.is_range => {
            return problem("returns a range; wrap it in a function such as `rate`");
        }
        Ok(response) => response.series,
        Err(reason) => return problem(&format!("has failed: {reason}")),
    };
    if all.is_empty() {
        return problem("has returned no series");
    }
    if all.len() > QUERY_SERIES_MAX {
        return problem(&format!("returns more than {QUERY_SERIES_MAX} series; aggregate them"));
    }

    // The time of the first poll is empty.
    let values = all.iter().filter(|_| during.0 < during.1).filter_map(|series| {
        let &(_, value) = series.samples.last()?;
        let (server, series) = (server.to_owned(), format!("{name}{}", series.labels));
        Some(Reading::Value { server, series, during, value, is_chosen: true })
    });
    values.collect()
}

impl Scraper for PrometheusScraper {
    fn fetch(&mut self) -> LocalFuture<'_, Result<(), ScrapeError>> {
        Box::pin(self.poll())
    }

    fn read(
        &mut self,
        at: Duration,
        fetched: Result<(), ScrapeError>,
    ) -> LocalFuture<'_, Vec<Reading>> {
        Box::pin(async move {
            let during = self.endpoint.advance(at);
            let result = match fetched {
                Ok(()) => self.parse(during).await,
                Err(error) => Err(error),
            };
            self.endpoint.conclude(during, result)
        })
    }

    fn interval(&self) -> Duration {
        self.endpoint.interval()
    }
}
