//! The HTTP requests with which the target's own metrics are read.

use hyperscale_plan::{Scrape, ScrapeKind};
use hyperscale_protocol::{
    Answer, KEPT_BYTES_MAX, Keep, KeptResponse, ScrapeError, Trace, whole_body,
};

use crate::client::{Protocols, Sessions};
use crate::http::request::{Address, PlainRequest};
use crate::ready::PreparedCall;
use crate::request_error::RequestError;

/// Maximum number of requests per scrape. Some frameworks redirect `/metrics` to `/metrics/`.
const REQUESTS_MAX: usize = 3;

/// A URL cannot be used as an endpoint to scrape.
#[derive(Debug, thiserror::Error)]
pub enum ScrapeUrlError {
    /// The URL is not absolute.
    #[error("an endpoint to scrape must start with `http://` or `https://`")]
    MissingScheme,
    /// The URL of a database has another scheme.
    #[error("the URL of a database must start with `postgres://` or `mysql://`")]
    NotADatabase,
    /// The URL has a user without a password, which may itself be a token.
    #[error("the URL contains credentials; use `bearer`")]
    Credentials,
    /// The URL is not a valid HTTP URL.
    #[error(transparent)]
    Invalid(RequestError),
}

/// Checks the URL of an endpoint, unless all of it is a secret.
///
/// # Errors
/// If it is not a valid URL for the kind of endpoint.
pub fn check_scrape_url(scrape: &Scrape) -> Result<(), ScrapeUrlError> {
    if scrape.secret_url().is_some() {
        return Ok(());
    }
    if scrape.kind == ScrapeKind::Database {
        return Scrape::is_database_url(&scrape.url)
            .then_some(())
            .ok_or(ScrapeUrlError::NotADatabase);
    }

    let (_, rest) = scrape.url.split_once("://").ok_or(ScrapeUrlError::MissingScheme)?;
    let has_login = rest.split(['/', '?']).next().is_some_and(|authority| authority.contains('@'));
    if has_login && scrape.password().is_none() {
        return Err(ScrapeUrlError::Credentials);
    }
    Address::parse(&scrape.url).map(drop).map_err(ScrapeUrlError::Invalid)
}

/// Sends a GET request, and returns the status and the body. The future may be dropped at any moment.
///
/// # Errors
/// If the request fails, or the body is unreadable.
pub async fn download(
    url: &str,
    headers: Vec<(String, String)>,
    protocols: &Protocols,
    sessions: &mut Sessions,
) -> Result<(u16, Vec<u8>), ScrapeError> {
    let plain = PlainRequest {
        method: "GET",
        headers,
        body: Vec::new(),
        url_auth: crate::http::auth::UrlAuth::Basic,
        replaced_cookies: Vec::new(),
        imitates_go: false,
    };
    let mut request = PreparedCall::plain(&Address::parse(url)?, plain)?;

    for _ in 0..REQUESTS_MAX {
        let trace = Trace::default();
        let mut kept = KeptResponse::default();
        let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
        request.call(protocols, sessions, &mut answer).await.map_err(ScrapeError::Failed)?;

        let status = trace.status.get().unwrap_or_default();
        match request.redirected(status, &kept) {
            Some(next) => request = next?,
            None => return Ok((status, whole_body(&kept)?.into_owned())),
        }
    }
    Err(ScrapeError::TooManyRedirects)
}
