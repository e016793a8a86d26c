//! Shows the progress of a job, either in the full-screen view or as lines on standard error.

mod wait_notice;

use std::time::Duration;

use hyperscale_results::{
    EventRecord, LiveView, count, duration, in_flight, job_time, live_rate, moment, plain, share,
};
use hyperscale_runner::frontend::{LINE_EVERY, LocalFuture, ProgressDisplay, ProgressStyle};
use hyperscale_runner::signals::announce_stop;
use hyperscale_terminal::{Command, Interrupt, RunContext, Screen, State, TerminalInput};
use tokio::time::{Interval, MissedTickBehavior, interval};

use self::wait_notice::WaitNotice;
use crate::console::print::say;

/// Minimum interval between redraws of the full-screen view.
const DRAW_EVERY: Duration = Duration::from_millis(100);

/// Where progress is shown. The screen is redrawn only if its state has changed (`is_dirty`).
pub(crate) enum Progress {
    Lines(Lines),
    Screen { screen: Box<Screen>, state: Box<State>, is_dirty: bool, redraw: Interval },
}

impl Progress {
    pub(crate) fn open(display: ProgressStyle, interrupt: Interrupt, context: &RunContext) -> Self {
        let is_quiet = display == ProgressStyle::Quiet;
        let lines = Self::Lines(Lines::new(is_quiet, interrupt));
        let ProgressStyle::Screen { has_colors } = display else { return lines };
        match Screen::open(has_colors) {
            Ok(screen) => {
                let state = Box::new(State::new(interrupt, context.clone()));
                let mut redraw = interval(DRAW_EVERY);
                redraw.set_missed_tick_behavior(MissedTickBehavior::Delay);
                Self::Screen { screen: Box::new(screen), state, is_dirty: true, redraw }
            }
            Err(error) => {
                say(&format!("cannot use the full screen, printing lines instead: {error}"));
                lines
            }
        }
    }
}

impl ProgressDisplay for Progress {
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
                state.connection_problem = Some(text.to_owned());
                *is_dirty = true;
            }
        }
    }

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

    fn next_command(&mut self) -> LocalFuture<'_, Command> {
        Box::pin(self.until_command())
    }
}

impl Progress {
    /// Redraws after changes, until a key gives a command. Never returns without a screen.
    async fn until_command(&mut self) -> Command {
        while let Self::Screen { screen, state, is_dirty, redraw } = self {
            tokio::select! {
                input = screen.next_input() => {
                    *is_dirty = true;
                    if let TerminalInput::Key(key) = input
                        && let Some(command) = state.on_key(key)
                    {
                        return command;
                    }
                }
                _ = redraw.tick() => {
                    // If the terminal is gone, the test continues without output.
                    if std::mem::take(is_dirty) && screen.show(state).is_err() {
                        *self = Self::Lines(Lines::new(true, state.interrupt));
                    }
                }
            }
        }
        std::future::pending().await
    }
}

/// Progress without a terminal: a line every few seconds, and one for every event.
pub(crate) struct Lines {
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
    let line = format!("{time}{planned}  VUs {}  requests {}", view.vus, count(view.requests));

    // If only some workers are silent, the count keeps rising, but the total rate is unknown.
    let is_partial = view.no_data && view.request_rate > 0.0;
    let sent =
        if is_partial { "partial data".to_owned() } else { live_rate(view, view.request_rate) };
    let in_flight = in_flight(view).map_or_else(String::new, |text| format!("  {text}"));
    if view.latency_us.count == 0 {
        return format!("{line}  no responses yet{in_flight}");
    }

    let now = view.current.map_or_else(
        || "no responses".to_owned(),
        |now| {
            format!(
                "failed {}  p95 {}",
                share(now.failed, now.requests),
                latency(now.latency_us.p95)
            )
        },
    );
    let total = format!(
        "failed {}  p95 {}",
        share(view.failed, view.requests),
        latency(view.latency_us.p95)
    );
    format!("{line} ({sent})  now: {now}  total: {total}{in_flight}")
}
