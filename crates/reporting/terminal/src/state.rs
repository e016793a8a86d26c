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
    /// Datacenters, workflows, gaps, generator.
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
    /// In µs.
    pub(crate) p95: f64,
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
    pub(super) held: Option<LiveView>,
    pub(crate) is_paused: bool,
    /// The whole job so far, for the charts of a large terminal.
    pub(crate) history: VecDeque<ChartSample>,
    /// Job time and text, the latest last.
    pub(crate) events: VecDeque<(u64, String)>,
    pub(crate) panel: Panel,
    pub(crate) stopping: Stopping,
    /// The current problem with the connection to the gate, if any.
    pub trouble: Option<String>,
}

impl State {
    /// The state before the first view arrives.
    pub fn new(interrupt: Interrupt, context: RunContext) -> Self {
        Self { interrupt, context, ..Self::default() }
    }

    /// Records a new live view.
    pub fn on_view(&mut self, view: LiveView) {
        self.trouble = None;
        self.history.push_back(ChartSample {
            at_ms: view.elapsed_ms,
            request_rate: view.request_rate,
            p95: view.recent.last().map_or(0.0, |(_, _, p95)| *p95),
        });
        if self.history.len() > SAMPLES_MAX {
            let mut is_kept = false;
            self.history.retain(|_| {
                is_kept = !is_kept;
                is_kept
            });
        }
        let shown = if self.is_paused { &mut self.held } else { &mut self.view };
        *shown = Some(view);
    }

    /// Records an event; `at_ms` is its job time.
    pub fn on_event(&mut self, at_ms: u64, text: String) {
        if self.events.len() >= EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back((at_ms, text));
    }

    /// Handles a key, and returns the command that it triggers, if any.
    pub fn on_key(&mut self, key: KeyEvent) -> Option<Command> {
        let is_control = key.modifiers.contains(KeyModifiers::CONTROL);
        match (key.code, self.stopping) {
            (KeyCode::Char('c'), _) if is_control => return Some(self.interrupt()),
            (_, Stopping::Confirming) => return self.on_prompt_key(key.code),
            (KeyCode::Char('q'), Stopping::No) => self.stopping = Stopping::Confirming,
            (KeyCode::Char('q'), _) if self.interrupt == Interrupt::Detaches => {
                return Some(Command::Detach);
            }
            (KeyCode::Char('d'), _) => self.toggle(Panel::Details),
            (KeyCode::Char('e'), _) => self.toggle(Panel::Errors),
            (KeyCode::Char('?' | 'h'), _) => self.toggle(Panel::Help),
            (KeyCode::Esc, _) => self.panel = Panel::Steps,
            // Uppercase, so that a user who only wants to pause the display does not pause the
            // load.
            (KeyCode::Char('P'), Stopping::No) => {
                let view = self.held.as_ref().or(self.view.as_ref())?;
                return Some(Command::Pause(!view.paused));
            }
            (KeyCode::Char('+'), Stopping::No) => return self.scale(1),
            (KeyCode::Char('-'), Stopping::No) => return self.scale(-1),
            (KeyCode::Char('p'), _) => {
                self.is_paused = !self.is_paused;
                if let Some(held) = self.held.take() {
                    self.view = Some(held);
                }
            }
            _ => {}
        }
        None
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

    /// Changes each scalable load by `tenths` tenths of its maximum.
    fn scale(&self, tenths: i64) -> Option<Command> {
        let view = self.held.as_ref().or(self.view.as_ref())?;
        let scaled = view.scales.iter().filter_map(|scale| {
            let (amount, most) = (i64::from(scale.amount?), i64::from(scale.most));
            let step = (most / 10).max(1);
            let next = (amount + tenths * step).clamp(0, most);
            let unit = if scale.is_users { "" } else { "%" };
            (next != amount).then(|| (scale.workflow.clone(), format!("{next}{unit}")))
        });
        let scaled: Vec<(String, String)> = scaled.collect();
        (!scaled.is_empty()).then_some(Command::Scale(scaled))
    }

    fn toggle(&mut self, panel: Panel) {
        self.panel = if self.panel == panel { Panel::Steps } else { panel };
    }
}

#[cfg(test)]
mod tests;
