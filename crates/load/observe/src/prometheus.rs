//! Reads the metrics of servers from the query API of Prometheus.
//!
//! Prometheus answers at once, but with samples that may be minutes old. So a value never counts for
//! the time of the poll. It counts for the time up to which Prometheus has scraped its targets.
//!
//! - `selection` reads the raw samples of the servers that a test has selected by their labels.
//! - `named_query` sends a test's own query, and asks when the series behind it were scraped.

mod api;
mod named_query;
mod response;
mod selection;
mod selectors;
mod servers;

use std::time::Duration;

use hyperscale_metrics::{Period, Reading};
use hyperscale_plan::{PrometheusQueries, Scrape};
use hyperscale_protocol::{LocalFuture, ScrapeError, Scraper};

use self::api::Api;
use self::named_query::NamedQuery;
use self::response::parse;
use self::selection::Selection;
use crate::endpoint::Endpoint;

/// The first polls follow each other quickly, to learn the pace of a Prometheus that scrapes often.
const QUICK_POLLS: u32 = 4;
/// A sample is overdue after twice its interval, and this time for the scrape itself.
const SCRAPE_SECONDS: f64 = 5.0;
/// Prometheus's default, which is assumed until a target has had two samples.
const INTERVAL_SECONDS_DEFAULT: f64 = 60.0;

/// Polls one Prometheus repeatedly.
#[derive(Debug)]
pub(crate) struct PrometheusScraper {
    api: Api,
    queries: Vec<NamedQuery>,
    selection: Option<Selection>,
    /// The responses of the latest poll, until they are parsed.
    bodies: Bodies,
    polls: u32,
}

#[derive(Debug, Default)]
struct Bodies {
    /// One for each named query.
    named: Vec<Vec<u8>>,
    selected: Vec<u8>,
    /// The time by Prometheus's clock after these.
    now: f64,
}

/// One moment by both clocks.
#[derive(Debug, Clone, Copy, Default)]
struct Moment {
    /// By Prometheus's clock, in seconds.
    now: f64,
    job_time: Duration,
}

impl Moment {
    /// Converts an earlier time of Prometheus's clock. Times before the job become zero.
    fn job_time_of(self, seconds: f64) -> Duration {
        Duration::try_from_secs_f64(self.job_time.as_secs_f64() - (self.now - seconds).max(0.0))
            .unwrap_or_default()
    }

    /// Whether the sample after that at `latest` should have arrived by now.
    fn is_overdue(self, latest: f64, interval: Option<f64>) -> bool {
        self.now - latest > 2.0 * interval.unwrap_or(INTERVAL_SECONDS_DEFAULT) + SCRAPE_SECONDS
    }
}

impl PrometheusScraper {
    pub(crate) fn new(endpoint: Endpoint, settings: &PrometheusQueries) -> Self {
        let queries = settings.queries.iter().map(|(name, promql)| NamedQuery::new(name, promql));
        Self {
            api: Api { endpoint, tenant: settings.tenant.clone() },
            queries: queries.collect(),
            selection: settings.select.as_deref().map(Selection::new),
            bodies: Bodies::default(),
            polls: 0,
        }
    }

    async fn poll(&mut self) -> Result<(), ScrapeError> {
        self.bodies = Bodies::default();
        for query in &mut self.queries {
            self.bodies.named.push(query.poll(&mut self.api).await?);
        }
        if let Some(selection) = &self.selection {
            let promql = selection.query(self.api.endpoint.interval());
            self.bodies.selected = self.api.query(&promql).await?;
        }
        self.bodies.now = self.api.time().await?;
        Ok(())
    }

    async fn parse(&mut self, during: Period) -> Result<Vec<Reading>, ScrapeError> {
        let Bodies { named, selected, now } = std::mem::take(&mut self.bodies);
        let moment = Moment { now, job_time: during.1 };
        let (mut queries, mut selection) = (self.queries.clone(), self.selection.clone());
        let server = self.api.endpoint.server.clone();

        let parse_all = move || {
            let software = Some("Prometheus".to_owned());
            let mut readings =
                vec![Reading::Server { server: server.clone(), software, source: None }];
            for (query, body) in queries.iter_mut().zip(named) {
                readings.extend(query.readings(&server, parse(&body), moment));
            }
            let slowest = queries.iter().filter_map(NamedQuery::interval_seconds).reduce(f64::max);
            readings.extend(slowest.and_then(|seconds| pace(&server, seconds)));

            if let Some(selection) = &mut selection {
                readings.extend(selection.readings(&server, parse(&selected), moment));
            }
            (queries, selection, readings)
        };
        let (queries, selection, readings) = self.api.endpoint.parse_aside(parse_all).await?;
        (self.queries, self.selection) = (queries, selection);
        Ok(readings)
    }
}

fn pace(server: &str, seconds: f64) -> Option<Reading> {
    Some(Reading::Pace {
        server: server.to_owned(),
        every: Duration::try_from_secs_f64(seconds).ok()?,
    })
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
            self.polls = self.polls.saturating_add(1);
            let during = self.api.endpoint.advance(at);
            let result = match fetched {
                Ok(()) => self.parse(during).await,
                Err(error) => Err(error),
            };
            self.api.endpoint.conclude(during, result)
        })
    }

    fn interval(&self) -> Duration {
        let endpoint = &self.api.endpoint;
        let is_learning = self.polls <= QUICK_POLLS && !self.queries.is_empty();
        if is_learning { endpoint.affordable(Scrape::EVERY_MIN) } else { endpoint.interval() }
    }

    fn is_behind(&self, end: Duration) -> bool {
        let Some(polled_at) = self.api.endpoint.succeeded_at() else { return false };
        let of_queries = self.queries.iter().filter_map(NamedQuery::awaited_from);
        let of_selection = self.selection.iter().filter_map(Selection::awaited_from);
        of_queries.chain(of_selection).chain([polled_at]).any(|known_until| known_until < end)
    }
}
