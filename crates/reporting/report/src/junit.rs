//! The verdict of a job as JUnit XML, for CI systems.

use std::fmt::Write as _;

use crate::headline::{headline, unjudged_text};
use crate::threshold_value;
use crate::view::notes::notes;
use crate::view::warnings::summary_warnings;
use hyperscale_charset::markup::Escaping;
use hyperscale_model::Verdict;
use hyperscale_results::{JobResult, ThresholdView, count, share};

/// Thresholds and checks as test cases. The file has a failure or an error exactly if the job did
/// not succeed: a job that did not complete or is inconclusive is an error, and only a job that
/// failed has failures, which are its failed thresholds and the checks that ever failed.
#[must_use]
pub fn junit(result: &JobResult) -> String {
    document(&[of_result(result)])
}

/// A `testsuite` element, with its totals.
#[derive(Default)]
pub(crate) struct TestSuite {
    text: String,
    tests: usize,
    failures: usize,
    errors: usize,
    millis: u64,
}

#[expect(clippy::cast_precision_loss, reason = "seconds")]
pub(crate) fn document(suites: &[TestSuite]) -> String {
    let sum = |of: fn(&TestSuite) -> usize| suites.iter().map(of).sum::<usize>();
    let (tests, failures, errors) =
        (sum(|it| it.tests), sum(|it| it.failures), sum(|it| it.errors));
    let seconds = suites.iter().map(|it| it.millis).sum::<u64>() as f64 / 1e3;
    let text: String = suites.iter().map(|it| it.text.as_str()).collect();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites tests=\"{tests}\" \
         failures=\"{failures}\" errors=\"{errors}\" time=\"{seconds}\">\n{text}</testsuites>\n"
    )
}

pub(crate) fn of_result(result: &JobResult) -> TestSuite {
    let mut suite = TestSuite::default();
    match write_suite(&mut suite, result) {
        Ok(()) => suite,
        Err(_) => unreachable!("text takes whatever is written to it"),
    }
}

/// The element of a test that could not run, or whose outputs failed.
pub(crate) fn of_error(file: &str, error: &str) -> TestSuite {
    let (name, message) = (escape(file), escape(error));
    let text = format!(
        "  <testsuite name=\"{name}\" tests=\"1\" failures=\"0\" errors=\"1\" skipped=\"0\" time=\"0\">\n    \
         <testcase classname=\"{name}\" name=\"job\"><error type=\"error\" message=\"{message}\">\
         {message}</error></testcase>\n  </testsuite>\n"
    );
    TestSuite { text, tests: 1, errors: 1, ..TestSuite::default() }
}

/// The element of a file or a subfolder that a suite has left out.
pub(crate) fn of_skipped(path: &str, reason: &str) -> TestSuite {
    let name = escape(path);
    let message = escape(reason);
    let text = format!(
        "  <testsuite name=\"{name}\" tests=\"1\" failures=\"0\" errors=\"0\" skipped=\"1\" time=\"0\">\n    \
         <testcase classname=\"{name}\" name=\"job\"><skipped message=\"{message}\"/>\
         </testcase>\n  </testsuite>\n"
    );
    TestSuite { text, tests: 1, ..TestSuite::default() }
}

/// Outcome of a threshold's test case.
struct Case {
    /// Name of the child element; `None` if the threshold passed.
    tag: Option<&'static str>,
    message: String,
}

impl Case {
    fn of(threshold: &ThresholdView, verdict: Verdict) -> Self {
        let (tag, message) = match &threshold.not_judged {
            Some(why) if verdict == Verdict::Inconclusive => {
                ("error", format!("inconclusive: {why}"))
            }
            Some(why) => ("skipped", format!("inconclusive: {why}")),
            None if threshold.passed && threshold.value.is_some() => {
                return Self { tag: None, message: String::new() };
            }
            None if threshold.passed => ("skipped", "no data".to_owned()),
            // A search for capacity can succeed although its last trial failed.
            None => {
                (if verdict == Verdict::Failed { "failure" } else { "skipped" }, failure(threshold))
            }
        };
        Self { tag: Some(tag), message }
    }
}

