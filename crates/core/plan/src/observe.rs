//! Settings for the data that helps explain latency.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Links to traces, and the target's own metrics.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Observe {
    /// URL of a trace, containing [`Self::TRACE_ID`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace_link: Option<String>,
    /// The places from which the target's own metrics are read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scrape: Vec<Scrape>,
}

/// An endpoint with metrics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrape {
    /// URL of the endpoint. `${secrets.NAME}` can stand for its password, or for all of it.
    pub url: String,
    /// Patterns of the metrics or series to keep; without any, all that change.
    #[serde(default)]
    pub metrics: Vec<String>,
    /// The metrics that are kept in any case, because thresholds need them. The engine fills it in.
    #[serde(skip)]
    pub required: Vec<String>,
    /// Time from one scrape to the next.
    pub every: Duration,
    /// Name of the secret that is its bearer token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer: Option<String>,
    /// Its name in reports and thresholds, if the test gives it one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// What responds at the URL.
    #[serde(default, skip_serializing_if = "ScrapeKind::is_exporter")]
    pub kind: ScrapeKind,
}

/// The kinds of endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScrapeKind {
    /// One server's metrics, in the text format of Prometheus.
    #[default]
    Exporter,
    /// The query API of Prometheus.
    Prometheus(PrometheusQueries),
    /// PostgreSQL or MySQL.
    Database,
}

/// What is read from Prometheus.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PrometheusQueries {
    /// Label matchers in braces, which select the servers whose measures are read.
    pub select: Option<String>,
    /// PromQL expressions by the names of their series.
    pub queries: BTreeMap<String, String>,
    /// The value of the header `X-Scope-OrgID`.
    pub tenant: Option<String>,
}

impl ScrapeKind {
    const fn is_exporter(&self) -> bool {
        matches!(self, Self::Exporter)
    }
}

impl Scrape {
    /// Minimum scrape interval.
    pub const EVERY_MIN: Duration = Duration::from_secs(1);
    /// Maximum scrape interval.
    pub const EVERY_MAX: Duration = Duration::from_secs(300);
    /// The start of a secret's placeholder in a URL.
    pub const SECRET_PREFIX: &str = "${secrets.";

    /// An endpoint with the default settings.
    #[must_use]
    pub const fn new(url: String, kind: ScrapeKind) -> Self {
        // Prometheus itself scrapes much less often than once per second.
        let is_prometheus = matches!(kind, ScrapeKind::Prometheus(_));
        let every = if is_prometheus { Duration::from_secs(5) } else { Self::EVERY_MIN };
        Self {
            url,
            metrics: Vec::new(),
            required: Vec::new(),
            every,
            bearer: None,
            name: None,
            kind,
        }
    }

    /// Whether a URL has the scheme of PostgreSQL or MySQL.
    #[must_use]
    pub fn is_database_url(url: &str) -> bool {
        let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme);
        ["postgres", "postgresql", "mysql", "mariadb"].contains(&scheme)
    }

    /// The names of the secrets in its URL.
    pub fn url_secrets(&self) -> impl Iterator<Item = &str> {
        let placeholders = self.url.split(Self::SECRET_PREFIX).skip(1);
        placeholders.filter_map(|rest| Some(rest.split_once('}')?.0))
    }

    /// The name of the secret that is its whole URL, if there is one.
    #[must_use]
    pub fn secret_url(&self) -> Option<&str> {
        let (name, rest) = self.url.strip_prefix(Self::SECRET_PREFIX)?.split_once('}')?;
        rest.is_empty().then_some(name)
    }

    /// The password in its URL, whether that is a placeholder or not.
    #[must_use]
    pub fn password(&self) -> Option<&str> {
        let (_, rest) = self.url.split_once("://")?;
        let (login, _) = rest.split(['/', '?']).next()?.rsplit_once('@')?;
        Some(login.split_once(':')?.1)
    }

    /// Its URL from the host on, without the credentials.
    fn location(&self) -> &str {
        let Some((_, rest)) = self.url.split_once("://") else {
            return self.secret_url().unwrap_or(&self.url);
        };
        let authority = rest.split(['/', '?']).next().unwrap_or(rest);
        &rest[authority.rfind('@').map_or(0, |at| at + 1)..]
    }

    fn address(&self) -> &str {
        self.location().split(['/', '?']).next().unwrap_or_default()
    }

    fn check(&self) -> Result<(), ObserveError> {
        if !(Self::EVERY_MIN..=Self::EVERY_MAX).contains(&self.every) {
            return Err(ObserveError::ScrapeInterval);
        }
        let is_literal = |password: &str| !password.starts_with(Self::SECRET_PREFIX);
        let in_query = self.url.split(['?', '&']).find_map(|pair| pair.strip_prefix("password="));
        if self.password().into_iter().chain(in_query).any(is_literal) {
            return Err(ObserveError::LiteralPassword);
        }

        let ScrapeKind::Prometheus(PrometheusQueries { select, queries, .. }) = &self.kind else {
            return Ok(());
        };
        if select.is_none() && queries.is_empty() {
            return Err(ObserveError::NoQuery);
        }
        if select.as_ref().is_some_and(|select| !(select.starts_with('{') && select.ends_with('}')))
        {
            return Err(ObserveError::Selector);
        }
        if queries.len() > Observe::QUERIES_MAX {
            return Err(ObserveError::TooManyQueries);
        }

        let is_name = |name: &String| {
            name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        let invalid = queries.keys().find(|name| !is_name(name));
        invalid.map_or(Ok(()), |name| Err(ObserveError::QueryName(name.clone())))
    }
}

