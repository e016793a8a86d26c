//! The live terminal display of a running job.
//!
//! The caller feeds the job's metrics, its events, and the user's keys into a [`State`], and shows
//! that state on a [`Screen`]. A key may result in a [`Command`], which the caller carries out:
//! this crate never contacts the job. [`Log`] delays log lines while they would garble the display.
//!
//! Rendering is a pure function of a [`State`] (`draw`), and so is key handling
//! ([`State::on_key`]). This file owns the device: raw mode, the alternate screen, and the
//! keyboard. It restores the terminal on every exit path: in `Drop`, and in a panic hook.

mod draw;
mod log;
mod state;

use std::io::{IsTerminal as _, Stderr};
use std::mem::ManuallyDrop;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use hyperscale_system::console::{IgnoredMouse, supports_full_screen};
use ratatui_core::style::Color;
use ratatui_core::terminal::Terminal;
use ratatui_crossterm::CrosstermBackend;
use ratatui_crossterm::crossterm::cursor::Show;
use ratatui_crossterm::crossterm::event::{self, Event, KeyEvent, KeyEventKind};
use ratatui_crossterm::crossterm::execute;
use ratatui_crossterm::crossterm::terminal::{
    Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode,
};
use tokio::sync::mpsc;

use draw::draw;
pub use log::Log;
pub use state::{Command, Interrupt, RunContext, State};

/// Interval at which the keyboard thread checks whether to exit, which bounds the time to close.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of queued keys. Only a key that is held down fills the queue.
const KEYS_MAX: usize = 64;

/// Whether the process runs in an interactive terminal that supports the live display.
pub fn is_interactive() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let is_terminal = std::io::stderr().is_terminal() && std::io::stdout().is_terminal();
    is_terminal && supports_full_screen() && !is_set("CI")
}

/// An input from the terminal.
#[derive(Debug, Clone, Copy)]
pub enum TerminalInput {
    /// A key was pressed.
    Key(KeyEvent),
    /// The terminal was resized.
    Resized,
}

/// The terminal in full-screen mode. Dropping it restores the terminal.
pub struct Screen {
    /// Never dropped, because its `Drop` prints and so panics if the terminal is closed.
    /// [`restore_terminal`] shows the cursor again.
    terminal: ManuallyDrop<Terminal<CrosstermBackend<Stderr>>>,
    has_colors: bool,
    keys: mpsc::Receiver<TerminalInput>,
    /// Tells the keyboard thread to end.
    stop: Arc<AtomicBool>,
    /// Disconnects when the keyboard thread ends; nothing is ever sent.
    ended: std::sync::mpsc::Receiver<()>,
    _mouse: IgnoredMouse,
}

impl Screen {
    /// Takes over the terminal until the result is dropped.
    ///
    /// # Errors
    ///
    /// If the terminal refuses raw mode or cannot be written.
    pub fn open(has_colors: bool) -> std::io::Result<Self> {
        restore_on_panic();
        enable_raw_mode()?;
        // From here on, the terminal must be restored even if a later step fails.
        let opened = Self::on_raw_terminal(has_colors);
        if opened.is_err() {
            restore_terminal();
        }
        opened
    }

    fn on_raw_terminal(has_colors: bool) -> std::io::Result<Self> {
        log::start_buffering();

        // Avoid the backend's `clear`: it queries the cursor position, and some terminals never
        // respond.
        execute!(std::io::stderr(), EnterAlternateScreen, Clear(ClearType::All))?;
        let terminal = Terminal::new(CrosstermBackend::new(std::io::stderr()))?;
        let terminal = ManuallyDrop::new(terminal);

        // Reading the keyboard blocks, so it gets a thread of its own.
        let (sender, keys) = mpsc::channel(KEYS_MAX);
        let stop = Arc::new(AtomicBool::new(false));
        let thread_stop = Arc::clone(&stop);
        let (alive, ended) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new().name("keyboard".to_owned()).spawn(move || {
            read_keys(&sender, &thread_stop);
            drop(alive);
        })?;
        Ok(Self { terminal, has_colors, keys, stop, ended, _mouse: IgnoredMouse::start() })
    }

    /// Waits for the next input. Never returns once the keyboard thread has ended.
    pub async fn next_input(&mut self) -> TerminalInput {
        match self.keys.recv().await {
            Some(input) => input,
            None => std::future::pending().await,
        }
    }

    /// Draws a state.
    ///
    /// # Errors
    ///
    /// If the terminal is closed.
    pub fn show(&mut self, state: &State) -> std::io::Result<()> {
        self.terminal
            .draw(|frame| {
                draw(frame, state);
                if !self.has_colors {
                    let area = frame.area();
                    frame.buffer_mut().set_style(area, (Color::Reset, Color::Reset));
                }
            })
            .map(|_completed| ())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        // Wait with a timeout: if the terminal closes while crossterm polls it, the poll never
        // returns. That thread then ends with the process.
        if self.ended.recv_timeout(2 * POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            tracing::debug!("the keyboard's thread hangs: the terminal is gone");
        }
        restore_terminal();
    }
}

fn read_keys(sender: &mpsc::Sender<TerminalInput>, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        let input = match event::poll(POLL_INTERVAL) {
            Ok(false) => continue,
            Ok(true) => match event::read() {
                Ok(Event::Key(key)) if key.kind != KeyEventKind::Release => TerminalInput::Key(key),
                Ok(Event::Resize(..)) => TerminalInput::Resized,
                Ok(_) => continue,
                Err(_) => return,
            },
            // The terminal is closed; signals can still stop the test.
            Err(_) => return,
        };
        // A full queue drops the key: blocking here would keep the thread from ending.
        if let Err(mpsc::error::TrySendError::Closed(_)) = sender.try_send(input) {
            return;
        }
    }
}

/// Ignores errors, because a closed terminal cannot be restored.
fn restore_terminal() {
    drop(execute!(std::io::stderr(), LeaveAlternateScreen, Show));
    drop(disable_raw_mode());
    log::stop_buffering();
}

fn restore_on_panic() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            restore_terminal();
            previous_hook(panic);
        }));
    });
}
