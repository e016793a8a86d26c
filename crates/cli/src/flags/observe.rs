//! Flags for what a test collects to explain its latency.

use hyperscale_plan::{ObserveError, Plan, Scrape};
use hyperscale_protocol_http::{
    HttpSettings, HttpSettingsError, InvalidTraceLink, ScrapeUrlError, check_scrape_url,
    check_trace_link, sampling_ppm,
};

/// The key `observe` of test files, for scripts and URLs too.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ObserveArgs {
    /// Send a traceparent header with each HTTP request. The report lists the trace IDs of the
    /// slowest requests
    #[arg(long)]
    traceparent: bool,
    /// URL template for links to your tracing system, with `{trace_id}` as the placeholder. This
    /// turns on --traceparent
    #[arg(long, value_name = "URL")]
    trace_link: Option<String>,
    /// Scrape this Prometheus endpoint during the test, and add its metrics to the report;
    /// repeatable
    #[arg(long, value_name = "URL")]
    scrape: Vec<String>,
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
    #[error(transparent)]
    Combined(#[from] ObserveError),
}

impl ObserveArgs {
    /// Adds these flags to the test's own `observe` settings.
    pub(crate) fn apply(&self, plan: &mut Plan) -> Result<(), ObserveFlagError> {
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

        for url in &self.scrape {
            check_scrape_url(url)?;
            observe.scrape.push(Scrape {
                url: url.clone(),
                metrics: Vec::new(),
                every: Scrape::EVERY_MIN,
                bearer: None,
            });
        }
        Ok(observe.check()?)
    }
}
