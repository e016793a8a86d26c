//! Waits for nodes, reports progress, and decides whether the test starts.
//!
//! A [`Wait`] is a group of nodes in one datacenter that are not ready, with their common cause.
//! The platform reports the nodes that are not running, and the gate shows which have not joined.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use hyperscale_api::DatacenterView;
use hyperscale_client::{Api, ApiError};
use hyperscale_results::pluralize;
use tokio::time::{Instant, sleep, timeout};

use crate::{Cause, ClusterSpec, DatacenterSpec, Error, NodeKind, Platform, Wait};

/// Bounds of the polling interval while the nodes start.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(300);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// After this time, the polling interval stays at its maximum.
const FAST_POLLING_FOR: Duration = Duration::from_secs(20);
/// Polling interval while the test runs.
const POLL_INTERVAL_IN_TEST: Duration = Duration::from_secs(3);
/// A normal startup step is reported only once it has taken this long.
const SLOW_STEP_AFTER: Duration = Duration::from_secs(4);
/// Interval at which an ongoing wait is reported again.
const REMIND_AFTER: Duration = Duration::from_secs(15);
/// Time after which the platform or the gate counts as unresponsive.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the nodes, waits until the test can begin, and returns a client for the gate. `report`
/// receives the reason for each wait.
pub async fn until_ready(
    platform: &mut impl Platform,
    wanted: &ClusterSpec,
    report: impl Fn(&str),
) -> Result<Api, Error> {
    let began = Instant::now();
    let mut tracker = WaitTracker::default();
    loop {
        let polled_at = Instant::now();
        // Each call also creates the nodes that can start by now.
        let mut waits = tokio::select! {
            waits = platform.advance() => waits?,
            never = report_silence(&report) => match never {},
        };
        // This is `None` until the platform has a connection to the gate.
        let gate = platform.gate();
        let ready_workers = match &gate {
            Some(gate) => count_ready_workers(gate, wanted, &mut waits).await,
            None => vec![0; wanted.datacenters.len()],
        };

        let elapsed = began.elapsed();
        let waits_to_report = tracker.update(waits, elapsed, Some(REMIND_AFTER));
        let progress = describe_progress(wanted, &ready_workers, elapsed);
        match (decide(wanted, &ready_workers, &tracker, elapsed), gate) {
            (Decision::Start, Some(gate)) => return Ok(gate),
            (Decision::StartWithFewer, Some(gate)) => {
                let reasons = tracker.describe_waits();
                report(&format!("starting with {progress}, as --min-workers allows{reasons}"));
                return Ok(gate);
            }
            (Decision::GiveUp, _) => {
                let reasons = tracker.describe_waits();
                return Err(Error::Missing(format!("the test cannot start: {progress}{reasons}")));
            }
            (Decision::Wait, _) | (_, None) => {}
        }

        let time_left = format_duration(wanted.timeout.saturating_sub(elapsed));
        for wait in waits_to_report {
            report(&format!("waiting (at most {time_left}) for {wait}"));
        }

        // The pause is as long as the poll took, so that a slow platform is polled less often.
        let pause =
            if elapsed < FAST_POLLING_FOR { polled_at.elapsed() } else { POLL_INTERVAL_MAX };
        sleep(pause.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
    }
}

/// Returns a phrase such as `3 of 10 workers after 9s`.
fn describe_progress(wanted: &ClusterSpec, ready_workers: &[u32], elapsed: Duration) -> String {
    let total: u64 =
        wanted.datacenters.iter().map(|datacenter| u64::from(datacenter.workers)).sum();
    let ready: u64 = ready_workers.iter().copied().map(u64::from).sum();
    format!("{ready} of {} after {}", pluralize(total, "worker"), format_duration(elapsed))
}

/// Keeps telling the user that the platform has not responded, until the future is dropped.
async fn report_silence(report: impl Fn(&str)) -> Infallible {
    sleep(RESPONSE_TIMEOUT).await;
    loop {
        report("waiting for a response from the cluster");
        sleep(REMIND_AFTER).await;
    }
}

/// Formats a duration in whole seconds, such as `9s` or `4m57s`.
fn format_duration(time: Duration) -> String {
    match (time.as_secs() / 60, time.as_secs() % 60) {
        (0, seconds) => format!("{seconds}s"),
        (minutes, seconds) => format!("{minutes}m{seconds}s"),
    }
}

/// Reports node failures while the test runs. Returns only if the gate is permanently lost, with
/// the reason.
pub async fn until_lost(platform: &mut impl Platform, report: impl Fn(&str)) -> Wait {
    let began = Instant::now();
    let mut tracker = WaitTracker::default();
    loop {
        sleep(POLL_INTERVAL_IN_TEST).await;
        match platform.advance().await {
            Ok(waits) => {
                for wait in tracker.update(waits, began.elapsed(), None) {
                    if wait.kind == NodeKind::Gate && wait.cause.is_termination() {
                        return wait;
                    }
                    report(&wait.to_string());
                }
            }
            // The test does not need the platform, and detects the loss of its own connection.
            Err(error) => tracing::info!(%error, "cannot read the status of the nodes"),
        }
    }
}

/// A failure to get the list of datacenters from the gate.
#[derive(Debug, thiserror::Error)]
enum GateQueryError {
    #[error(transparent)]
    Request(ApiError),
    #[error("no response")]
    Timeout,
}

async fn list_datacenters(gate: &Api) -> Result<Vec<DatacenterView>, GateQueryError> {
    match timeout(RESPONSE_TIMEOUT, gate.get("/datacenters")).await {
        Ok(response) => response.map_err(GateQueryError::Request),
        Err(_elapsed) => Err(GateQueryError::Timeout),
    }
}

/// Returns the number of workers that are ready in each datacenter.
///
/// `waits` holds the nodes that are not running, according to the platform. This function adds the
/// nodes that are running, but have not joined the cluster.
async fn count_ready_workers(gate: &Api, wanted: &ClusterSpec, waits: &mut Vec<Wait>) -> Vec<u32> {
    let views = list_datacenters(gate).await;
    let mut ready_workers = Vec::new();
    for (index, datacenter) in wanted.datacenters.iter().enumerate() {
        // A view is fresh if the gate has current data about the datacenter. Its workers count only
        // once all their cores are available to the test.
        let view = views
            .iter()
            .flatten()
            .find(|view| view.is_fresh && view.datacenter.as_str() == datacenter.name);
        // A worker that has joined has no free cores until its manager grants it a lease.
        let joined = match view {
            Some(view) if view.free_cores == view.cores => view.workers,
            _ => 0,
        };

        // The platform may see a worker later than the gate, and must know it to read its output.
        let pending = PendingNodes::in_datacenter(&datacenter.name, waits);
        ready_workers.push(joined.min(datacenter.workers.saturating_sub(pending.workers)));
        if pending.includes_manager {
            // No node can join without the manager, whose wait is listed already.
            continue;
        }

        let joining = |kind, count, detail: &str| Wait {
            datacenter: datacenter.name.clone(),
            kind,
            count,
            cause: Cause::Joining,
            detail: detail.to_owned(),
        };
        // The gate runs in the same process as the manager of the first datacenter.
        let has_gate = index == 0;
        let wait = match (&views, view) {
            (Err(error), _) if has_gate => joining(NodeKind::Gate, 1, &error.to_string()),
            (Err(_), _) => continue,
            (Ok(_), None) if has_gate => joining(NodeKind::Gate, 1, ""),
            (Ok(_), None) => {
                let advice = wanted
                    .link_port
                    .map(|port| format!("the gate must reach it on TCP port {port}"));
                joining(NodeKind::Manager, 1, &advice.unwrap_or_default())
            }
            (Ok(_), Some(_)) => {
                let not_joined = datacenter.workers.saturating_sub(joined + pending.workers);
                let advice = wanted
                    .link_port
                    .map(|port| format!("they must reach the manager on port {port}"));
                joining(NodeKind::Worker, not_joined, &advice.unwrap_or_default())
            }
        };
        if wait.count > 0 {
            waits.push(wait);
        }
    }
    ready_workers
}

/// The nodes of a datacenter that the platform reports as not running.
struct PendingNodes {
    workers: u32,
    includes_manager: bool,
}

impl PendingNodes {
    fn in_datacenter(datacenter: &str, waits: &[Wait]) -> Self {
        let mut pending = Self { workers: 0, includes_manager: false };
        for wait in waits.iter().filter(|wait| wait.datacenter == datacenter) {
            match wait.kind {
                NodeKind::Worker => pending.workers += wait.count,
                NodeKind::Gate | NodeKind::Manager => pending.includes_manager = true,
            }
        }
        pending
    }
}

/// Remembers when each of the current waits began, and when it was reported.
#[derive(Default)]
struct WaitTracker {
    /// The waits by datacenter, kind of node, and cause.
    waits: BTreeMap<(String, NodeKind, Cause), TrackedWait>,
}

/// A wait with its history. Times are relative to the start of polling.
struct TrackedWait {
    wait: Wait,
    since: Duration,
    reported_at: Option<Duration>,
}

impl WaitTracker {
    /// Replaces the current waits, merges those with the same key, and returns the waits to report.
    /// Without `remind_after`, each wait is reported only once.
    fn update(
        &mut self,
        waits: Vec<Wait>,
        now: Duration,
        remind_after: Option<Duration>,
    ) -> Vec<Wait> {
        let previous_waits = std::mem::take(&mut self.waits);
        for wait in waits {
            let key = (wait.datacenter.clone(), wait.kind, wait.cause);
            if let Some(tracked) = self.waits.get_mut(&key) {
                tracked.wait.count += wait.count;
                continue;
            }
            let previous = previous_waits.get(&key);
            let since = previous.map_or(now, |previous| previous.since);
            let reported_at = previous.and_then(|previous| previous.reported_at);
            self.waits.insert(key, TrackedWait { wait, since, reported_at });
        }

        let mut to_report = Vec::new();
        for tracked in self.waits.values_mut() {
            if tracked.is_report_due(now, remind_after) {
                tracked.reported_at = Some(now);
                to_report.push(tracked.wait.clone());
            }
        }
        to_report
    }

    /// Lists the current waits, each on a new, indented line.
    fn describe_waits(&self) -> String {
        self.waits.values().map(|tracked| format!("\n  {}", tracked.wait)).collect()
    }
}

impl TrackedWait {
    /// Problems are reported at once, and normal startup steps only if they take long.
    fn is_report_due(&self, now: Duration, remind_after: Option<Duration>) -> bool {
        match self.reported_at {
            None => !self.wait.cause.is_startup_step() || now >= self.since + SLOW_STEP_AFTER,
            Some(reported_at) => remind_after.is_some_and(|interval| now >= reported_at + interval),
        }
    }

    /// Whether the cause has lasted so long that these nodes are no longer expected to start.
    fn has_failed(&self, now: Duration) -> bool {
        self.wait.cause.grace_period().is_some_and(|grace_period| now >= self.since + grace_period)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    Wait,
    /// All workers are ready.
    Start,
    /// Waiting is over, and each datacenter has at least the minimum number of workers.
    StartWithFewer,
    GiveUp,
}

/// Decides whether the test starts. It waits for missing workers as long as waiting can help.
/// `ready_workers` and the numbers in `wanted` are per datacenter. `now` is the time since the
/// first poll.
fn decide(
    wanted: &ClusterSpec,
    ready_workers: &[u32],
    tracker: &WaitTracker,
    now: Duration,
) -> Decision {
    let mut readiness = wanted.datacenters.iter().zip(ready_workers);
    if readiness.clone().all(|(datacenter, &ready)| ready >= datacenter.workers) {
        return Decision::Start;
    }

    // A count of 0 stands for a node that has failed, but was restarted or replaced.
    let waits = tracker.waits.values().filter(|tracked| tracked.wait.count > 0);
    let (failed, expected): (Vec<_>, Vec<_>) = waits.partition(|tracked| tracked.has_failed(now));
    let have_all_failed = expected.is_empty() && !failed.is_empty();
    let can_reach_minimum = wanted
        .datacenters
        .iter()
        .all(|datacenter| attainable_workers(datacenter, &failed) >= datacenter.min_workers);

    if now < wanted.timeout && can_reach_minimum && !have_all_failed {
        Decision::Wait
    } else if readiness.all(|(datacenter, &ready)| ready >= datacenter.min_workers) {
        Decision::StartWithFewer
    } else {
        Decision::GiveUp
    }
}

/// The number of workers that a datacenter will have if all nodes start, except the `failed` ones.
fn attainable_workers(datacenter: &DatacenterSpec, failed: &[&TrackedWait]) -> u32 {
    let mut workers = datacenter.workers;
    for tracked in failed.iter().filter(|tracked| tracked.wait.datacenter == datacenter.name) {
        match tracked.wait.kind {
            NodeKind::Worker => workers = workers.saturating_sub(tracked.wait.count),
            NodeKind::Gate | NodeKind::Manager => return 0,
        }
    }
    workers
}

#[cfg(test)]
mod tests;
