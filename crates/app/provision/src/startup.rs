//! Waits for nodes, reports progress, and decides whether the test starts.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use hyperscale_api::DatacenterView;
use hyperscale_client::Api;
use hyperscale_results::pluralize;
use tokio::time::{Instant, sleep, timeout};

use crate::{Cause, ClusterSpec, Error, NodeKind, Platform, Wait};

/// Polling intervals: at first, after [`EAGER_FOR`], and while the test runs.
const POLL_SOON: Duration = Duration::from_millis(300);
const POLL_LATER: Duration = Duration::from_secs(2);
const POLL_IN_TEST: Duration = Duration::from_secs(3);
const EAGER_FOR: Duration = Duration::from_secs(20);
/// Interval at which an ongoing wait is reported again.
const REMIND_AFTER: Duration = Duration::from_secs(15);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the nodes, and waits until the test can begin. `report` receives the reason for each
/// wait.
pub async fn until_ready(
    platform: &mut impl Platform,
    wanted: &ClusterSpec,
    report: impl Fn(&str),
) -> Result<Api, Error> {
    let (began, mut tracker) = (Instant::now(), WaitTracker::default());
    loop {
        let polled_at = Instant::now();
        let mut waits = tokio::select! {
            waits = platform.advance() => waits?,
            never = report_silence(&report) => match never {},
        };
        let gate = platform.gate();
        let ready = match &gate {
            Some(gate) => joined(gate, wanted, &mut waits).await,
            None => vec![0; wanted.datacenters.len()],
        };
        let elapsed = began.elapsed();
        let due = tracker.update(waits, elapsed, Some(REMIND_AFTER));
        let reasons = || tracker.all().map(|(wait, _)| format!("\n  {wait}")).collect::<String>();
        let all = u64::from(wanted.workers) * ready.len() as u64;
        let some: u64 = ready.iter().copied().map(u64::from).sum();
        let state = format!("{some} of {} after {}", pluralize(all, "worker"), seconds(elapsed));
        match (decide(wanted, &ready, &tracker, elapsed), gate) {
            (Decision::Start, Some(gate)) => return Ok(gate),
            (Decision::StartWithFewer, Some(gate)) => {
                report(&format!("starting with {state}, as --min-workers allows{}", reasons()));
                return Ok(gate);
            }
            (Decision::GiveUp, _) => {
                return Err(Error::Missing(format!("the test cannot start: {state}{}", reasons())));
            }
            (Decision::Wait, _) | (_, None) => {}
        }
        let left = seconds(wanted.timeout.saturating_sub(elapsed));
        due.iter().for_each(|wait| report(&format!("waiting (at most {left}) for {wait}")));
        // A slow platform is polled less often.
        let pause = if elapsed < EAGER_FOR { polled_at.elapsed() } else { POLL_LATER };
        sleep(pause.clamp(POLL_SOON, POLL_LATER)).await;
    }
}

async fn report_silence(report: impl Fn(&str)) -> Infallible {
    sleep(RESPONSE_TIMEOUT).await;
    loop {
        report("waiting for an answer from the cluster");
        sleep(REMIND_AFTER).await;
    }
}

/// Such as `9s` or `4m57s`.
fn seconds(time: Duration) -> String {
    match (time.as_secs() / 60, time.as_secs() % 60) {
        (0, seconds) => format!("{seconds}s"),
        (minutes, seconds) => format!("{minutes}m{seconds}s"),
    }
}

/// Reports node failures while the test runs. Returns only if the gate is permanently lost, with
/// the reason.
pub async fn until_lost(platform: &mut impl Platform, report: impl Fn(&str)) -> Wait {
    let (began, mut tracker) = (Instant::now(), WaitTracker::default());
    loop {
        sleep(POLL_IN_TEST).await;
        match platform.advance().await {
            Ok(waits) => {
                for wait in tracker.update(waits, began.elapsed(), None) {
                    if wait.kind == NodeKind::Gate && wait.cause.is_end() {
                        return wait;
                    }
                    report(&wait.to_string());
                }
            }
            // The test does not need the platform, and detects the loss of its own connection.
            Err(error) => tracing::info!(%error, "cannot look at the nodes"),
        }
    }
}

