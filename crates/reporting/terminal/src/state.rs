//! The state of the live display, and its key handling.

use std::collections::VecDeque;

use hyperscale_results::LiveView;
use ratatui_crossterm::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// Maximum number of events kept for display.
const EVENTS_MAX: usize = 200;

/// The panel below the headline metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Panel {
    #[default]
    Steps,
    /// Workflows, datacenters, custom metrics, gaps, and events.
    Details,
    /// Failures, with examples.
    Errors,
    /// Key bindings.
    Help,
}

/// The effect of an interrupt: Ctrl-C, a signal, or a closed terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Interrupt {
    /// Stops the job, which would end with this process anyway.
    #[default]
    Stops,
    /// Only stops watching: the job runs elsewhere, and may belong to another user.
    Detaches,
}

/// A request from the keyboard or from a signal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Leave the job running and stop watching it.
    Detach,
    /// Stop the job, gracefully or at once.
    Stop {
        /// Cancel requests in flight instead of waiting for them.
        now: bool,
    },
    /// Pause (`true`) or resume (`false`) the load.
    Pause(bool),
    /// Scale the load: pairs of a workflow's name and its new amount.
    Scale(Vec<(String, String)>),
}

/// The progress of a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Stopping {
    #[default]
    No,
    /// The confirmation prompt is shown.
    Confirming,
    /// Running iterations may finish.
    Gracefully,
    AtOnce,
}

/// One point of the charts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct ChartSample {
    pub(crate) at_ms: u64,
    pub(crate) request_rate: f64,
    pub(crate) error_rate: f64,
    pub(crate) p95_us: f64,
    pub(crate) in_flight: f64,
}

/// Something that happened to the job, such as the loss of a worker.
#[derive(Debug, Clone)]
pub(crate) struct JobEvent {
    /// The time since the start of the job.
    pub(crate) at_ms: u64,
    pub(crate) text: String,
}

/// Maximum number of samples; beyond it, every second one is dropped.
const SAMPLES_MAX: usize = 2_000;

/// What the display knows about a run besides its metrics.
#[derive(Debug, Clone, Default)]
pub struct RunContext {
    /// Whether the test runs within this process, so that the user has no cluster to care about.
    pub is_local: bool,
    /// The address of the run in the web UI, if the user asked for it.
    pub web_address: Option<String>,
}

/// The state of the live display.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// The effect of an interrupt.
    pub interrupt: Interrupt,
    pub(crate) context: RunContext,
    /// The newest view, or the one at which the display was paused.
    pub(crate) view: Option<LiveView>,
    /// The newest view while the display is paused.
    pub(super) pending_view: Option<LiveView>,
    /// Whether the display is paused. This does not affect the load.
    pub(crate) is_paused: bool,
    /// The whole job so far, for the charts of a large terminal.
    pub(crate) history: VecDeque<ChartSample>,
    /// The latest events, the oldest first.
    pub(crate) events: VecDeque<JobEvent>,
    pub(crate) panel: Panel,
    pub(crate) stopping: Stopping,
    /// The current problem with the connection to the gate, if any.
    pub connection_problem: Option<String>,
}

impl State {
    /// The state before the first view arrives.
    pub fn new(interrupt: Interrupt, context: RunContext) -> Self {
        Self { interrupt, context, ..Self::default() }
    }

    /// Records a new live view.
    pub fn on_view(&mut self, view: LiveView) {
        self.connection_problem = None;
        self.history.push_back(ChartSample {
            at_ms: view.elapsed_ms.saturating_sub(view.load_started_ms),
            in_flight: u32::try_from(view.in_flight).unwrap_or(u32::MAX).into(),
            request_rate: view.request_rate,
            error_rate: view.current.map_or(0.0, |now| now.error_rate()),
            p95_us: view.recent.last().map_or(0.0, |(_, _, p95)| *p95),
        });
        if self.history.len() > SAMPLES_MAX {
            let mut is_kept = false;
            self.history.retain(|_| {
                is_kept = !is_kept;
                is_kept
            });
        }

        let destination = if self.is_paused { &mut self.pending_view } else { &mut self.view };
        *destination = Some(view);
    }

    /// Records an event; `at_ms` is its job time.
    pub fn on_event(&mut self, at_ms: u64, text: String) {
        if self.events.len() >= EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(JobEvent { at_ms, text });
    }

