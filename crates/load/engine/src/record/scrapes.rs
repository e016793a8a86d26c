//! Scrapes the target's own metrics during the load.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::Reading;
use hyperscale_net::clock;
use hyperscale_plan::{Load, Scrape, Workflow};
use hyperscale_protocol::{BackgroundTask, ScrapeError};

use crate::run::Run;

/// The timeout of a scrape is its interval, but at least this.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// Starts the scrapes, if this core runs the workflow's first VU. Dropping the result stops them.
pub(crate) fn start(run: &Rc<Run>, job_zero: Instant) -> Vec<BackgroundTask> {
    let endpoints = &run.plan().run.observe.scrape;
    if endpoints.is_empty() || run.slice.global(0) != Some(0) || !is_longest_workflow(run) {
        return Vec::new();
    }

    endpoints
        .iter()
        .map(|scrape| {
            BackgroundTask::new(scrape_periodically(Rc::clone(run), scrape.clone(), job_zero))
        })
        .collect()
}

/// Returns whether this workflow is the longest of those that start together. Only that one scrapes.
fn is_longest_workflow(run: &Run) -> bool {
    let own = run.workflow();
    let concurrent = run
        .plan()
        .workflows
        .iter()
        .filter(|other| other.after == own.after && other.start_after == own.start_after);

    let longest = concurrent.max_by_key(|Workflow { load, .. }| {
        // The duration of a fixed number of iterations is only a limit, which they rarely reach.
        let is_timed = load.iterations().is_none();
        let repeats = !matches!(load, Load::Once { .. });
        (is_timed, repeats, load.duration())
    });
    longest.is_some_and(|longest| longest.name == own.name)
}

async fn scrape_periodically(run: Rc<Run>, scrape: Scrape, job_zero: Instant) {
    let Some(new_scraper) = run.scraper() else {
        let problem = format!("cannot scrape {}: this worker has no scraper", scrape.url);
        run.extras.readings.borrow_mut().push(Reading::Problem(problem));
        return;
    };

    let mut scraper = new_scraper(&scrape, &run.protocols);
    let timeout = scrape.every.max(TIMEOUT_MIN);
    loop {
        // Like load, a scrape needs the execution lease, which expires when the worker loses
        // contact with its leader.
        run.lease.until_valid().await;
        let began = clock::now();
        let fetched = tokio::select! {
            fetched = scraper.fetch() => fetched,
            () = clock::sleep_until(began + timeout) => Err(ScrapeError::Timeout(timeout)),
        };

        // A busy server reads its metrics when it responds, not when the request was sent.
        let at = clock::now().saturating_duration_since(job_zero);
        let readings = scraper.read(at, fetched).await;
        {
            let mut unreported = run.extras.readings.borrow_mut();
            unreported.extend(readings);
            Reading::trim_to_limit(&mut unreported);
        }

        // Wait for the next multiple of the period that is at least half a period away.
        let periods = (at + scrape.every / 2).as_nanos() / scrape.every.as_nanos() + 1;
        clock::sleep_until(job_zero + scrape.every * u32::try_from(periods).unwrap_or(u32::MAX))
            .await;
    }
}