/// The number of workers that the gate knows in each datacenter. Adds the waits that only the gate
/// can detect.
async fn joined(gate: &Api, wanted: &ClusterSpec, waits: &mut Vec<Wait>) -> Vec<u32> {
    let views =
        match timeout(RESPONSE_TIMEOUT, gate.get::<Vec<DatacenterView>>("/datacenters")).await {
            Ok(response) => response.map_err(|error| error.to_string()),
            Err(_late) => Err("no answer".to_owned()),
        };
    let mut ready = Vec::new();
    for (index, datacenter) in wanted.datacenters.iter().enumerate() {
        let mut all = views.iter().flatten();
        let view = all.find(|view| view.is_fresh && view.datacenter.as_str() == datacenter);
        let workers = view.filter(|view| view.free_cores == view.cores).map_or(0, |v| v.workers);
        let own = waits.iter().filter(|wait| wait.datacenter == *datacenter);
        let (control, others): (Vec<_>, Vec<_>) = own.partition(|w| w.kind != NodeKind::Worker);
        let explained: u32 = others.iter().map(|wait| wait.count).sum();
        // The platform may see a worker later than the gate, and must know it to read its output.
        ready.push(workers.min(wanted.workers.saturating_sub(explained)));
        let (kind, count, cause, detail) = match (&views, view) {
            _ if !control.is_empty() => continue,
            (Err(why), _) if index == 0 => (NodeKind::Gate, 1, Cause::Joining, why.as_str()),
            (Err(_), _) => continue,
            (Ok(_), None) if index == 0 => (NodeKind::Gate, 1, Cause::Joining, ""),
            (Ok(_), None) => {
                (NodeKind::Manager, 1, Cause::Joining, "the gate must reach it on TCP port 7700")
            }
            (Ok(_), Some(_)) => {
                let count = wanted.workers.saturating_sub(workers + explained);
                (
                    NodeKind::Worker,
                    count,
                    Cause::Joining,
                    "they must reach the manager on port 7700",
                )
            }
        };
        let (datacenter, detail) = (datacenter.clone(), detail.to_owned());
        waits.extend((count > 0).then_some(Wait { datacenter, kind, count, cause, detail }));
    }
    ready
}

/// The current waits, each with the times of its start and of its last report.
#[derive(Debug, Default)]
struct WaitTracker(BTreeMap<Key, (Wait, Duration, Option<Duration>)>);

type Key = (String, NodeKind, Cause);

impl WaitTracker {
    /// Returns the waits to report. Normal startup steps are reported only if they take long.
    fn update(&mut self, waits: Vec<Wait>, now: Duration, remind: Option<Duration>) -> Vec<Wait> {
        const USUAL_FOR: Duration = Duration::from_secs(4);
        let (known, mut due) = (std::mem::take(&mut self.0), Vec::new());
        for wait in waits {
            let key = (wait.datacenter.clone(), wait.kind, wait.cause);
            let (since, reported) = known.get(&key).map_or((now, None), |old| (old.1, old.2));
            let (sum, ..) =
                self.0.entry(key).or_insert((Wait { count: 0, ..wait }, since, reported));
            sum.count += wait.count;
        }
        for (wait, since, reported) in self.0.values_mut() {
            let is_due = match *reported {
                None => !wait.cause.is_usual() || now >= *since + USUAL_FOR,
                Some(reported) => remind.is_some_and(|remind| now >= reported + remind),
            };
            if is_due {
                *reported = Some(now);
                due.push(wait.clone());
            }
        }
        due
    }

    fn all(&self) -> impl Iterator<Item = (&Wait, Duration)> {
        self.0.values().map(|(wait, since, _)| (wait, *since))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    Wait,
    Start,
    StartWithFewer,
    GiveUp,
}

fn decide(wanted: &ClusterSpec, ready: &[u32], tracker: &WaitTracker, now: Duration) -> Decision {
    let least = ready.iter().copied().min().unwrap_or(0);
    if least >= wanted.workers {
        return Decision::Start;
    }
    let waits = tracker.all().filter(|(wait, _)| wait.count > 0);
    let (hopeless, hopeful): (Vec<_>, Vec<_>) = waits.partition(|(wait, since)| {
        wait.cause.grace_period().is_some_and(|grace_period| now >= *since + grace_period)
    });
    let is_too_few = wanted.datacenters.iter().any(|datacenter| {
        let own = hopeless.iter().filter(|(wait, _)| wait.datacenter == *datacenter);
        let lost = own.map(|(wait, _)| match wait.kind {
            NodeKind::Worker => wait.count,
            NodeKind::Gate | NodeKind::Manager => wanted.workers,
        });
        wanted.workers.saturating_sub(lost.sum()) < wanted.min_workers
    });
    let is_over =
        now >= wanted.timeout || is_too_few || (hopeful.is_empty() && !hopeless.is_empty());
    match is_over {
        false => Decision::Wait,
        true if least >= wanted.min_workers => Decision::StartWithFewer,
        true => Decision::GiveUp,
    }
}

#[cfg(test)]
mod tests;