/// The reason that [`Observe`] settings are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ObserveError {
    /// There are more than [`Observe::SCRAPES_MAX`] endpoints.
    #[error("a test can scrape up to {} endpoints", Observe::SCRAPES_MAX)]
    TooManyEndpoints,
    /// An endpoint would be scraped too often or too rarely.
    #[error("the time between two scrapes must be from 1s to 5m")]
    ScrapeInterval,
    /// The trace link would be the same for all traces.
    #[error("the link to a trace must contain `{}`", Observe::TRACE_ID)]
    MissingTraceId,
    /// The plan, and so every result, would contain a password.
    #[error(
        "the URL contains a password; declare it as a secret, and write `${{secrets.NAME}}` in its place"
    )]
    LiteralPassword,
    /// The metrics of two endpoints would be mixed.
    #[error("two servers have the name `{0}`; give each its own `name`")]
    SameName(String),
    /// Nothing would be read from Prometheus.
    #[error("say what to read from Prometheus: the labels of your servers, or named queries")]
    NoQuery,
    /// The servers are not selected by label matchers.
    #[error(r#"select the servers by their labels, as in `{{namespace="shop"}}`"#)]
    Selector,
    /// There are more than [`Observe::QUERIES_MAX`] queries.
    #[error("a test can send up to {} queries to one Prometheus", Observe::QUERIES_MAX)]
    TooManyQueries,
    /// A threshold could not name a query.
    #[error("the name of the query `{0}` may contain only letters, digits, and `_`")]
    QueryName(String),
}

impl Observe {
    /// The placeholder in [`Self::trace_link`].
    pub const TRACE_ID: &str = "{trace_id}";
    /// Maximum number of endpoints.
    pub const SCRAPES_MAX: usize = 20;
    /// Maximum number of queries for one Prometheus.
    pub const QUERIES_MAX: usize = 20;

    /// The name of each endpoint's server. By default, that is its address, with the path if the
    /// address alone is ambiguous.
    #[must_use]
    pub fn server_names(&self) -> Vec<String> {
        let name_of = |scrape: &Scrape| {
            let mut others = self.scrape.iter().filter(|other| other.url != scrape.url);
            let is_ambiguous = others.any(|other| other.address() == scrape.address());
            let default = if is_ambiguous { scrape.location() } else { scrape.address() };
            scrape.name.clone().unwrap_or_else(|| default.to_owned())
        };
        self.scrape.iter().map(name_of).collect()
    }

    /// Checks its limits.
    ///
    /// # Errors
    ///
    /// The first violated limit.
    pub fn check(&self) -> Result<(), ObserveError> {
        if self.scrape.len() > Self::SCRAPES_MAX {
            return Err(ObserveError::TooManyEndpoints);
        }
        if self.trace_link.as_ref().is_some_and(|link| !link.contains(Self::TRACE_ID)) {
            return Err(ObserveError::MissingTraceId);
        }
        self.scrape.iter().try_for_each(Scrape::check)?;

        // One URL may be listed twice, with different metrics or intervals.
        let urls = self.scrape.iter().map(|scrape| &scrape.url);
        let servers: BTreeSet<(String, &String)> =
            self.server_names().into_iter().zip(urls).collect();
        let mut neighbors = servers.iter().zip(servers.iter().skip(1));
        let repeated = neighbors.find(|((one, _), (other, _))| one == other);
        repeated.map_or(Ok(()), |((name, _), _)| Err(ObserveError::SameName(name.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observe(urls: &[&str]) -> Observe {
        let scrape = urls.iter().map(|url| Scrape::new((*url).to_owned(), ScrapeKind::Exporter));
        Observe { trace_link: None, scrape: scrape.collect() }
    }

    #[test]
    fn each_endpoint_has_its_own_name_without_credentials() {
        let observe = observe(&[
            "http://a:1/metrics",
            "http://b:1/probe?target=x",
            "http://b:1/probe?target=y",
            "postgres://ann:${secrets.PASSWORD}@db/shop",
            "${secrets.ORDERS}",
        ]);

        let names = observe.server_names();

        assert_eq!(names, ["a:1", "b:1/probe?target=x", "b:1/probe?target=y", "db", "ORDERS"]);
        assert_eq!(observe.check(), Ok(()));
    }

    #[test]
    fn a_password_must_be_a_secret() {
        for url in
            ["postgres://ann:hunter2@db/shop", "postgres://db/shop?user=ann&password=hunter2"]
        {
            assert_eq!(observe(&[url]).check(), Err(ObserveError::LiteralPassword));
        }
    }
}
