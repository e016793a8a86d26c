//! Shows the progress of a job, either in the full-screen view or as lines on standard error.

use std::time::Duration;

use hyperscale_results::{
    EventRecord, LiveView, count, duration, in_flight, job_time, live_rate, moment, plain, share,
};
use hyperscale_terminal::{Command, Interrupt, RunContext, Screen, State, TerminalInput};

use super::wait_notice::WaitNotice;
use crate::console::print::{ProgressStyle, say};
use crate::system::signals::announce_stop;

/// Interval between progress lines when there is no terminal.
pub(crate) const LINE_EVERY: Duration = Duration::from_secs(5);

/// Where progress is shown. The screen is redrawn only if its state has changed (`is_dirty`).
pub(super) enum ProgressDisplay {
    Lines(Lines),
    Screen { screen: Box<Screen>, state: Box<State>, is_dirty: bool },
}

impl ProgressDisplay {
    pub(super) fn open(display: ProgressStyle, interrupt: Interrupt, context: &RunContext) -> Self {
        let is_quiet = display == ProgressStyle::Quiet;
        let lines = Self::Lines(Lines::new(is_quiet, interrupt));
        let ProgressStyle::Screen { has_colors } = display else { return lines };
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

    pub(super) fn event(&mut self, event: EventRecord) {
        match self {
            Self::Lines(lines) => lines.event(&event),
            Self::Screen { state, is_dirty, .. } => {
                state.on_event(event.at_ms, event.text);
                *is_dirty = true;
            }
        }
    }

    pub(super) fn view(&mut self, view: LiveView) {
        match self {
            Self::Lines(lines) => lines.view(&view),
            Self::Screen { state, is_dirty, .. } => {
                state.on_view(view);
                *is_dirty = true;
            }
        }
    }

    pub(super) fn show_error(&mut self, text: &str) {
        match self {
            Self::Lines(lines) => lines.show_error(text),
            Self::Screen { state, is_dirty, .. } => {
                state.connection_problem = Some(text.to_owned());
                *is_dirty = true;
            }
        }
    }

    /// Like [`Self::show_error`], but also with `--quiet`.
    pub(super) fn warn(&mut self, text: &str) {
        match self {
            Self::Lines(_) => say(text),
            Self::Screen { .. } => self.show_error(text),
        }
    }

    pub(super) fn interrupt(&mut self) -> Command {
        match self {
            Self::Lines(lines) => lines.interrupt(),
            Self::Screen { state, is_dirty, .. } => {
                *is_dirty = true;
                state.interrupt()
            }
        }
    }

    /// The next key press or resize. Never returns without a screen.
    pub(super) async fn input(&mut self) -> TerminalInput {
        match self {
            Self::Lines(_) => std::future::pending().await,
            Self::Screen { screen, .. } => screen.next_input().await,
        }
    }

    pub(super) fn on_input(&mut self, input: TerminalInput) -> Option<Command> {
        let Self::Screen { state, is_dirty, .. } = self else { return None };
        *is_dirty = true;
        match input {
            TerminalInput::Resized => None,
            TerminalInput::Key(key) => state.on_key(key),
        }
    }

    /// Redraws after a change. If the terminal is gone, the test continues without output.
    pub(super) fn redraw(&mut self) {
        let Self::Screen { screen, state, is_dirty } = self else { return };
        if std::mem::take(is_dirty) && screen.show(state).is_err() {
            *self = Self::Lines(Lines::new(true, state.interrupt));
        }
    }
}

/// Progress without a terminal: a line every few seconds, and one for every event.
pub(super) struct Lines {
    is_quiet: bool,
    interrupt: Interrupt,
    /// The job time of the latest progress line.
    last_ms: u64,
    interrupts: u32,
    /// The last error, so that it is printed only once. The next event clears it.
    last_error: String,
    wait_notice: WaitNotice,
}

impl Lines {
    fn new(is_quiet: bool, interrupt: Interrupt) -> Self {
        Self {
            is_quiet,
            interrupt,
            last_ms: 0,
            interrupts: 0,
            last_error: String::new(),
            wait_notice: WaitNotice::default(),
        }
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

    fn event(&mut self, EventRecord { at_ms, kind, text, load_started_ms, .. }: &EventRecord) {
        self.last_error.clear();
        // A wait for a datacenter without a reason looks like a hang.
        if !self.is_quiet || kind == "datacenter" {
            let time = moment(*at_ms, load_started_ms.unwrap_or(0));
            say(&format!("{time} {}", plain(text)));
        }
    }

    fn view(&mut self, view: &LiveView) {
        // Without `--quiet`, an event has already explained the wait.
        if self.is_quiet
            && let Some(reason) =
                self.wait_notice.due_reason(view.elapsed_ms, view.waiting_for.as_deref())
        {
            say(&format!("{} the job is waiting for {}", job_time(view.elapsed_ms), plain(reason)));
        }

        let every = u64::try_from(LINE_EVERY.as_millis()).unwrap_or(u64::MAX);
        // A local gate sends a view just after each multiple of the interval.
        if self.is_quiet || view.elapsed_ms / every <= self.last_ms / every {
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
        .map_or_else(String::new, |planned| format!(" of {}", &view.moment(planned)[1..]));
    let time = view.moment(view.elapsed_ms);
    let LiveView { vus, vus_max, .. } = view;
    let line = format!("{time}{planned}  VUs {vus}/{vus_max}  requests {}", count(view.requests));

    // If only some workers are silent, the count keeps rising, but the total rate is unknown.
    let is_partial = view.no_data && view.request_rate > 0.0;
    let sent =
        if is_partial { "partial data".to_owned() } else { live_rate(view, view.request_rate) };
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
