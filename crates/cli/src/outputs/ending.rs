//! The end of a test on the command line: its summaries, its files, and its exit code.

use hyperscale_k6::{Dialect, Script};
use hyperscale_report::{headline, summary_warnings};
use hyperscale_results::{JobResult, plain};

use crate::console::print::{ProgressStyle, say};
use crate::exit::{Exit, Failure};
use crate::flags::outputs::OutputArgs;
use crate::k6;
use crate::outputs::files::{Out, SummaryView};
use crate::outputs::{files, row_files, screenshots};

#[derive(Debug, Clone, Copy)]
pub(crate) struct ViewOptions {
    pub(crate) display: ProgressStyle,
    pub(crate) is_colorless: bool,
    /// Whether standard output is reserved for a file of the whole suite.
    pub(crate) is_stdout_taken: bool,
}

impl From<&OutputArgs> for ViewOptions {
    fn from(args: &OutputArgs) -> Self {
        Self { display: args.display(), is_colorless: args.is_colorless(), is_stdout_taken: false }
    }
}

/// Shows a result and writes its files. `results_command` is the command that shows it again,
/// without the job ID. It is `None` if no history stores the result.
pub(crate) fn show(
    script: Option<&Script>,
    result: &JobResult,
    outs: &[Out],
    viewing: ViewOptions,
    results_command: Option<&str>,
) -> Result<Exit, Failure> {
    // The screenshots that a cluster has returned are written below the working directory. Errors
    // are only printed.
    screenshots::write_all(result);

    let view = SummaryView {
        no_color: viewing.is_colorless,
        is_stdout_taken: viewing.is_stdout_taken,
        results_command,
    };
    // `script` is a k6 script. Its dialect is `K6` if it must behave exactly as in k6, and `Own` if
    // it has the messages and exit codes of `hyperscale run`.
    let shown = match script {
        None => files::write_and_show(outs, result, view),
        Some(script) => match script.settings.dialect {
            Dialect::Own => show_both_summaries(script, result, outs, view),
            Dialect::K6 => show_as_k6(script, result, outs, view.no_color),
        },
    };

    // The rows are written even if another output has failed. Only one error can be returned.
    // Rows are the values of `save` steps and the entries in the log of failed requests.
    let written = row_files::write(outs, result, results_command);
    if let (Err(_), Err(failure)) = (&shown, &written) {
        say(&format!("error: {failure}"));
    }
    let exit = shown?;
    written.map(|()| exit)
}

/// Ends a script as `hyperscale run` does: with Hyperscale's summary, and then k6's or the script's
/// own.
fn show_both_summaries(
    script: &Script,
    result: &JobResult,
    outs: &[Out],
    mut view: SummaryView<'_>,
) -> Result<Exit, Failure> {
    // `handleSummary()` may write data for another program to standard output.
    view.is_stdout_taken |= script.has_summary();
    let exit = files::write_and_show(outs, result, view)?;

    k6::report_marked_failures(result);
    k6::show_summary(script, result, view.no_color)?;
    Ok(exit)
}

/// Ends a script as k6 does: with only k6's summary, and with k6's exit code.
fn show_as_k6(
    script: &Script,
    result: &JobResult,
    outs: &[Out],
    no_color: bool,
) -> Result<Exit, Failure> {
    files::write(outs, result)?;
    k6::report_exceptions(result);
    let is_marked_failed = k6::report_marked_failures(result);
    let k6_summary = k6::show_summary(script, result, no_color)?;

    // `accepted_by` is set if k6 would pass a run that is inconclusive to Hyperscale.
    let summary = &result.summary;
    let exit = if summary.accepted_by().is_some() { Exit::Passed } else { files::exit_of(summary) };
    log_caveats(result, exit, script.settings.is_local, &k6_summary.unwrap_or_default());

    // k6 evaluates thresholds last, so any other cause takes precedence.
    Ok(match (exit, summary.status.as_str()) {
        (Exit::ThresholdFailed, "cancelled") => Exit::Interrupted,
        (Exit::ThresholdFailed, "completed") if is_marked_failed => Exit::MarkedFailed,
        _ => exit,
    })
}

/// Logs what k6's summary lacks: why the metrics may mislead, and why the test did not pass.
fn log_caveats(result: &JobResult, exit: Exit, is_local: bool, k6_summary: &str) {
    let conclusion = conclusion(result, exit);
    let is_in_conclusion = |text: &str| conclusion.as_ref().is_some_and(|line| line.contains(text));

    for warning in summary_warnings(result) {
        // A script that ran here has already logged its own warnings.
        let is_logged = is_local && result.summary.script_warnings.contains(&warning);
        if !is_logged && !is_in_conclusion(&warning) {
            say(&format!("warning: {warning}"));
        }
    }

    for threshold in &result.summary.thresholds {
        let Some(reason) = &threshold.not_judged else { continue };
        let warning = plain(&format!("`{}` is inconclusive: {reason}", threshold.label()));
        if !k6_summary.contains(reason.as_str()) && !is_in_conclusion(&warning) {
            say(&format!("warning: {warning}"));
        }
    }

    if let Some(line) = &conclusion {
        say(line);
    }
}

/// The last line of a k6 script's log, which says why the test did not pass.
fn conclusion(result: &JobResult, exit: Exit) -> Option<String> {
    let metrics = metrics_with_failed_thresholds(result);
    match exit {
        Exit::Passed if result.summary.accepted_by().is_some() => {
            Some(format!("warning: {}", headline(&result.summary)))
        }
        // A script that marks its test as failed has already logged the reason.
        Exit::Passed | Exit::MarkedFailed => None,
        // Pipelines search logs for these words.
        Exit::ThresholdFailed if !metrics.is_empty() => {
            Some(format!("error: thresholds on metrics '{}' have been crossed", metrics.join(", ")))
        }
        _ => Some(format!("error: {}", headline(&result.summary))),
    }
}

/// Returns the sorted, distinct metrics. A script's threshold has the form `metric: condition`.
fn metrics_with_failed_thresholds(result: &JobResult) -> Vec<&str> {
    let failed = result.summary.thresholds.iter().filter(|threshold| threshold.has_failed());
    let mut metrics: Vec<&str> = failed
        .filter_map(|threshold| threshold.expression.rsplit_once(": "))
        .map(|(metric, _condition)| metric)
        .collect();
    metrics.sort_unstable();
    metrics.dedup();
    metrics
}
