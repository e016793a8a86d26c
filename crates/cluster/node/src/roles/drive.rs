//! The loop that passes inputs to a role and carries out its outputs.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{JobId, Role, Time, TraceId};
use tokio::sync::{Notify, mpsc};

use crate::error::NodeError;
use crate::telemetry::observe::Observer;
use crate::telemetry::readiness::{HealthReport, REPORT_EVERY};
use crate::transport::link::LinkEvent;

/// Maximum number of link events that are handled before outputs are flushed.
const LINK_EVENTS_PER_FLUSH: usize = 256;
/// Maximum number of log lines about a role's unfinished work.
const UNFINISHED_LINES_MAX: usize = 50;
/// Minimum wait for the next tick. A deadline that has passed already must not starve other tasks.
const TICK_DELAY_MIN: Duration = Duration::from_micros(500);

/// The driver of a role: its state machine, together with its links and storage.
pub(crate) trait Host {
    /// Input that does not arrive through a link.
    type Command;
    const ROLE: Role;

    /// Handles a new link, a closed link, or a message.
    fn on_link(&mut self, now: Time, event: LinkEvent);

    fn on_command(&mut self, now: Time, command: Self::Command);

    /// Lets the role act on the time. Called at its deadline, and regularly while it is idle.
    fn tick(&mut self, now: Time);

    /// The time at which the role next needs a tick.
    fn next_deadline(&self) -> Option<Time>;

    /// The signal of the role's background threads, after which it must be flushed.
    fn wakeup(&self) -> Arc<Notify> {
        Arc::default()
    }

    /// Executes the role's pending outputs.
    fn flush(&mut self, now: Time) -> Result<Progress, NodeError>;

    /// The role's current readiness and progress, for the probes of an orchestrator.
    fn report(&mut self, now: Time) -> HealthReport;

    /// Called when the role's report or the overload state of the process has changed.
    fn on_health(&mut self, now: Time, health: hyperscale_model::OwnHealth);

    /// The work to list in the log if the role ends now.
    fn unfinished_work(&self) -> Vec<UnfinishedWork>;
}

/// A job or an attempt that has not ended.
#[derive(Debug)]
pub(crate) struct UnfinishedWork {
    pub(crate) job: JobId,
    pub(crate) description: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Running,
    /// The role has left.
    Left,
}

/// The input that ends a wait of the loop.
enum RoleInput<Command> {
    Link(LinkEvent),
    Command(Command),
    Tick,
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
    log_unfinished(&host.unfinished_work());
    result
}

fn log_unfinished(work: &[UnfinishedWork]) {
    for UnfinishedWork { job, description } in work.iter().take(UNFINISHED_LINES_MAX) {
        tracing::warn!(
            %job, trace_id = %TraceId::from(*job), what = description,
            "still active when the role ended"
        );
    }

    if work.len() > UNFINISHED_LINES_MAX {
        let more = work.len() - UNFINISHED_LINES_MAX;
        tracing::warn!(more, "more was still active when the role ended");
    }
}

/// Repeats three steps: execute the role's outputs, publish its health, and wait for an input.
async fn run_loop<H: Host>(
    host: &mut H,
    observer: &Observer,
    mut links: mpsc::Receiver<LinkEvent>,
    mut commands: mpsc::Receiver<H::Command>,
) -> Result<(), NodeError> {
    let clock = observer.clock();
    let wakeup = host.wakeup();
    let mut last_health = None;
    let mut pending_tick: Option<Time> = None;

    loop {
        if host.flush(clock.now())? == Progress::Left {
            return Ok(());
        }

        let now = clock.now();
        let report = host.report(now);
        // The health probes use the time of the report to detect a stalled loop.
        observer.reports().note(H::ROLE, report, Some(now));

        // A change of health is an input too, so its outputs are flushed before the loop waits.
        let overload = observer.overload();
        if last_health != Some((report, overload)) {
            last_health = Some((report, overload));
            host.on_health(now, report.health(overload));
            continue;
        }

        // Even an idle role wakes up regularly, because its reports prove that it is alive.
        let earliest = now + TICK_DELAY_MIN;
        let latest = now + REPORT_EVERY;
        let deadline = host.next_deadline().map_or(latest, |at| at.clamp(earliest, latest));

        // An input may bring the tick forward, but a stream of inputs must not keep postponing it.
        let deadline = pending_tick.map_or(deadline, |pending| pending.min(deadline));
        pending_tick = Some(deadline);

        let input = tokio::select! {
            Some(event) = links.recv() => RoleInput::Link(event),
            Some(command) = commands.recv() => RoleInput::Command(command),
            () = wakeup.notified() => continue,
            () = clock.sleep_until(Some(deadline)) => RoleInput::Tick,
        };

        // The overload state can change during the wait. The role must learn that first, or it
        // could accept new work after the process has reported that it is overloaded.
        let current_overload = observer.overload();
        if current_overload != overload {
            last_health = Some((report, current_overload));
            host.on_health(clock.now(), report.health(current_overload));
        }

        match input {
            RoleInput::Link(event) => {
                host.on_link(clock.now(), event);
                for _ in 0..LINK_EVENTS_PER_FLUSH {
                    let Ok(event) = links.try_recv() else { break };
                    host.on_link(clock.now(), event);
                }
            }
            RoleInput::Command(command) => host.on_command(clock.now(), command),
            RoleInput::Tick => {
                pending_tick = None;
                host.tick(clock.now());
            }
        }
    }
}

