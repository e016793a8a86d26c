//! Flags for what a test collects to explain its latency.

use hyperscale_plan::{Plan, Scrape};
use hyperscale_protocol_http::{HttpSettings, check_scrape_url, check_trace_link, sampled};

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

impl ObserveArgs {
    /// Adds these flags to the test's own `observe` settings.
    pub(crate) fn apply(&self, plan: &mut Plan) -> Result<(), String> {
        if self.traceparent || self.trace_link.is_some() {
            let mut settings =
                HttpSettings::read(&plan.protocols).map_err(|error| error.to_string())?;
            settings.traces.get_or_insert(sampled(1.0));
            settings.write(&mut plan.protocols);
        }
        let observe = &mut plan.run.observe;
        if let Some(link) = &self.trace_link {
            check_trace_link(link).map_err(|why| format!("--trace-link: {why}"))?;
            observe.trace_link = Some(link.clone());
        }
        for url in &self.scrape {
            check_scrape_url(url).map_err(|why| format!("--scrape: {why}"))?;
            let (url, every) = (url.clone(), Scrape::EVERY_MIN);
            observe.scrape.push(Scrape { url, metrics: Vec::new(), every, bearer: None });
        }
        observe.check().map_err(|error| error.to_string())
    }
}
