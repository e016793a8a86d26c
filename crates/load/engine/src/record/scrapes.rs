//! Scrapes the target's own metrics during the load.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{Reading, Threshold};
use hyperscale_net::clock;
use hyperscale_plan::{Load, Phase, Scrape, Workflow};
use hyperscale_protocol::{BackgroundTask, ScrapeError, Scraper};
use tokio::sync::watch;

use crate::run::Run;

/// The timeout of a scrape is its interval, but at least this.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// After the load, a scraper that is behind tries again at this interval.
const FINAL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for the last samples. It allows for a Prometheus that scrapes every two minutes.
const FINAL_WAIT_MAX: Duration = Duration::from_secs(130);
/// Unless a threshold needs them, the last samples may prolong a test by one part in this many.
const FINAL_WAIT_PARTS: u32 = 10;
/// This is enough for one scrape of a nearby server.
const FINAL_WAIT_MIN: Duration = Duration::from_millis(150);
/// Scrapes are late by up to this time. At a fixed moment of each second, they would see a gauge in
/// the same phase of an even arrival rate each time.
const JITTER: Duration = Duration::from_millis(400);

/// The running scrapes of an attempt. Dropping it stops them.
pub(crate) struct Scrapes {
    run: Rc<Run>,
    job_zero: Instant,
    _tasks: Vec<BackgroundTask>,
    /// Each task holds a receiver until it has ended.
    has_load_ended: watch::Sender<bool>,
}

impl Scrapes {
    /// Starts the scrapes, if this core runs the workflow's first VU.
    pub(crate) fn start(run: &Rc<Run>, job_zero: Instant) -> Option<Self> {
        let plan = run.plan();
        let observe = &plan.run.observe;
        if observe.scrape.is_empty() || run.slice.global(0) != Some(0) || !is_longest_workflow(run)
        {
            return None;
        }
        let Some(new_scraper) = run.scraper() else {
            let problem = "cannot read the target's metrics: this worker has no scraper";
            run.extras.readings.borrow_mut().push(Reading::Problem(problem.to_owned()));
            return None;
        };

        let of_servers = plan.thresholds.iter().filter(|threshold| threshold.is_about_servers());
        let required: Vec<String> = of_servers.map(|threshold| threshold.metric.clone()).collect();
        let has_load_ended = watch::Sender::new(false);
        let tasks = observe.scrape.iter().zip(observe.server_names()).map(|(scrape, server)| {
            let scrape = Scrape { required: required.clone(), ..scrape.clone() };
            let scraper = new_scraper(&scrape, &server, &run.protocols);
            let has_load_ended = has_load_ended.subscribe();
            BackgroundTask::new(scrape_periodically(
                Rc::clone(run),
                scraper,
                job_zero,
                has_load_ended,
            ))
        });
        Some(Self { run: Rc::clone(run), job_zero, _tasks: tasks.collect(), has_load_ended })
    }

    /// Waits for the samples that cover the end of the load, and then stops all scrapes.
    pub(crate) async fn finish(self) {
        self.has_load_ended.send_replace(true);
        let give_up_at = clock::now() + self.final_wait();

        loop {
            tokio::select! {
                () = self.has_load_ended.closed() => return,
                () = clock::sleep_until(clock::now() + FINAL_WAIT_MIN) => {}
            }
            if self.run.is_stopping() || clock::now() >= give_up_at {
                return;
            }
        }
    }

    fn final_wait(&self) -> Duration {
        let (plan, own) = (self.run.plan(), self.run.work.workflow());
        let phases = plan.phases();

        // The scrapes of a load that follows continue these.
        let mut others = plan.workflows.iter().zip(&phases);
        let is_followed = others
            .any(|(other, phase)| *phase == Phase::Load && other.after.workflows.contains(&own));
        if is_followed || phases.get(usize::from(own.0)) != Some(&Phase::Load) {
            return Duration::ZERO;
        }

        let elapsed = clock::now().saturating_duration_since(self.job_zero);
        let is_needed = plan.thresholds.iter().any(Threshold::is_about_servers);
        let wait = if is_needed { FINAL_WAIT_MAX } else { elapsed / FINAL_WAIT_PARTS };
        // A teardown must still fit before the deadline.
        wait.min(FINAL_WAIT_MAX).min(plan.run.deadline.saturating_sub(elapsed) / 2)
    }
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

async fn scrape_periodically(
    run: Rc<Run>,
    mut scraper: Box<dyn Scraper>,
    job_zero: Instant,
    mut has_load_ended: watch::Receiver<bool>,
) {
    let mut due = Duration::ZERO;
    for number in 1..=u32::MAX {
        // The end of the load must not interrupt `record`, in which a scraper updates its state.
        let fetched = tokio::select! {
            fetched = fetch_at(job_zero + due, &run, &mut *scraper) => fetched,
            _ = has_load_ended.changed() => break,
        };
        let at = record(&run, &mut *scraper, job_zero, fetched).await;

        // Wait for the next multiple of the interval that is at least half an interval away.
        // Multiples of the golden ratio spread the delays evenly.
        let every = scraper.interval();
        let periods = (at + every / 2).as_nanos() / every.as_nanos() + 1;
        let delay = JITTER.mul_f64((f64::from(number) * 0.618_034).fract());
        due = every * u32::try_from(periods).unwrap_or(u32::MAX) + delay;
    }

    let mut next = clock::now();
    let end = next.saturating_duration_since(job_zero);
    while scraper.is_behind(end) {
        let fetched = fetch_at(next, &run, &mut *scraper).await;
        record(&run, &mut *scraper, job_zero, fetched).await;
        next = clock::now() + FINAL_INTERVAL;
    }
}

async fn fetch_at(due: Instant, run: &Run, scraper: &mut dyn Scraper) -> Result<(), ScrapeError> {
    if clock::now() < due {
        clock::sleep_until(due).await;
    }
    // Like load, a scrape needs the execution lease, which expires when the worker loses contact
    // with its leader.
    run.lease.until_valid().await;

    let timeout = scraper.interval().max(TIMEOUT_MIN);
    tokio::select! {
        fetched = scraper.fetch() => fetched,
        () = clock::sleep_until(clock::now() + timeout) => Err(ScrapeError::Timeout(timeout)),
    }
}

/// Hands the readings of a scrape to the next window, and returns their job time.
async fn record(
    run: &Run,
    scraper: &mut dyn Scraper,
    job_zero: Instant,
    fetched: Result<(), ScrapeError>,
) -> Duration {
    // A busy server reads its metrics when it responds, not when the request was sent.
    let at = clock::now().saturating_duration_since(job_zero);
    let readings = scraper.read(at, fetched).await;

    let mut unreported = run.extras.readings.borrow_mut();
    unreported.extend(readings);
    Reading::trim_to_limit(&mut unreported);
    at
}
