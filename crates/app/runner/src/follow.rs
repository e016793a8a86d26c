//! Shows the progress of a running job, and passes the user's keys and signals on to its gate.

use std::time::Duration;

use hyperscale_api::{Cancellation, JobView, Steering};
use hyperscale_client::{Api, ApiError, Follower, Progress};
use hyperscale_model::JobId;
use hyperscale_results::{EventRecord, duration};
use hyperscale_terminal::{Command, Interrupt, RunContext};

use crate::exit::Failure;
use crate::frontend::{ProgressDisplay, ProgressStyle, frontend};
use crate::gate::api_failure;
use crate::signals::Signals;

/// How following a job ended, if the gate did not refuse it.
#[derive(Debug)]
pub(crate) enum FollowOutcome {
    Ended,
    /// The user has stopped watching, and the job continues.
    Detached,
    /// No gate is reachable. The job may still be running.
    Lost(Failure),
}

/// Follows a job to its end. If `interrupt` stops the job, the first signal does so gracefully and
/// the second at once. For `unknown_grace`, the gate may report the job as unknown. That allows for
/// a new job that has not reached all gates yet.
pub(crate) async fn follow(
    api: &Api,
    job: JobId,
    display: ProgressStyle,
    unknown_grace: Duration,
    interrupt: Interrupt,
    context: &RunContext,
) -> Result<FollowOutcome, Failure> {
    let mut signals = Signals::new()?;
    let mut output = frontend().progress_display(display, interrupt, context);
    let mut filter = EventFilter { is_local: context.is_local, has_ended: false };
    // The follower reads the job's event stream, and reconnects by itself.
    let mut follower = Follower::start(api.clone(), job, unknown_grace);

    loop {
        let command = tokio::select! {
            progress = follower.next() => {
                if let Some(outcome) = show_progress(progress, &mut filter, &mut *output)? {
                    return Ok(outcome);
                }
                None
            }
            // The display counts the signals, and turns each into `Detach` or `Stop`.
            () = signals.next() => Some(output.interrupt()),
            command = output.next_command() => Some(command),
        };

        match command {
            None => {}
            Some(Command::Detach) => return Ok(FollowOutcome::Detached),
            Some(Command::Stop { now }) => cancel(api, job, now, &mut *output).await?,
            Some(Command::Pause(pause)) => {
                let steering = Steering { pause: Some(pause), ..Steering::default() };
                steer(api, job, steering, &mut *output).await;
            }
            // `scale` has pairs of a workflow's name and its new amount of load.
            Some(Command::Scale(scale)) => {
                let steering =
                    Steering { scale: scale.into_iter().collect(), ..Steering::default() };
                steer(api, job, steering, &mut *output).await;
            }
        }
    }
}

/// Shows one update from the gate. Returns an outcome if it was the last one.
fn show_progress(
    progress: Progress,
    filter: &mut EventFilter,
    output: &mut dyn ProgressDisplay,
) -> Result<Option<FollowOutcome>, Failure> {
    match progress {
        Progress::Event(event) => {
            if filter.admits(&event) {
                output.event(event);
            }
        }
        Progress::View(view) => output.view(*view),
        Progress::Reconnecting(error) => output.show_error(&error.to_string()),
        Progress::Waiting(time_left) => output.warn(&format!(
            "no gate responds; trying for {} more. If you use a port forward, start it again",
            duration(time_left)
        )),
        Progress::End => return Ok(Some(FollowOutcome::Ended)),
        Progress::Lost(error) => return Ok(Some(FollowOutcome::Lost(api_failure(&error)))),
        Progress::Refused(error) => return Err(api_failure(&error)),
    }
    Ok(None)
}

/// Cancels the job. Only a refusal is fatal. Other errors are just shown, because the event stream
/// detects a lost gate.
async fn cancel(
    api: &Api,
    job: JobId,
    now: bool,
    output: &mut dyn ProgressDisplay,
) -> Result<(), Failure> {
    let cancellation = Cancellation { workflow: None, now };
    match api.post::<JobView>(&format!("/jobs/{job}/cancel"), &cancellation).await {
        Ok(_) => {}
        Err(error @ ApiError::Refused(_)) => return Err(api_failure(&error)),
        Err(error) => output.show_error(&format!("cannot stop the job: {error}")),
    }
    Ok(())
}

/// Pauses, resumes, or scales the job. On error, the test continues unchanged.
async fn steer(api: &Api, job: JobId, steering: Steering, output: &mut dyn ProgressDisplay) {
    if let Err(error) = api.post::<JobView>(&format!("/jobs/{job}/steer"), &steering).await {
        output.show_error(&format!("cannot change the load: {error}"));
    }
}

/// Selects the events that are shown as progress. The result and the API keep all events.
struct EventFilter {
    is_local: bool,
    has_ended: bool,
}

impl EventFilter {
    fn admits(&mut self, event: &EventRecord) -> bool {
        self.has_ended |= event.kind == "ended";

        match event.kind.as_str() {
            // The summary follows at once, and has the final result of each threshold.
            "threshold" => !self.has_ended,
            "accepted" | "part_accepted" | "part_ended" | "ended" => !self.is_local,
            // Every workflow passes through the queue. Only a real wait needs an explanation.
            "workflow_queued" => !(self.is_local && event.is_routine),
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVENTS: [(&str, &str); 9] = [
        ("accepted", "accepted for local"),
        ("part_accepted", "local accepted its part"),
        ("workflow_queued", "shop is ready to start"),
        ("workflow_queued", "shop is waiting for cores"),
        ("workflow_started", "shop started"),
        ("threshold", "threshold `failed < 1%` failed"),
        ("part_ended", "local finished its part: completed"),
        ("ended", "the job ended: completed"),
        ("threshold", "threshold `checks > 99%` failed"),
    ];

    fn shown_events(mut filter: EventFilter) -> Vec<String> {
        let events = EVENTS.into_iter().map(|(kind, text)| EventRecord {
            is_routine: text == "shop is ready to start",
            ..EventRecord::new(0, 0, kind, text.to_owned())
        });
        events.filter(|event| filter.admits(event)).map(|event| event.text).collect()
    }

    #[test]
    fn a_local_run_shows_no_cluster_events() {
        let shown = shown_events(EventFilter { is_local: true, has_ended: false });

        assert_eq!(
            shown,
            ["shop is waiting for cores", "shop started", "threshold `failed < 1%` failed"]
        );
    }

    #[test]
    fn a_cluster_run_shows_all_events_until_its_end() {
        let shown = shown_events(EventFilter { is_local: false, has_ended: false });

        assert_eq!(shown.len(), EVENTS.len() - 1);
        assert_eq!(shown.last().unwrap(), "the job ended: completed");
    }
}
