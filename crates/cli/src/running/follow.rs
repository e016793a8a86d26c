//! Shows the progress of a running job, and passes the user's keys and signals on to its gate.

use std::time::Duration;

use hyperscale_api::{Cancellation, JobView, Steering};
use hyperscale_client::{Api, ApiError, Follower, Progress};
use hyperscale_model::JobId;
use hyperscale_results::{
    EventRecord, LiveView, count, duration, in_flight, job_time, live_rate, plain, share,
};
use hyperscale_terminal::{Command, Interrupt, RunContext, Screen, State, TerminalInput};

use crate::console::print::{Display, say};
use crate::exit::Failure;
use crate::gate::refused;
use crate::system::signals::{Signals, announce_stop};

/// Interval between progress lines when there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// Minimum interval between redraws of the full-screen view.
const DRAW_EVERY: Duration = Duration::from_millis(100);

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
/// the second at once. For `unknown_grace`, the gate may report the job as unknown.
pub(crate) async fn follow(
    api: &Api,
    job: JobId,
    display: Display,
    unknown_grace: Duration,
    interrupt: Interrupt,
    context: &RunContext,
) -> Result<FollowOutcome, Failure> {
    let mut signals = Signals::new()?;
    let mut output = ProgressDisplay::open(display, interrupt, context);
    let mut filter = EventFilter { is_local: context.is_local, has_ended: false };
    let mut redraw = tokio::time::interval(DRAW_EVERY);
    redraw.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut follower = Follower::start(api.clone(), job, unknown_grace);

    loop {
        let command = tokio::select! {
            progress = follower.next() => {
                if let Some(outcome) = show_progress(progress, &mut filter, &mut output)? {
                    return Ok(outcome);
                }
                None
            }
            () = signals.next() => Some(output.interrupt()),
            input = output.input() => output.on_input(input),
            _ = redraw.tick() => {
                output.redraw();
                None
            }
        };

        match command {
            None => {}
            Some(Command::Detach) => return Ok(FollowOutcome::Detached),
            Some(Command::Stop { now }) => cancel(api, job, now, &mut output).await?,
            Some(Command::Pause(pause)) => {
                let steering = Steering { pause: Some(pause), ..Steering::default() };
                steer(api, job, steering, &mut output).await;
            }
            Some(Command::Scale(scale)) => {
                let steering =
                    Steering { scale: scale.into_iter().collect(), ..Steering::default() };
                steer(api, job, steering, &mut output).await;
            }
        }
    }
}

/// Shows one update from the gate. Returns an outcome if it was the last one.
fn show_progress(
    progress: Progress,
    filter: &mut EventFilter,
    output: &mut ProgressDisplay,
) -> Result<Option<FollowOutcome>, Failure> {
    match progress {
        Progress::Event(event) => {
            if filter.admits(&event) {
                output.event(event);
            }
        }
        Progress::View(view) => output.view(*view),
        Progress::Trouble(error) => output.show_error(&error.to_string()),
        Progress::Waiting(time_left) => output.warn(&format!(
            "no gate responds; trying for {} more. If you use a port forward, start it again",
            duration(time_left)
        )),
        Progress::End => return Ok(Some(FollowOutcome::Ended)),
        Progress::Lost(error) => return Ok(Some(FollowOutcome::Lost(refused(&error)))),
        Progress::Refused(error) => return Err(refused(&error)),
    }
    Ok(None)
}

/// Cancels the job. Only a refusal is fatal. Other errors are just shown, because the event stream
/// detects a lost gate.
async fn cancel(
    api: &Api,
    job: JobId,
    now: bool,
    output: &mut ProgressDisplay,
) -> Result<(), Failure> {
    let cancellation = Cancellation { workflow: None, now };
    match api.post::<JobView>(&format!("/jobs/{job}/cancel"), &cancellation).await {
        Ok(_) => {}
        Err(error @ ApiError::Refused(_)) => return Err(refused(&error)),
        Err(error) => output.show_error(&format!("cannot stop the job: {error}")),
    }
    Ok(())
}

/// Pauses, resumes, or scales the job. On error, the test continues unchanged.
async fn steer(api: &Api, job: JobId, steering: Steering, output: &mut ProgressDisplay) {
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
            "workflow_queued" => !(self.is_local && event.text.ends_with("is ready to start")),
            _ => true,
        }
    }
}

/// Where progress is shown. The screen is redrawn only if its state has changed (`is_dirty`).
enum ProgressDisplay {
    Lines(Lines),
    Screen { screen: Box<Screen>, state: Box<State>, is_dirty: bool },
}

impl ProgressDisplay {
    fn open(display: Display, interrupt: Interrupt, context: &RunContext) -> Self {
        let is_quiet = display == Display::Quiet;
        let lines = Self::Lines(Lines::new(is_quiet, interrupt));
        let Display::Screen { has_colors } = display else { return lines };
        match Screen::open(has_colors) {
            Ok(screen) => {
                let state = Box::new(State::new(interrupt, context.clone()));
                Self::Screen { screen: Box::new(screen), state, is_dirty: true }
            }
            Err(error) => {
                say(&format!("cannot use the full screen, printing lines instead: {error}"));
                lines
            }
        }
    }

