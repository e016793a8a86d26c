//! What k6 shows and writes at the end of a test.

use std::io::{IsTerminal as _, Write as _};
use std::rc::Rc;

use hyperscale_k6::{
    Dialect, HttpRequest, HttpResponse, Script, ScriptFailures, ScriptIo, SummaryOptions,
};
use hyperscale_results::{JobResult, plain};

use crate::console::k6_log::{K6Log, Level};
use crate::console::print::{print_bytes, say};
use crate::exit::{Exit, Failure};

/// Gives `handleSummary()` access to this machine's network and terminal.
struct LocalHost {
    is_insecure: bool,
}

impl ScriptIo for LocalHost {
    fn send(&self, request: HttpRequest) -> HttpResponse {
        hyperscale_k6::send(request, self.is_insecure)
    }

    fn log(&self, text: &str) {
        match K6Log::started() {
            Some(log) => log.write(Level::Info, text, &[("source", "console")]),
            None => say(&plain(text)),
        }
    }
}

/// Shows k6's summary, and writes the files that the script makes. As in k6, one of them that
/// cannot be written is reported and does not change the exit code.
///
/// Returns the text of the built-in summary, unless the script has replaced or disabled it.
pub(crate) fn show(
    script: &Script,
    result: &JobResult,
    is_colorless: bool,
) -> Result<Option<String>, Failure> {
    let failed = |why: String| Failure::new(Exit::ScriptFailed, why);
    let settings = &script.settings;
    let mode = settings.text("summaryMode");
    let is_off = settings.is_on("noSummary") || mode == Some("disabled");
    if let Some(path) = settings.text("summaryExport") {
        let export =
            || write(path, hyperscale_k6::export(result, script).map_err(failed)?.as_bytes());
        match settings.dialect {
            Dialect::Own => export()?,
            Dialect::K6 if is_off => {
                say(&format!("warning: without a summary, {path} is not written"))
            }
            Dialect::K6 => export().unwrap_or_else(|failure| say(&format!("error: {failure}"))),
        }
    }
    if is_off {
        return Ok(None);
    }
    let host = LocalHost { is_insecure: script.is_insecure() };
    let handled = hyperscale_k6::handle_summary(script, result, Rc::new(host));
    let handled = handled.unwrap_or_else(|why| {
        say(&format!("error: handleSummary() failed, so here is the usual summary: {why}"));
        None
    });
    let Some(files) = handled else {
        let is_colorless = is_colorless || settings.is_on("noColor");
        let has_colors = !is_colorless && std::io::stdout().is_terminal();
        let options = SummaryOptions { is_full: mode == Some("full"), has_colors };
        let text = hyperscale_k6::text_summary(result, Some(script), &options).map_err(failed)?;
        return print_bytes(format!("\n{text}").as_bytes()).map(|()| Some(text));
    };
    for (path, bytes) in &files {
        match path.as_str() {
            "stdout" => print_bytes(bytes)?,
            "stderr" => drop(std::io::stderr().write_all(bytes)),
            path => write(path, bytes).unwrap_or_else(|failure| say(&format!("error: {failure}"))),
        }
    }
    Ok(None)
}

/// Prints each distinct exception of a script once, for output without Hyperscale's own summary.
pub(crate) fn report_exceptions(result: &JobResult) {
    for (error, count) in &ScriptFailures::of(result).errors {
        let times = if *count == 1 { "once".to_owned() } else { format!("{count} times") };
        say(&format!("the script threw {times}: {}", plain(error)));
    }
}

/// Prints the reasons why a script marked the test as failed, and returns whether it did.
pub(crate) fn report_marked_failures(result: &JobResult) -> bool {
    let reasons = ScriptFailures::of(result).fails;
    for why in &reasons {
        say(&format!("the script marked the test as failed: {}", plain(why)));
    }
    !reasons.is_empty()
}

fn write(path: &str, bytes: &[u8]) -> Result<(), Failure> {
    std::fs::write(path, bytes)
        .map_err(|error| Failure::caused(Exit::Io, &format!("cannot write {path}"), &error))
}
