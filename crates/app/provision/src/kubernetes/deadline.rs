//! Extends the deadline of a Job for as long as this process runs.
//!
//! If the process is killed or disconnected, the deadline passes, and Kubernetes removes the Job
//! with all the objects that it owns.

use std::time::Duration;

use hyperscale_net::clock::wall_millis;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::kubectl::Kubectl;

/// The deadline is extended several times before it would pass, so that some attempts may fail.
const EXTENSIONS_PER_TIMEOUT: u32 = 5;
const INTERVAL_MAX: Duration = Duration::from_secs(20);

/// The time at which a Job was created. Kubernetes measures a deadline from the Job's start.
pub(super) struct JobStart {
    instant: Instant,
    wall_millis: u64,
}

impl JobStart {
    pub(super) fn now() -> Self {
        Self { instant: Instant::now(), wall_millis: wall_millis() }
    }

    /// Also reads the wall clock, because the monotonic clock pauses while a laptop sleeps.
    fn elapsed(&self) -> Duration {
        let wall_elapsed = Duration::from_millis(wall_millis().saturating_sub(self.wall_millis));
        self.instant.elapsed().max(wall_elapsed)
    }
}

/// Keeps the deadline of a Job `timeout` ahead of the present, until the future is dropped.
pub(super) async fn keep_extending(
    kubectl: Kubectl,
    job_name: String,
    start: JobStart,
    timeout: Duration,
) {
    let job = format!("job.batch/{job_name}");
    let interval = (timeout / EXTENSIONS_PER_TIMEOUT).min(INTERVAL_MAX);
    loop {
        sleep(interval).await;

        let seconds = (start.elapsed() + timeout).as_secs();
        let patch = format!("--patch={}", json!({ "spec": { "activeDeadlineSeconds": seconds } }));
        let arguments = ["patch", &job, "--type=merge", &patch];
        let patched = kubectl.run("move the deadline of the run", &arguments, Vec::new()).await;
        if let Err(error) = patched {
            tracing::warn!("{error}");
        }
    }
}