fn failure(threshold: &ThresholdView) -> String {
    match threshold.is_about_load {
        true => threshold.label(),
        false => format!("{} failed: {}", threshold.label(), threshold_value(threshold)),
    }
}

#[expect(clippy::cast_precision_loss, reason = "seconds")]
fn write_suite(suite: &mut TestSuite, result: &JobResult) -> std::fmt::Result {
    let summary = &result.summary;
    let seconds = summary.duration_ms as f64 / 1e3;
    // A build must not fail by its report if the command succeeds.
    let is_accepted = summary.accepted_by().is_some();
    let verdict = if is_accepted { Verdict::NotEvaluated } else { summary.verdict };
    let has_failed = verdict == Verdict::Failed;
    let cases: Vec<Case> = summary.thresholds.iter().map(|view| Case::of(view, verdict)).collect();
    let number_of = |tag| cases.iter().filter(|case| case.tag == Some(tag)).count();
    let (broken, skipped) = (number_of("failure"), number_of("skipped"));
    let failed_checks = summary.checks.iter().filter(|it| has_failed && it.failed > 0).count();
    // If the comparison makes the job inconclusive, the job's own case says so.
    let not_compared =
        summary.not_compared.as_ref().filter(|why| summary.inconclusive.as_ref() != Some(why));
    let skipped = skipped + not_compared.iter().count();
    let has_baseline = not_compared.is_some() || summary.comparison.is_some();
    let tests = 1 + summary.thresholds.len() + summary.checks.len() + usize::from(has_baseline);
    let failures = broken + failed_checks;
    let error = match &summary.inconclusive {
        _ if is_accepted => None,
        _ if !summary.is_decided_by_verdict() => {
            Some((summary.status.as_str(), summary.cause.as_deref().unwrap_or_default()))
        }
        Some(reason) => Some(("inconclusive", reason.as_str())),
        None => None,
    };
    let errors = error.iter().count() + number_of("error");
    let name = escape(&summary.name);
    *suite =
        TestSuite { text: String::new(), tests, failures, errors, millis: summary.duration_ms };
    let text = &mut suite.text;
    writeln!(
        text,
        "  <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" \
         errors=\"{errors}\" skipped=\"{skipped}\" time=\"{seconds}\">"
    )?;
    writeln!(text, "    <properties>")?;
    writeln!(text, "      <property name=\"job\" value=\"{}\"/>", summary.job)?;
    for (label, value) in &summary.labels {
        let (label, value) = (escape(label), escape(value));
        writeln!(text, "      <property name=\"label.{label}\" value=\"{value}\"/>")?;
    }
    let ramp = summary.ramp.iter().map(|it| ("ramp", it.holds, it.fails, &it.text));
    let limits =
        ramp.chain(summary.capacity.iter().map(|it| ("capacity", it.holds, it.fails, &it.text)));
    for (what, holds, fails, _) in limits.clone() {
        for (bound, value) in [("holds", holds), ("fails", fails)] {
            if let Some(value) = value {
                writeln!(text, "      <property name=\"{what}.{bound}\" value=\"{value}\"/>")?;
            }
        }
    }
    writeln!(text, "    </properties>")?;
    write!(text, "    <testcase classname=\"{name}\" name=\"job\" time=\"{seconds}\"")?;
    match error {
        None => writeln!(text, "/>")?,
        Some((kind, reason)) => end_with_problem(text, "error", &escape(kind), &escape(reason))?,
    }
    if has_baseline {
        // A regression is the failure of a threshold's case.
        write!(text, "    <testcase classname=\"{name}\" name=\"baseline\">")?;
        if let Some(reason) = not_compared {
            write!(text, "<skipped message=\"{}\"/>", escape(reason))?;
        }
        if let Some(comparison) = &summary.comparison {
            write!(text, "<system-out>{}</system-out>", escape(&comparison.in_words()))?;
        }
        writeln!(text, "</testcase>")?;
    }
    for (threshold, case) in summary.thresholds.iter().zip(&cases) {
        let (expression, message) = (escape(&threshold.label()), escape(&case.message));
        write!(text, "    <testcase classname=\"{name}.thresholds\" name=\"{expression}\"")?;
        match case.tag {
            None => writeln!(text, "/>")?,
            Some("skipped") => writeln!(text, "><skipped message=\"{message}\"/></testcase>")?,
            Some(tag) => end_with_problem(text, tag, "threshold", &message)?,
        }
    }
    for check in &summary.checks {
        let (step, check_name) = (escape(&check.step), escape(&check.name));
        write!(text, "    <testcase classname=\"{name}.{step}\" name=\"{check_name}\"")?;
        let all = check.passed + check.failed;
        let share = escape(&share(check.failed, all));
        let message = format!("failed {} of {} times ({share})", count(check.failed), count(all));
        match check.failed {
            0 => writeln!(text, "/>")?,
            _ if has_failed => end_with_problem(text, "failure", "check", &message)?,
            _ => writeln!(text, "><system-out>{message}</system-out></testcase>")?,
        }
    }
    let account: Vec<String> = notes(result)
        .into_iter()
        .chain(limits.map(|it| it.3.clone()))
        .chain(summary.capacity.iter().flat_map(|it| it.broke.clone()))
        .chain(summary_warnings(result))
        .chain(unjudged_text(summary))
        .chain(is_accepted.then(|| headline(summary)))
        .map(|line| escape(&line))
        .collect();
    if !account.is_empty() {
        writeln!(text, "    <system-out>{}</system-out>", account.join("\n"))?;
    }
    writeln!(text, "  </testsuite>")
}