    fn event(&mut self, event: EventRecord) {
        match self {
            Self::Lines(lines) => lines.event(&event),
            Self::Screen { state, is_dirty, .. } => {
                state.on_event(event.at_ms, event.text);
                *is_dirty = true;
            }
        }
    }

    fn view(&mut self, view: LiveView) {
        match self {
            Self::Lines(lines) => lines.view(&view),
            Self::Screen { state, is_dirty, .. } => {
                state.on_view(view);
                *is_dirty = true;
            }
        }
    }

    fn show_error(&mut self, text: &str) {
        match self {
            Self::Lines(lines) => lines.show_error(text),
            Self::Screen { state, is_dirty, .. } => {
                state.trouble = Some(text.to_owned());
                *is_dirty = true;
            }
        }
    }

    /// Like [`Self::show_error`], but also with `--quiet`.
    fn warn(&mut self, text: &str) {
        match self {
            Self::Lines(_) => say(text),
            Self::Screen { .. } => self.show_error(text),
        }
    }

    fn interrupt(&mut self) -> Command {
        match self {
            Self::Lines(lines) => lines.interrupt(),
            Self::Screen { state, is_dirty, .. } => {
                *is_dirty = true;
                state.interrupt()
            }
        }
    }

    /// The next key press or resize. Never returns without a screen.
    async fn input(&mut self) -> TerminalInput {
        match self {
            Self::Lines(_) => std::future::pending().await,
            Self::Screen { screen, .. } => screen.act().await,
        }
    }

    fn on_input(&mut self, input: TerminalInput) -> Option<Command> {
        let Self::Screen { state, is_dirty, .. } = self else { return None };
        *is_dirty = true;
        match input {
            TerminalInput::Resized => None,
            TerminalInput::Key(key) => state.on_key(key),
        }
    }

    /// Redraws after a change. If the terminal is gone, the test continues without output.
    fn redraw(&mut self) {
        let Self::Screen { screen, state, is_dirty } = self else { return };
        if std::mem::take(is_dirty) && screen.show(state).is_err() {
            *self = Self::Lines(Lines::new(true, state.interrupt));
        }
    }
}

/// Progress without a terminal: a line every few seconds, and one for every event.
struct Lines {
    is_quiet: bool,
    interrupt: Interrupt,
    /// The job time of the latest progress line.
    last_ms: u64,
    interrupts: u32,
    /// The last error, so that it is printed only once. The next event clears it.
    last_error: String,
}

impl Lines {
    const fn new(is_quiet: bool, interrupt: Interrupt) -> Self {
        Self { is_quiet, interrupt, last_ms: 0, interrupts: 0, last_error: String::new() }
    }

    fn show_error(&mut self, text: &str) {
        if !self.is_quiet && self.last_error != text {
            say(text);
            text.clone_into(&mut self.last_error);
        }
    }

    fn interrupt(&mut self) -> Command {
        if self.interrupt == Interrupt::Detaches {
            return Command::Detach;
        }
        self.interrupts += 1;
        let now = self.interrupts > 1;
        announce_stop(now);
        Command::Stop { now }
    }

    fn event(&mut self, EventRecord { at_ms, kind, text, .. }: &EventRecord) {
        self.last_error.clear();
        // A wait for a datacenter without a reason looks like a hang.
        if !self.is_quiet || kind == "datacenter" {
            say(&format!("{} {}", job_time(*at_ms), plain(text)));
        }
    }

    fn view(&mut self, view: &LiveView) {
        let every = u64::try_from(LINE_EVERY.as_millis()).unwrap_or(u64::MAX);
        if self.is_quiet || view.elapsed_ms < self.last_ms + every {
            return;
        }
        self.last_ms = view.elapsed_ms;
        say(&progress_line(view));
    }
}

/// Formats the elapsed time, the VUs, the requests, and the latencies of a running job.
fn progress_line(view: &LiveView) -> String {
    let latency = |micros: f64| duration(Duration::from_secs_f64(micros / 1e6));

    // The planned duration is shown without the plus sign of a job time.
    let planned = view
        .planned_ms
        .map_or_else(String::new, |planned| format!(" of {}", &job_time(planned)[1..]));
    let time = job_time(view.elapsed_ms);
    let LiveView { vus, vus_max, .. } = view;
    let line = format!("{time}{planned}  VUs {vus}/{vus_max}  requests {}", count(view.requests));

    let sent = live_rate(view, view.request_rate);
    let in_flight = in_flight(view).map_or_else(String::new, |text| format!("  {text}"));
    if view.latency_us.count == 0 {
        return format!("{line}  no responses yet{in_flight}");
    }
    format!(
        "{line} ({sent})  failed {}  p50 {}  p95 {}  p99 {}{in_flight}",
        share(view.failed, view.requests),
        latency(view.latency_us.p50),
        latency(view.latency_us.p95),
        latency(view.latency_us.p99),
    )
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
            id: 0,
            at_ms: 0,
            kind: kind.to_owned(),
            text: text.to_owned(),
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