/// Sends a message to a role, unless the role has ended.
pub(crate) async fn deliver<T>(commands: &mpsc::Sender<T>, command: T) {
    if commands.send(command).await.is_err() {
        tracing::debug!("role already ended");
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{OverloadState, OwnHealth};

    use super::*;

    /// A role that is always due, and always has another command until it has ticked.
    struct BusyRole {
        commands: mpsc::Sender<()>,
        commands_left: u32,
        has_ticked: bool,
    }

    impl Host for BusyRole {
        type Command = ();
        const ROLE: Role = Role::Worker;

        fn on_link(&mut self, _: Time, _: LinkEvent) {}

        fn on_command(&mut self, _: Time, (): ()) {
            self.commands_left -= 1;
            self.commands.try_send(()).unwrap();
        }

        fn tick(&mut self, _: Time) {
            self.has_ticked = true;
        }

        fn next_deadline(&self) -> Option<Time> {
            Some(Time::ZERO)
        }

        fn flush(&mut self, _: Time) -> Result<Progress, NodeError> {
            let is_done = self.has_ticked || self.commands_left == 0;
            Ok(if is_done { Progress::Left } else { Progress::Running })
        }

        fn report(&mut self, _: Time) -> HealthReport {
            HealthReport::STARTING
        }

        fn on_health(&mut self, _: Time, _: OwnHealth) {}

        fn unfinished_work(&self) -> Vec<UnfinishedWork> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn a_stream_of_inputs_does_not_prevent_ticks() {
        let (sender, commands) = mpsc::channel(1);
        let (_link_sender, links) = mpsc::channel(1);
        sender.try_send(()).unwrap();
        let mut role = BusyRole { commands: sender, commands_left: 20_000, has_ticked: false };

        drive(&mut role, &Observer::start(), links, commands).await.unwrap();

        assert!(role.has_ticked);
    }

    /// A role that leaves after its first command, and remembers the overload state at that time.
    #[derive(Default)]
    struct IdleRole {
        overload: OverloadState,
        overload_at_command: Option<OverloadState>,
    }

    impl Host for IdleRole {
        type Command = ();
        const ROLE: Role = Role::Manager;

        fn on_link(&mut self, _: Time, _: LinkEvent) {}

        fn on_command(&mut self, _: Time, (): ()) {
            self.overload_at_command = Some(self.overload);
        }

        fn tick(&mut self, _: Time) {}

        fn next_deadline(&self) -> Option<Time> {
            None
        }

        fn flush(&mut self, _: Time) -> Result<Progress, NodeError> {
            Ok(if self.overload_at_command.is_some() { Progress::Left } else { Progress::Running })
        }

        fn report(&mut self, _: Time) -> HealthReport {
            HealthReport::STARTING
        }

        fn on_health(&mut self, _: Time, health: OwnHealth) {
            self.overload = health.overload;
        }

        fn unfinished_work(&self) -> Vec<UnfinishedWork> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn a_waiting_role_learns_a_new_overload_state_before_its_next_input() {
        use OverloadState::{Overloaded, Stressed};

        for (old_state, new_state) in [(Stressed, Overloaded), (Overloaded, Stressed)] {
            let (sender, commands) = mpsc::channel(1);
            let (_link_sender, links) = mpsc::channel(1);
            let observer = Observer::start();
            observer.set_overload(old_state);
            let mut role = IdleRole::default();

            let change_state_and_send = async {
                // Let the loop run until it waits for an input.
                tokio::task::yield_now().await;
                observer.set_overload(new_state);
                sender.try_send(()).unwrap();
            };
            let (result, ()) =
                tokio::join!(drive(&mut role, &observer, links, commands), change_state_and_send);

            result.unwrap();
            assert_eq!(role.overload_at_command, Some(new_state));
        }
    }
}
