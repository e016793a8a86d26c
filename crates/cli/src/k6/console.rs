//! The log of a running test: script output, `log` steps, and the requests of `httpDebug`.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use hyperscale_k6::{Dialect, HttpDebug, Script};
use hyperscale_plan::Secrets;
use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::frontend::TestConsole;
use hyperscale_system::files::OutputFile;
use hyperscale_terminal::Log;

use crate::console::k6_log::{K6Log, Level};
use crate::console::print::{for_terminal, say};

/// The destination of a test's log lines.
#[derive(Debug, Default)]
pub(crate) struct Console {
    /// The file of `--console-output`.
    file: Option<File>,
    http_debug: Option<HttpDebug>,
    /// The number of logged requests, which is also the ID of the latest one.
    requests: u64,
}

impl Console {
    /// Opens the console of a script. Only in k6's dialect is an existing file appended to.
    pub(crate) fn of(script: &Script) -> Result<Self, Failure> {
        let open = |path: &str| {
            let output = OutputFile::claimed(Path::new(path))?;
            let (file, exit) = match script.settings.dialect {
                Dialect::Own => (output.create(), Exit::Io),
                Dialect::K6 => (output.append(), Exit::Usage),
            };
            file.map_err(|error| Failure::caused(exit, &format!("cannot write {path}"), &error))
        };
        let file = script.settings.text("consoleOutput").map(open).transpose()?;
        Ok(Self { file, http_debug: script.http_debug(), requests: 0 })
    }

    /// Opens the file of `--console-output` again, for lines that are logged after the load.
    pub(super) fn appending_to(path: &str) -> Result<Self, Failure> {
        let file = OutputFile::claimed(Path::new(path))?
            .append()
            .map_err(|error| Failure::caused(Exit::Io, &format!("cannot write {path}"), &error))?;
        Ok(Self { file: Some(file), ..Self::default() })
    }
}

impl TestConsole for Console {
    fn shows_exchanges(&self) -> bool {
        self.http_debug.is_some()
    }

    /// Logs a line to the file of `--console-output`. Without that file, or once a write to it has
    /// failed, lines go to the command's own log.
    fn line(&mut self, workflow: &str, text: &str) {
        let (level, message) = Level::split_prefix(text);
        if let Some(file) = &mut self.file {
            let line = match K6Log::started() {
                Some(log) => log.line(level, message, &[]),
                None => plain(text) + "\n",
            };
            let Err(error) = file.write_all(line.as_bytes()) else { return };
            say(&format!("warning: cannot write to the file of --console-output: {error}"));
            self.file = None;
        }

        match K6Log::started() {
            Some(log) => log.write(level, message, &[("source", "console")]),
            None => show(workflow, &plain(text)),
        }
    }

    /// Logs a request with its response, which is empty if there was none.
    fn exchange(&mut self, workflow: &str, request: &str, response: &str) {
        self.requests += 1;
        let id = self.requests.to_string();
        for (title, text) in [("Request", request), ("Response", response)] {
            if text.is_empty() {
                continue;
            }

            let (head, body) = text.split_once("\r\n\r\n").unwrap_or((text.trim_end(), ""));
            let body = if self.http_debug == Some(HttpDebug::Full) { body } else { "" };
            let message = format!("{title}:\n{}\n\n{body}\n", head.replace("\r\n", "\n"));
            let fields =
                [("request_id", id.as_str()), ("scenario", workflow), ("source", "http-debug")];
            match K6Log::started() {
                Some(log) => log.write(Level::Info, &message, &fields),
                None => show(workflow, &for_terminal(message.trim_end())),
            }
        }
    }
}

/// Writes the line in one call, because other threads write there too. The full-screen view buffers
/// it until it closes.
fn show(workflow: &str, text: &str) {
    // If standard error is closed, the error cannot be reported.
    drop(Log.write_all(format!("log {workflow}: {text}\n").as_bytes()));
}

/// Shows what the functions of `SharedArray`s have logged while the script was compiled.
pub(super) fn show_log_of_arrays(script: &Script, secrets: &Secrets) {
    let mut console = Console::default();
    for (level, text) in script.log_of_arrays() {
        let prefix = match level {
            hyperscale_k6::Level::Error => "error: ",
            hyperscale_k6::Level::Warn => "warning: ",
            _ if K6Log::started().is_some() => "info: ",
            _ => "",
        };
        console.line("init", &format!("{prefix}{}", secrets.mask(text)));
    }
}
