//! Scrapes the target's own metrics from a Prometheus endpoint.

mod exposition;
mod tracker;

use std::pin::Pin;
use std::time::Duration;

use hyperscale_metrics::Reading;
use hyperscale_plan::Scrape;
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Keep, KeptResponse, Scraper, Trace, whole_body};

use crate::client::{Protocols, Sessions};
use crate::http::request::{Address, PlainRequest};
use crate::ready::Ready;
use crate::scrape::tracker::Tracker;

/// The scrapes of one endpoint.
#[derive(Debug)]
struct PrometheusScraper {
    scrape: Scrape,
    protocols: Protocols,
    sessions: Sessions,
    tracker: Option<Tracker>,
}

/// Checks the URL of an endpoint.
///
/// # Errors
/// If it is not a valid HTTP URL, or contains credentials.
pub fn check_scrape_url(url: &str) -> Result<(), String> {
    let authority = url.split_once("://").and_then(|(_, rest)| rest.split(['/', '?']).next());
    match authority {
        None => Err("an endpoint to scrape must start with `http://` or `https://`".to_owned()),
        Some(it) if it.contains('@') => {
            Err("the URL contains credentials; use `bearer`".to_owned())
        }
        Some(_) => Address::parse(url).map(drop),
    }
}

/// Creates a scraper with the network settings of `protocols`, and default HTTP settings.
#[must_use]
pub fn prometheus_scraper(scrape: &Scrape, protocols: &Protocols) -> Box<dyn Scraper> {
    Box::new(PrometheusScraper {
        scrape: scrape.clone(),
        protocols: protocols.with_default_settings(),
        sessions: Sessions::default(),
        tracker: None,
    })
}

impl Scraper for PrometheusScraper {
    fn fetch(&mut self) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, String>> + '_>> {
        Box::pin(self.download())
    }

    fn read(
        &mut self,
        at: Duration,
        fetched: Result<Vec<u8>, String>,
    ) -> Pin<Box<dyn Future<Output = Vec<Reading>> + '_>> {
        Box::pin(self.parse(at, fetched))
    }
}

impl PrometheusScraper {
    /// Fetches the metrics. The future may be dropped at any moment.
    ///
    /// # Errors
    /// If the token is missing, the request fails, or the response is not a readable 200.
    async fn download(&mut self) -> Result<Vec<u8>, String> {
        let secrets = &self.protocols.secrets;
        let mut headers = vec![("accept".to_owned(), "text/plain;version=0.0.4".to_owned())];
        if let Some(name) = &self.scrape.bearer {
            let token = secrets.0.get(name).ok_or("its token is missing")?;
            headers.push(("authorization".to_owned(), format!("Bearer {token}")));
        }
        let plain = PlainRequest {
            method: "GET",
            headers,
            body: Vec::new(),
            is_digest: false,
            replaced_cookies: Vec::new(),
            uses_go_cookies: false,
        };
        let mut ready = Ready::plain(&Address::parse(&self.scrape.url)?, plain)?;
        // Some frameworks redirect `/metrics` to `/metrics/`.
        for _ in 0..3 {
            let (trace, mut kept) = (Trace::default(), KeptResponse::default());
            let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
            let called = ready.call(&self.protocols, &mut self.sessions, &mut answer).await;
            called.map_err(|failure| failure.message)?;
            let status = trace.status.get().unwrap_or_default();
            match ready.redirected(status, &kept) {
                Some(next) => ready = next?,
                None if status != 200 => return Err(format!("the response has status {status}")),
                None => return whole_body(&kept).map(Vec::from).map_err(|(_, why)| why),
            }
        }
        Err("there are too many redirects".to_owned())
    }

    /// Parses a scrape that was fetched at job time `at`. Parsing runs on another thread, so that
    /// it does not delay the load.
    async fn parse(&mut self, at: Duration, fetched: Result<Vec<u8>, String>) -> Vec<Reading> {
        let problem =
            |why: &str| Reading::Problem(format!("cannot scrape {}: {why}", self.scrape.url));
        let body = match fetched {
            Ok(body) => body,
            Err(why) => return vec![problem(&self.protocols.secrets.mask(&why))],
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