    /// Handles a key, and returns the command that it triggers, if any.
    pub fn on_key(&mut self, key: KeyEvent) -> Option<Command> {
        // In raw mode, Ctrl-C arrives as a key instead of a signal.
        if key.code == KeyCode::Char('c') && key.modifiers.contains(KeyModifiers::CONTROL) {
            return Some(self.interrupt());
        }
        if self.stopping == Stopping::Confirming {
            return self.on_prompt_key(key.code);
        }

        let can_change_load = self.stopping == Stopping::No;
        match key.code {
            KeyCode::Char('q') => self.on_quit_key(),
            // This key is uppercase, so that a user who only wants to pause the display does not
            // pause the load.
            KeyCode::Char('P') if can_change_load => {
                Some(Command::Pause(!self.newest_view()?.paused))
            }
            KeyCode::Char('+') if can_change_load => self.scale_command(1),
            KeyCode::Char('-') if can_change_load => self.scale_command(-1),
            other => {
                self.on_display_key(other);
                None
            }
        }
    }

    /// Opens the confirmation prompt. During a stop, `q` can only detach: it takes an interrupt to
    /// cut a graceful stop short.
    fn on_quit_key(&mut self) -> Option<Command> {
        if self.stopping == Stopping::No {
            self.stopping = Stopping::Confirming;
            return None;
        }
        match self.interrupt {
            Interrupt::Stops => None,
            Interrupt::Detaches => Some(Command::Detach),
        }
    }

    /// Handles the keys that change only what is shown.
    fn on_display_key(&mut self, key: KeyCode) {
        match key {
            KeyCode::Char('d') => self.toggle_panel(Panel::Details),
            KeyCode::Char('e') => self.toggle_panel(Panel::Errors),
            KeyCode::Char('?' | 'h') => self.toggle_panel(Panel::Help),
            KeyCode::Esc => self.panel = Panel::Steps,
            KeyCode::Char('p') => {
                self.is_paused = !self.is_paused;
                if let Some(newest) = self.pending_view.take() {
                    self.view = Some(newest);
                }
            }
            _ => {}
        }
    }

    /// Handles a key at the confirmation prompt that `q` opens.
    fn on_prompt_key(&mut self, key: KeyCode) -> Option<Command> {
        match (self.interrupt, key) {
            (Interrupt::Stops, KeyCode::Char('y' | 'Y' | 'q') | KeyCode::Enter)
            | (Interrupt::Detaches, KeyCode::Char('s' | 'S')) => Some(self.stop()),
            (Interrupt::Detaches, KeyCode::Char('d' | 'D' | 'q') | KeyCode::Enter) => {
                Some(Command::Detach)
            }
            _ => {
                self.stopping = Stopping::No;
                None
            }
        }
    }

    /// Handles an interrupt, and returns the command that it triggers.
    pub fn interrupt(&mut self) -> Command {
        match self.interrupt {
            Interrupt::Stops => self.stop(),
            Interrupt::Detaches => Command::Detach,
        }
    }

    /// Requests a graceful stop, or an immediate one if the job is already stopping.
    fn stop(&mut self) -> Command {
        let now = matches!(self.stopping, Stopping::Gracefully | Stopping::AtOnce);
        self.stopping = if now { Stopping::AtOnce } else { Stopping::Gracefully };
        Command::Stop { now }
    }

    /// The command that changes each scalable load by `tenths` tenths of its maximum. Returns
    /// `None` if no load can change in that direction.
    fn scale_command(&self, tenths: i64) -> Option<Command> {
        let mut changes = Vec::new();
        for scale in &self.newest_view()?.scales {
            let Some(current) = scale.amount.map(i64::from) else { continue };
            let maximum = i64::from(scale.most);
            let tenth = (maximum / 10).max(1);

            let next = (current + tenths * tenth).clamp(0, maximum);
            if next != current {
                // The amount is a number of VUs, or a percentage of the planned arrival rate.
                let unit = if scale.is_users { "" } else { "%" };
                changes.push((scale.workflow.clone(), format!("{next}{unit}")));
            }
        }
        if changes.is_empty() { None } else { Some(Command::Scale(changes)) }
    }

    /// Commands depend on the current state of the job, even if the display is paused.
    fn newest_view(&self) -> Option<&LiveView> {
        self.pending_view.as_ref().or(self.view.as_ref())
    }

    fn toggle_panel(&mut self, panel: Panel) {
        self.panel = if self.panel == panel { Panel::Steps } else { panel };
    }
}

#[cfg(test)]
mod tests;