/// Ends a test case. The escaped message is also the element's text, which is what GitLab shows.
fn end_with_problem(text: &mut String, tag: &str, kind: &str, message: &str) -> std::fmt::Result {
    writeln!(text, "><{tag} type=\"{kind}\" message=\"{message}\">{message}</{tag}></testcase>")
}

/// Escapes text for an attribute of XML 1.0, which forbids most control characters.
fn escape(text: &str) -> String {
    Escaping::XmlAttribute.escape(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn broken_thresholds_and_failed_checks_are_failures() {
        let text = junit(&sample::result());

        assert!(text.contains("failures=\"2\""), "{text}");
        assert!(text.contains("name=\"latency.p95 &lt; 300ms (browse/list)\"/>"), "{text}");
        assert!(text.contains("failed &lt; 1% failed: 10.0 %"), "{text}");
    }

    #[test]
    fn problems_have_their_message_as_text() {
        let mut result = sample::result();
        result.summary.status = "failed".to_owned();
        result.summary.cause = Some("a <cause>".to_owned());

        let text = junit(&result);

        assert!(text.contains("\">a &lt;cause&gt;</error>"), "{text}");
        assert!(text.contains("\">failed &lt; 1% failed: 10.0 %</failure>"), "{text}");
        assert_eq!(text.matches("</failure>").count(), 2, "{text}");
    }

    /// The schema of Jenkins's xUnit plug-in allows it only there.
    #[test]
    fn only_the_inner_suite_counts_skipped_cases() {
        let text = junit(&sample::result());

        let lines: Vec<&str> = text.lines().filter(|line| line.contains(" skipped=")).collect();
        assert!(matches!(lines[..], [line] if line.starts_with("  <testsuite ")), "{text}");
    }

    #[test]
    fn a_job_that_did_not_complete_is_an_error() {
        let mut result = sample::result();
        result.summary.status = "timed_out".to_owned();
        result.summary.cause = Some("its \"time\" <was> over\u{0}".to_owned());

        let text = junit(&result);

        assert!(text.contains("errors=\"1\""), "{text}");
        assert!(text.contains("its &quot;time&quot; &lt;was&gt; over\u{fffd}"), "{text}");
    }
}
