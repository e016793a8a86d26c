//! What a command shows when a script's test has ended.

use hyperscale_k6::{Dialect, Script};
use hyperscale_report::{headline, summary_warnings};
use hyperscale_results::{Conclusion, JobResult, plain};
use hyperscale_runner::exit::Failure;
use hyperscale_runner::frontend::ShownRun;

use super::summary::{self, report_exceptions, report_marked_failures};
use crate::console::print::say;
use crate::console::summary::print_summary;

/// `hyperscale k6` shows only k6's summary. The other commands show Hyperscale's summary, and
/// k6's only on request.
pub(crate) fn show(script: &Script, run: &ShownRun<'_>) -> Result<(), Failure> {
    let result = run.result;
    match script.settings.dialect {
        // `handleSummary()` may write data for another program to standard output.
        Dialect::Own => print_summary(run, run.viewing.is_stdout_taken || script.has_summary())?,
        Dialect::K6 => report_exceptions(result),
    }

    report_marked_failures(result);
    let k6_summary = summary::show(script, result, run.viewing.is_colorless)?;
    if script.settings.dialect == Dialect::K6 {
        log_caveats(result, script.settings.is_local, &k6_summary.unwrap_or_default());
    }
    Ok(())
}

/// Logs what k6's summary lacks: why the metrics may mislead, and why the test did not pass.
fn log_caveats(result: &JobResult, is_local: bool, k6_summary: &str) {
    let conclusion = last_line(result);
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
fn last_line(result: &JobResult) -> Option<String> {
    let metrics = metrics_with_failed_thresholds(result);
    match result.summary.conclusion() {
        _ if result.summary.accepted_by().is_some() => {
            Some(format!("warning: {}", headline(&result.summary)))
        }
        // A script that marks its test as failed has already logged the reason.
        Conclusion::Passed | Conclusion::Finished | Conclusion::MarkedFailed => None,
        // Pipelines search logs for these words.
        Conclusion::Failed if !metrics.is_empty() => {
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
