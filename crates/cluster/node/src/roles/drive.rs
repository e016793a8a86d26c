//! The loop that passes inputs to a role and carries out its outputs.

use hyperscale_model::{JobId, Role, Time, TraceId};
use tokio::sync::mpsc;

use crate::error::NodeError;
use crate::telemetry::observe::Observer;
use crate::telemetry::readiness::{HealthReport, REPORT_EVERY};
use crate::transport::link::LinkEvent;

/// Maximum number of link events that are handled before outputs are flushed.
const BATCH: usize = 256;
/// Maximum number of log lines about a role's unfinished work.
const ACTIVE_MAX: usize = 50;

/// The driver of a role: its state machine, together with its links and storage.
pub(crate) trait Host {
    /// Input that does not arrive through a link.
    type Command;
    const ROLE: Role;
    fn on_link(&mut self, now: Time, event: LinkEvent);
    fn on_command(&mut self, now: Time, command: Self::Command);
    fn tick(&mut self, now: Time);
    fn next_deadline(&self) -> Option<Time>;
    /// Executes the role's pending outputs.
    fn flush(&mut self, now: Time) -> Result<Progress, NodeError>;
    fn report(&mut self, now: Time) -> HealthReport;
    /// Called when the role's report or the overload state of the process has changed.
    fn on_health(&mut self, now: Time, health: hyperscale_model::OwnHealth);
    /// Descriptions of the unfinished work, each with its job.
    fn active(&self) -> Vec<(JobId, String)>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Running,
    /// The role has left.
    Left,
}

/// Runs a role until it leaves or fails.
pub(crate) async fn drive<H: Host>(
    host: &mut H,
    observer: &Observer,
    links: mpsc::Receiver<LinkEvent>,
    commands: mpsc::Receiver<H::Command>,
) -> Result<(), NodeError> {
    let result = run_loop(host, observer, links, commands).await;
    observer.reports().note_left(H::ROLE);
    log_unfinished(&host.active());
    result
}

fn log_unfinished(active: &[(JobId, String)]) {
    for (job, what) in active.iter().take(ACTIVE_MAX) {
        tracing::warn!(%job, trace_id = %TraceId::from(*job), what, "still active when the role \
                                                                     ended");
    }
    if active.len() > ACTIVE_MAX {
        let more = active.len() - ACTIVE_MAX;
        tracing::warn!(more, "more was still active when the role ended");
    }
}

async fn run_loop<H: Host>(
    host: &mut H,
    observer: &Observer,
    mut links: mpsc::Receiver<LinkEvent>,
    mut commands: mpsc::Receiver<H::Command>,
) -> Result<(), NodeError> {
    let clock = observer.clock();
    let mut known = None;
    loop {
        if host.flush(clock.now())? == Progress::Left {
            return Ok(());
        }
        let now = clock.now();
        let report = host.report(now);
        observer.reports().note(H::ROLE, report, Some(now));
        let overload = observer.overload();
        if known.replace((report, overload)) != Some((report, overload)) {
            host.on_health(now, report.health(overload));
            continue;
        }
        // A deadline that has passed already must not starve links and timers.
        let (soon, latest) = (now + std::time::Duration::from_micros(500), now + REPORT_EVERY);
        let deadline = host.next_deadline().map_or(latest, |at| at.clamp(soon, latest));
        tokio::select! {
            Some(event) = links.recv() => {
                host.on_link(clock.now(), event);
                for _ in 0..BATCH {
                    let Ok(event) = links.try_recv() else { break };
                    host.on_link(clock.now(), event);
                }
            }
            Some(command) = commands.recv() => host.on_command(clock.now(), command),
            () = clock.sleep_until(Some(deadline)) => host.tick(clock.now()),
        }
    }
}

/// Sends a message to a role, unless the role has ended.
pub(crate) async fn deliver<T>(commands: &mpsc::Sender<T>, command: T) {
    if commands.send(command).await.is_err() {
        tracing::debug!("role already ended");
    }
}
