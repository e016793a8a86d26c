//! What all kinds of scrapers share: the address, the clients, and the record of failed scrapes.

use std::time::Duration;

use hyperscale_metrics::{Measure, Period, Reading};
use hyperscale_net::clock;
use hyperscale_plan::{Scrape, Secrets};
use hyperscale_protocol::ScrapeError;
use hyperscale_protocol_http::{Protocols, Sessions, download};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// A scraper rests for this many times as long as it has parsed, so that it needs at most 5% of a core.
const REST_FACTOR: u32 = 20;

/// One endpoint of a test.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) scrape: Scrape,
    pub(crate) server: String,
    pub(crate) protocols: Protocols,
    pub(crate) sessions: Sessions,
    /// The job time of the previous scrape, whether it has succeeded or not.
    previous: Option<Duration>,
    /// Whether that scrape has succeeded.
    is_up: bool,
    /// The shortest interval that its recent scrapes allow.
    rest: Duration,
}

impl Endpoint {
    pub(crate) fn new(scrape: &Scrape, server: &str, protocols: &Protocols) -> Self {
        Self {
            scrape: scrape.clone(),
            server: server.to_owned(),
            protocols: protocols.apart_from_load(),
            sessions: Sessions::default(),
            previous: None,
            is_up: false,
            rest: Duration::ZERO,
        }
    }

    /// The URL with the values of its secrets.
    pub(crate) fn url(&self) -> Result<String, ScrapeError> {
        if let Some(name) = self.scrape.secret_url() {
            return self.secret(name).map(str::to_owned);
        }

        let mut url = self.scrape.url.clone();
        for name in self.scrape.url_secrets() {
            let encoded = utf8_percent_encode(self.secret(name)?, NON_ALPHANUMERIC).to_string();
            url = url.replace(&format!("{}{name}}}", Scrape::SECRET_PREFIX), &encoded);
        }
        Ok(url)
    }

    fn secret(&self, name: &str) -> Result<&str, ScrapeError> {
        let value = self.protocols.secrets().0.get(name);
        value.map(String::as_str).ok_or_else(|| ScrapeError::MissingSecret(name.to_owned()))
    }

    /// Sends a GET request with the endpoint's token, and returns the status and the body.
    pub(crate) async fn get(
        &mut self,
        url: &str,
        mut headers: Vec<(String, String)>,
    ) -> Result<(u16, Vec<u8>), ScrapeError> {
        if let Some(name) = &self.scrape.bearer {
            headers.push(("authorization".to_owned(), format!("Bearer {}", self.secret(name)?)));
        }
        download(url, headers, &self.protocols, &mut self.sessions).await
    }

    /// Runs `parse` on another thread, so that it does not delay the load.
    pub(crate) async fn parse_aside<T: Send + 'static>(
        &mut self,
        parse: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ScrapeError> {
        let timed = move || {
            let before = clock::thread_busy();
            (parse(), clock::thread_busy().saturating_sub(before))
        };
        let (parsed, time) = tokio::task::spawn_blocking(timed)
            .await
            .map_err(|error| ScrapeError::Unreadable(error.to_string()))?;

        self.rest = time * REST_FACTOR;
        Ok(parsed)
    }

    pub(crate) fn interval(&self) -> Duration {
        self.affordable(self.scrape.every)
    }

    /// An interval, or a longer one if the recent scrapes were expensive.
    pub(crate) fn affordable(&self, interval: Duration) -> Duration {
        interval.max(self.rest).min(Scrape::EVERY_MAX)
    }

    /// Returns the time that a scrape at job time `at` stands for. That of the first one is empty.
    pub(crate) fn advance(&mut self, at: Duration) -> Period {
        (self.previous.replace(at).unwrap_or(at), at)
    }

    /// The job time of the previous scrape, unless it has failed.
    pub(crate) fn succeeded_at(&self) -> Option<Duration> {
        self.previous.filter(|_| self.is_up)
    }

    /// The readings of a scrape, together with the record of its success or its failure.
    pub(crate) fn conclude(
        &mut self,
        during: Period,
        result: Result<Vec<Reading>, ScrapeError>,
    ) -> Vec<Reading> {
        let is_up = result.is_ok();
        self.is_up = is_up;
        // A response of that size costs the load's core more than any parsing.
        if matches!(result, Err(ScrapeError::Body(_))) {
            self.rest = Scrape::EVERY_MAX;
        }

        let mut readings = result.unwrap_or_else(|error| {
            let is_exporter = self.scrape.url.starts_with("http");
            let name = if is_exporter { &self.scrape.url } else { &self.server };
            vec![Reading::Problem(format!("cannot scrape {name}: {error}"))]
        });
        if during.0 < during.1 || !is_up {
            let up = f64::from(u8::from(is_up));
            readings.push(Reading::of_measure(&self.server, Measure::Up, during, up));
        }

        // Only texts are masked: the digits of a value may equal a secret by chance.
        let secrets = self.protocols.secrets();
        for reading in &mut readings {
            match reading {
                Reading::Value { series: text, .. }
                | Reading::Statement { text, .. }
                | Reading::Problem(text) => *text = mask_unless_measure(text, secrets),
                Reading::Server { .. } | Reading::Pace { .. } => {}
            }
        }
        readings
    }
}

/// A password such as `server` must not make the name of a measure unrecognizable.
fn mask_unless_measure(text: &str, secrets: &Secrets) -> String {
    let (name, labels) = text.split_at(text.find('{').unwrap_or(text.len()));
    if Measure::named(name).is_some() {
        name.to_owned() + &secrets.mask(labels)
    } else {
        secrets.mask(text)
    }
}
