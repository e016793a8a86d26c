//! Scrapes the metrics of one server, in the text format of Prometheus.

use std::time::Duration;

use hyperscale_metrics::{Period, Reading};
use hyperscale_protocol::{LocalFuture, ScrapeError, Scraper};

use crate::endpoint::Endpoint;
use crate::tracker::Tracker;

/// The rates of a shorter last interval would be noise, because many counters advance in steps.
const LAST_INTERVAL_MIN: Duration = Duration::from_millis(1_500);

/// Scrapes one endpoint repeatedly.
#[derive(Debug)]
pub(crate) struct ExporterScraper {
    endpoint: Endpoint,
    /// The latest response, until it is parsed.
    body: Vec<u8>,
    /// `None` before the first scrape, and while the parsing thread owns the tracker.
    tracker: Option<Tracker>,
}

impl ExporterScraper {
    pub(crate) const fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, body: Vec::new(), tracker: None }
    }

    async fn download(&mut self) -> Result<(), ScrapeError> {
        let headers = vec![("accept".to_owned(), "text/plain;version=0.0.4".to_owned())];
        let (status, body) = self.endpoint.get(&self.endpoint.url()?, headers).await?;
        if status != 200 {
            return Err(ScrapeError::Status(status));
        }
        self.body = body;
        Ok(())
    }

    async fn parse(&mut self, during: Period) -> Result<Vec<Reading>, ScrapeError> {
        let Endpoint { scrape, server, .. } = &self.endpoint;
        let mut tracker = self.tracker.take().unwrap_or_else(|| Tracker::new(scrape, server));
        let body = std::mem::take(&mut self.body);

        let parse = move || {
            let readings = tracker.read(during, &String::from_utf8_lossy(&body));
            (tracker, readings)
        };
        let (tracker, readings) = self.endpoint.parse_aside(parse).await?;
        self.tracker = Some(tracker);
        readings
    }
}

impl Scraper for ExporterScraper {
    fn fetch(&mut self) -> LocalFuture<'_, Result<(), ScrapeError>> {
        Box::pin(self.download())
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

    fn is_behind(&self, end: Duration) -> bool {
        self.endpoint.succeeded_at().is_some_and(|at| at + LAST_INTERVAL_MIN < end)
    }
}
