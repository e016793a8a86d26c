//! Scrapes the target's own metrics from a Prometheus endpoint.

mod exposition;
mod tracker;

use std::pin::Pin;
use std::time::Duration;

use hyperscale_metrics::Reading;
use hyperscale_plan::Scrape;
use hyperscale_protocol::{
    Answer, KEPT_BYTES_MAX, Keep, KeptResponse, ScrapeError, Scraper, Trace, whole_body,
};

use crate::client::{Protocols, Sessions};
use crate::http::request::{Address, PlainRequest};
use crate::ready::PreparedCall;
use crate::request_error::RequestError;
use crate::scrape::tracker::Tracker;

/// Maximum number of requests per scrape. Some frameworks redirect `/metrics` to `/metrics/`.
const REQUESTS_MAX: usize = 3;

/// Scrapes one endpoint repeatedly.
#[derive(Debug)]
struct PrometheusScraper {
    scrape: Scrape,
    protocols: Protocols,
    sessions: Sessions,
    /// `None` before the first scrape, and while the parsing thread owns the tracker.
    tracker: Option<Tracker>,
}

/// A URL cannot be used as an endpoint to scrape.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeUrlError {
    /// The URL is not absolute.
    #[error("an endpoint to scrape must start with `http://` or `https://`")]
    MissingScheme,
    /// The URL has a user or a password.
    #[error("the URL contains credentials; use `bearer`")]
    Credentials,
    /// The URL is not a valid HTTP URL.
    #[error(transparent)]
    Invalid(RequestError),
}

/// Checks the URL of an endpoint.
///
/// # Errors
/// If it is not a valid HTTP URL, or contains credentials.
pub fn check_scrape_url(url: &str) -> Result<(), ScrapeUrlError> {
    let authority = url.split_once("://").and_then(|(_, rest)| rest.split(['/', '?']).next());
    match authority {
        None => Err(ScrapeUrlError::MissingScheme),
        Some(authority) if authority.contains('@') => Err(ScrapeUrlError::Credentials),
        Some(_) => Address::parse(url).map(drop).map_err(ScrapeUrlError::Invalid),
    }
}

/// Creates a scraper with the network settings of `protocols`, and default HTTP settings.
#[must_use]
pub fn prometheus_scraper(scrape: &Scrape, protocols: &Protocols) -> Box<dyn Scraper> {
    Box::new(PrometheusScraper {
        scrape: scrape.clone(),
        protocols: protocols.apart_from_load(),
        sessions: Sessions::default(),
        tracker: None,
    })
}

impl Scraper for PrometheusScraper {
    fn fetch(&mut self) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, ScrapeError>> + '_>> {
        Box::pin(self.download())
    }

    fn read(
        &mut self,
        at: Duration,
        fetched: Result<Vec<u8>, ScrapeError>,
    ) -> Pin<Box<dyn Future<Output = Vec<Reading>> + '_>> {
        Box::pin(self.parse(at, fetched))
    }
}

impl PrometheusScraper {
    /// Fetches the metrics. The future may be dropped at any moment.
    ///
    /// # Errors
    /// If the token is missing, the request fails, or the response is not a readable 200.
    async fn download(&mut self) -> Result<Vec<u8>, ScrapeError> {
        let mut request = self.request()?;

        for _ in 0..REQUESTS_MAX {
            let trace = Trace::default();
            let mut kept = KeptResponse::default();
            let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
            request
                .call(&self.protocols, &mut self.sessions, &mut answer)
                .await
                .map_err(ScrapeError::Failed)?;

            let status = trace.status.get().unwrap_or_default();
            match request.redirected(status, &kept) {
                Some(next) => request = next?,
                None if status != 200 => return Err(ScrapeError::Status(status)),
                None => return whole_body(&kept).map(Vec::from).map_err(ScrapeError::Body),
            }
        }
        Err(ScrapeError::TooManyRedirects)
    }

    fn request(&self) -> Result<PreparedCall, ScrapeError> {
        let secrets = &self.protocols.secrets;
        let mut headers = vec![("accept".to_owned(), "text/plain;version=0.0.4".to_owned())];
        if let Some(name) = &self.scrape.bearer {
            let token = secrets.0.get(name).ok_or(ScrapeError::MissingToken)?;
            headers.push(("authorization".to_owned(), format!("Bearer {token}")));
        }

        let plain = PlainRequest {
            method: "GET",
            headers,
            body: Vec::new(),
            url_auth: crate::http::auth::UrlAuth::Basic,
            replaced_cookies: Vec::new(),
            imitates_go: false,
        };
        Ok(PreparedCall::plain(&Address::parse(&self.scrape.url)?, plain)?)
    }

    /// Parses a scrape that was fetched at job time `at`. Parsing runs on another thread, so that
    /// it does not delay the load.
    async fn parse(&mut self, at: Duration, fetched: Result<Vec<u8>, ScrapeError>) -> Vec<Reading> {
        let problem =
            |reason: &str| Reading::Problem(format!("cannot scrape {}: {reason}", self.scrape.url));
        let body = match fetched {
            Ok(body) => body,
            Err(error) => return vec![problem(&self.protocols.secrets.mask(&error.to_string()))],
        };

        let mut tracker = self.tracker.take().unwrap_or_else(|| Tracker::new(&self.scrape));
        let secrets = self.protocols.secrets.clone();
        let parse = move || {
            let readings = tracker.read(at, &String::from_utf8_lossy(&body), &secrets);
            (tracker, readings)
        };

        match tokio::task::spawn_blocking(parse).await {
            Ok((tracker, readings)) => {
                self.tracker = Some(tracker);
                readings
            }
            Err(error) => vec![problem(&error.to_string())],
        }
    }
}
