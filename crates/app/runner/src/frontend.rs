//! What the program that uses this crate provides: a way to show things, and the parts of its nodes.
//!
//! Warnings arise deep within outputs and in background tasks, so the [`Program`] is installed once
//! for the whole process, like a logger.

use std::pin::Pin;
use std::sync::OnceLock;
use std::time::Duration;

use hyperscale_client::Api;
use hyperscale_k6::{Dialect, Script};
use hyperscale_model::{ClientId, JobId};
use hyperscale_node::{GateHandle, Runtimes};
use hyperscale_plan::{Capabilities, Plan};
use hyperscale_protocol::Registry;
use hyperscale_provision::UploadProgress;
use hyperscale_results::{EventRecord, JobResult, LiveView};
use hyperscale_terminal::{Command, Interrupt, RunContext};
use hyperscale_yaml::Compiled;
use tokio::net::TcpListener;

use crate::exit::Failure;

/// The interval between progress lines.
pub const LINE_EVERY: Duration = Duration::from_secs(5);

static PROGRAM: OnceLock<Program> = OnceLock::new();

/// A future that a trait object can return.
pub type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A server that runs until it fails.
pub type Server = Pin<Box<dyn Future<Output = std::io::Result<()>> + Send>>;

/// The program that runs tests with this crate.
#[derive(Clone, Copy)]
pub struct Program {
    /// Shows everything to the user.
    pub frontend: &'static dyn Frontend,
    /// The test languages of a worker in this process.
    pub runtimes: Runtimes,
    /// Its protocols.
    pub protocols: Registry,
    /// Returns what it can run.
    pub capabilities: fn() -> Capabilities,
    /// Refuses a test that it cannot run.
    pub check_worker: fn(&Compiled) -> Result<(), Failure>,
    /// Serves the API of a gate in this process, to one client with a token.
    pub serve_api: fn(TcpListener, GateHandle, ClientId, String) -> Server,
    /// Serves the live page of a job, without a token.
    pub serve_live_page: fn(TcpListener, Api, JobId) -> Server,
}

/// Shows a run to the user.
pub trait Frontend: Sync {
    /// Shows a message, such as a warning.
    fn say(&self, text: &str);

    /// Like [`Self::say`], while the progress of a job may fill the screen.
    fn log_line(&self, text: &str);

    /// Shows a failure after which the command continues, for example to clean up.
    fn say_failure(&self, failure: &Failure);

    /// Shows a result, as opposed to a message.
    fn print(&self, text: &str) -> Result<(), Failure>;

    /// The dialect in which messages name flags.
    fn dialect(&self) -> Dialect;

    /// Says what a user should know about a test before it starts.
    fn announce_test(&self, plan: &Plan);

    /// Says what a user should know before this process sends load.
    fn announce_local_load(&self);

    /// Starts to show the progress of copying the binary to the machines of a test.
    fn upload_display(
        &self,
        progress: UploadProgress,
        style: ProgressStyle,
    ) -> Box<dyn UploadDisplay>;

    /// Starts to show the progress of a job.
    fn progress_display(
        &self,
        style: ProgressStyle,
        interrupt: Interrupt,
        context: &RunContext,
    ) -> Box<dyn ProgressDisplay>;

    /// Opens the destination of what a test logs.
    fn test_console(&self, script: Option<&Script>) -> Result<Box<dyn TestConsole>, Failure>;

    /// Shows the summary of a run that has ended.
    fn show_summary(&self, run: &ShownRun<'_>) -> Result<(), Failure>;
}

/// The progress of uploads, which ends when it is dropped.
pub trait UploadDisplay {
    /// Keeps the display up to date. It never returns.
    fn keep_showing(&self) -> LocalFuture<'_, std::convert::Infallible>;

    /// Shows a message without disturbing the display.
    fn say(&self, text: &str);
}

/// The progress of a job.
pub trait ProgressDisplay {
    /// Shows an entry of the job's event log.
    fn event(&mut self, event: EventRecord);

    /// Shows the job's current metrics.
    fn view(&mut self, view: LiveView);

    /// Shows a problem that may pass, unless the display is quiet.
    fn show_error(&mut self, text: &str);

    /// Like [`Self::show_error`], but also on a quiet display.
    fn warn(&mut self, text: &str);

    /// Counts a signal, and returns what it means.
    fn interrupt(&mut self) -> Command;

    /// Redraws the display until the user gives a command. It may be dropped at any time.
    fn next_command(&mut self) -> LocalFuture<'_, Command>;
}

/// The destination of what a test logs.
pub trait TestConsole: Send {
    /// Whether it shows each request and its response.
    fn shows_exchanges(&self) -> bool;

    /// Shows a line of a workflow's log.
    fn line(&mut self, workflow: &str, text: &str);

    /// Shows a request and its response.
    fn exchange(&mut self, workflow: &str, request: &str, response: &str);
}

/// How a job is shown as it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgressStyle {
    /// Not at all.
    Quiet,
    /// A line every few seconds, and one for every event.
    Lines,
    /// The interactive full-screen view.
    Screen {
        /// Whether it uses colors.
        has_colors: bool,
    },
}

/// How a run is shown.
#[derive(Debug, Clone, Copy)]
pub struct ViewOptions {
    /// How its progress is shown.
    pub display: ProgressStyle,
    /// Whether colors are turned off.
    pub is_colorless: bool,
    /// Whether standard output has other content, so that the summary goes to standard error.
    pub is_stdout_taken: bool,
}

/// A run whose summary is due.
pub struct ShownRun<'a> {
    /// Its result, with the final verdict.
    pub result: &'a JobResult,
    /// Its k6 script, if this command has it.
    pub script: Option<&'a Script>,
    /// The files that were written, each with the name of its content.
    pub files: &'a [(&'a str, &'a std::path::Path)],
    /// Whether one of the outputs is an HTML report.
    pub has_html_report: bool,
    /// How it is shown.
    pub viewing: ViewOptions,
    /// The command that shows the result again, without the job ID; `None` if it is not stored.
    pub results_command: Option<&'a str>,
}

/// Sets the program of this process. Only the first call has an effect.
pub fn install(program: Program) {
    PROGRAM.get_or_init(|| program);
}

#[expect(clippy::expect_used, reason = "`main` installs it before anything else")]
pub(crate) fn program() -> &'static Program {
    PROGRAM.get().expect("a program must be installed before a test runs")
}

pub(crate) fn frontend() -> &'static dyn Frontend {
    program().frontend
}

/// Shows a message. Unit tests install no program, and so see none.
pub(crate) fn say(text: &str) {
    if let Some(program) = PROGRAM.get() {
        program.frontend.say(text);
    }
}

pub(crate) fn log_line(text: &str) {
    frontend().log_line(text);
}

/// Shows a result, but as a message if standard output has other content.
pub(crate) fn print(text: &str, is_stdout_taken: bool) -> Result<(), Failure> {
    if is_stdout_taken {
        say(text);
        return Ok(());
    }
    frontend().print(text)
}

/// Shows a failure after which the command continues, and returns its exit code.
pub fn report(failure: &Failure) -> crate::exit::Exit {
    if let Some(program) = PROGRAM.get() {
        program.frontend.say_failure(failure);
    }
    failure.exit()
}
