//! What k6 shows and writes at the end of a test.

use std::io::{IsTerminal as _, Write as _};
use std::path::Path;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};

use hyperscale_k6::{
    Dialect, HttpRequest, HttpResponse, Script, ScriptFailures, ScriptIo, SummaryOptions,
};
use hyperscale_model::JobId;
use hyperscale_results::{JobResult, plain};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::frontend::TestConsole as _;
use hyperscale_system::files::{OutputFile, Readers};

use super::console::Console;
use crate::console::k6_log::{K6Log, Level};
use crate::console::print::{print_bytes, say};

/// Gives `handleSummary()` access to this machine's network and terminal.
struct LocalHost {
    is_insecure: bool,
    /// The path of `--console-output`.
    console_file: Option<String>,
}

impl ScriptIo for LocalHost {
    fn send(&self, request: HttpRequest) -> HttpResponse {
        hyperscale_k6::send(request, self.is_insecure)
    }

    fn log(&self, text: &str) {
        if let Some(path) = &self.console_file {
            match Console::appending_to(path) {
                Ok(mut console) => {
                    // The prefix keeps a text such as "error: none" from being read as a level.
                    let prefix = if K6Log::started().is_some() { "info: " } else { "" };
                    return console.line("handleSummary", &format!("{prefix}{text}"));
                }
                Err(failure) => log_failure(failure),
            }
        }

        match K6Log::started() {
            Some(log) => log.write(Level::Info, text, &[("source", "console")]),
            None => say(&plain(text)),
        }
    }
}

/// Shows k6's summary, or writes what the script's `handleSummary()` returns instead.
///
/// Returns the text of the built-in summary, unless the script has replaced or disabled it. The
/// caller uses that text to avoid repeating its warnings.
pub(crate) fn show(
    script: &Script,
    result: &JobResult,
    is_colorless: bool,
) -> Result<Option<String>, Failure> {
    let settings = &script.settings;
    let is_disabled =
        settings.is_on("noSummary") || settings.text("summaryMode") == Some("disabled");

    // In k6, the export is part of the summary, and its failure does not change the exit code.
    if let Some(path) = settings.text("summaryExport") {
        // With the dialect `K6`, the command must behave as k6 does. With `Own`, it has the
        // messages and exit codes of `hyperscale run`.
        match settings.dialect {
            Dialect::Own => export(script, result, path)?,
            Dialect::K6 if is_disabled => {
                say(&format!("warning: without a summary, {path} is not written"))
            }
            Dialect::K6 => export(script, result, path).unwrap_or_else(log_failure),
        }
    }
    if is_disabled {
        return Ok(None);
    }

    let host = LocalHost {
        is_insecure: script.is_insecure(),
        console_file: settings.text("consoleOutput").map(str::to_owned),
    };
    match hyperscale_k6::handle_summary(script, result, Rc::new(host)) {
        Ok(Some(files)) => {
            write_custom_summary(&files, result.summary.job)?;
            return Ok(None);
        }
        // The script has no `handleSummary()`, or that function has returned nothing.
        Ok(None) if settings.dialect == Dialect::Own && !is_requested(script) => return Ok(None),
        Ok(None) => {}
        Err(error) => {
            say(&format!("error: handleSummary() failed, so here is the usual summary: {error}"))
        }
    }
    print_built_in_summary(script, result, is_colorless).map(Some)
}

/// Whether the user has asked for k6's summary, which Hyperscale's own commands otherwise leave out.
fn is_requested(script: &Script) -> bool {
    script.settings.text("summaryMode").is_some()
}

/// Writes the file of `--summary-export`.
fn export(script: &Script, result: &JobResult, path: &str) -> Result<(), Failure> {
    let json = hyperscale_k6::export(result, script)
        .map_err(|error| Failure::new(Exit::ScriptFailed, error.to_string()))?;
    write(&OutputFile::claimed(Path::new(path))?, json.as_bytes())
}

/// Writes what `handleSummary()` has returned. As in k6, a file that cannot be written does not
/// change the exit code.
///
/// The paths are not known before the load. One that is an input or another output fails the
/// command, and its content goes to a file beside it.
fn write_custom_summary(entries: &[(String, Vec<u8>)], job: JobId) -> Result<(), Failure> {
    // The files stay claimed, so that a later script of a suite cannot replace them.
    static CLAIMS: Mutex<Vec<OutputFile>> = Mutex::new(Vec::new());

    let mut refusals = Vec::new();
    for (destination, bytes) in entries {
        match destination.as_str() {
            "stdout" => print_bytes(bytes)?,
            "stderr" => drop(std::io::stderr().write_all(bytes)),
            name => {
                let path = Path::new(name);
                let file =
                    match OutputFile::claim(path, &format!("`{name}` of handleSummary() in {job}"))
                    {
                        Ok(file) => file,
                        Err(refusal) => {
                            let beside = OutputFile::beside(path, &job.to_string())?;
                            refusals.push(format!(
                                "{refusal}; for now, it is in {}",
                                beside.path().display()
                            ));
                            beside
                        }
                    };
                write(&file, bytes).unwrap_or_else(log_failure);
                CLAIMS.lock().unwrap_or_else(PoisonError::into_inner).push(file);
            }
        }
    }

    if refusals.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Io, refusals.join("\n"))) }
}

fn print_built_in_summary(
    script: &Script,
    result: &JobResult,
    is_colorless: bool,
) -> Result<String, Failure> {
    let is_colorless = is_colorless || script.settings.is_on("noColor");
    let options = SummaryOptions {
        is_full: script.settings.text("summaryMode") == Some("full"),
        has_colors: !is_colorless && std::io::stdout().is_terminal(),
    };

    let text = hyperscale_k6::text_summary(result, Some(script), &options)
        .map_err(|error| Failure::new(Exit::ScriptFailed, error.to_string()))?;
    print_bytes(format!("\n{text}").as_bytes())?;
    Ok(text)
}

fn log_failure(failure: Failure) {
    say(&format!("error: {failure}"));
}

/// Prints each distinct exception of a script once, for output without Hyperscale's own summary.
pub(crate) fn report_exceptions(result: &JobResult) {
    for (error, count) in &ScriptFailures::of(result).errors {
        let times = if *count == 1 { "once".to_owned() } else { format!("{count} times") };
        say(&format!("the script threw {times}: {}", plain(error)));
    }
}

/// Prints the reasons why a script marked the test as failed.
pub(crate) fn report_marked_failures(result: &JobResult) {
    for why in &ScriptFailures::of(result).fails {
        say(&format!("the script marked the test as failed: {}", plain(why)));
    }
}

fn write(file: &OutputFile, bytes: &[u8]) -> Result<(), Failure> {
    file.replace(bytes, Readers::Usual).map_err(|error| Failure::cannot_write(file.path(), &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_of_handle_summary_is_appended_to_the_console_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "iteration\n").unwrap();
        let console_file = Some(file.path().display().to_string());

        LocalHost { is_insecure: false, console_file }.log("summary");

        let text = std::fs::read_to_string(file.path()).unwrap();
        assert!(text.starts_with("iteration\n") && text.ends_with("summary\n"), "{text}");
    }
}
