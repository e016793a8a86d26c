//! Flags for what a test collects to explain its latency.

use hyperscale_plan::{Capabilities, ObserveError, PrometheusQueries, Scrape, ScrapeKind};
use hyperscale_protocol_http::{
    HttpSettings, HttpSettingsError, InvalidTraceLink, ScrapeUrlError, check_scrape_url,
    check_trace_link, sampling_ppm,
};
use hyperscale_yaml::Compiled;
use percent_encoding::percent_decode_str;

/// The key `observe` of test files, for scripts and URLs too.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ObserveArgs {
    /// Send a traceparent header with each HTTP request. The report lists the trace IDs of the
    /// slowest requests
    #[arg(long)]
    traceparent: bool,
    /// URL template for links to your tracing system, with `{trace_id}` as the placeholder. This
    /// turns on --traceparent
    #[arg(long, value_name = "URL")]
    trace_link: Option<String>,
    /// Add a server's metrics to the report: scrape this Prometheus endpoint, or sample the statements
    /// of this postgres:// or mysql:// database; repeatable
    #[arg(long, value_name = "URL")]
    scrape: Vec<String>,
    /// Read the metrics of servers from the Prometheus at this URL, as --promql selects them
    #[arg(long, value_name = "URL", requires = "promql")]
    prometheus: Option<String>,
    /// Labels of the servers to read, such as '{namespace="shop"}', or a query as NAME=PROMQL; repeatable
    #[arg(long, value_name = "QUERY", requires = "prometheus")]
    promql: Vec<String>,
}

/// The flags are invalid, alone or together with the test's own settings.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ObserveFlagError {
    #[error(transparent)]
    HttpSettings(#[from] HttpSettingsError),
    #[error("--trace-link: {0}")]
    TraceLink(#[from] InvalidTraceLink),
    #[error("--scrape: {0}")]
    ScrapeUrl(#[from] ScrapeUrlError),
    #[error("--promql: write one list of labels in braces, and each query as NAME=PROMQL")]
    Query,
    #[error(
        "the threshold `{0}` needs the metrics of a server; name one with `observe`, --scrape, or --prometheus"
    )]
    NoServer(String),
    #[error(transparent)]
    Combined(#[from] ObserveError),
}

impl ObserveArgs {
    /// Adds these flags to the test's own `observe` settings.
    pub(crate) fn apply(&self, test: &mut Compiled) -> Result<(), ObserveFlagError> {
        let Compiled { plan, secrets, .. } = test;
        if self.traceparent || self.trace_link.is_some() {
            let mut settings = HttpSettings::read(&plan.protocols)?;
            // Sample all requests, unless the test has chosen a fraction.
            settings.traces.get_or_insert(sampling_ppm(1.0));
            settings.write(&mut plan.protocols);
        }

        let observe = &mut plan.run.observe;
        if let Some(link) = &self.trace_link {
            check_trace_link(link)?;
            observe.trace_link = Some(link.clone());
        }

        let scraped = self.scrape.iter().map(|url| {
            let kind = if Scrape::is_database_url(url) {
                ScrapeKind::Database
            } else {
                ScrapeKind::Exporter
            };
            Scrape::new(url.clone(), kind)
        });
        for mut scrape in scraped.chain(self.prometheus()?) {
            // A result keeps the plan, so a password becomes a secret.
            if let Some(password) =
                scrape.password().filter(|_| scrape.url_secrets().next().is_none())
            {
                let name = format!("SCRAPE_PASSWORD_{}", observe.scrape.len() + 1);
                secrets.0.insert(
                    name.clone(),
                    percent_decode_str(password).decode_utf8_lossy().into_owned(),
                );
                scrape.url = scrape.url.replacen(
                    &format!(":{password}@"),
                    &format!(":${{secrets.{name}}}@"),
                    1,
                );
                plan.secrets.push(name);
            }
            if scrape.kind == ScrapeKind::Database {
                plan.needs.insert(Capabilities::SQL);
            }
            check_scrape_url(&scrape)?;
            observe.scrape.push(scrape);
        }

        let of_servers = plan.thresholds.iter().find(|threshold| threshold.is_about_servers());
        if let Some(threshold) = of_servers.filter(|_| observe.scrape.is_empty()) {
            return Err(ObserveFlagError::NoServer(threshold.expression.clone()));
        }
        Ok(observe.check()?)
    }

    fn prometheus(&self) -> Result<Option<Scrape>, ObserveFlagError> {
        let Some(url) = &self.prometheus else { return Ok(None) };

        let mut read = PrometheusQueries::default();
        for query in self.promql.iter().map(|query| query.trim()) {
            if query.starts_with('{') && read.select.is_none() {
                read.select = Some(query.to_owned());
            } else {
                let named = query.split_once('=').filter(|(name, _)| !name.contains('{'));
                let (name, query) = named.ok_or(ObserveFlagError::Query)?;
                read.queries.insert(name.trim().to_owned(), query.to_owned());
            }
        }
        Ok(Some(Scrape::new(url.clone(), ScrapeKind::Prometheus(read))))
    }
}
