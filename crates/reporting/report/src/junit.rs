//! The verdict of a job as JUnit XML, for CI systems.

use hyperscale_charset::markup::Escaping;
use hyperscale_model::Verdict;
use hyperscale_results::{CheckSummary, JobResult, Summary, ThresholdView, count, share};

use crate::headline::headline;
use crate::view::notes::notes;
use crate::view::stages::stage_table;
use crate::view::thresholds::threshold_value;
use crate::view::warnings::summary_warnings;

/// Thresholds and checks as test cases. The file has a failure or an error exactly if the job did
/// not succeed: a job that did not complete or is inconclusive is an error, and only a job that
/// failed has failures, which are its failed thresholds and the checks that ever failed.
#[must_use]
pub fn junit(result: &JobResult) -> String {
    document(&[TestSuite::of_result(result)])
}

/// A whole JUnit file.
pub(crate) fn document(suites: &[TestSuite]) -> String {
    let tests: usize = suites.iter().map(|suite| suite.tests).sum();
    let failures: usize = suites.iter().map(|suite| suite.failures).sum();
    let errors: usize = suites.iter().map(|suite| suite.errors).sum();
    let seconds = seconds(suites.iter().map(|suite| suite.duration_ms).sum());

    let elements: String = suites.iter().map(TestSuite::to_xml).collect();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites tests=\"{tests}\" \
         failures=\"{failures}\" errors=\"{errors}\" time=\"{seconds}\">\n{elements}</testsuites>\n"
    )
}

/// A `testsuite` element. It counts its test cases as they are added.
#[derive(Default)]
pub(crate) struct TestSuite {
    name: String,
    duration_ms: u64,
    /// The XML of the child elements.
    children: String,
    tests: usize,
    failures: usize,
    errors: usize,
    skipped: usize,
}

impl TestSuite {
    /// The element of a run. The job, its comparison with a baseline, each threshold, and each
    /// check are test cases.
    pub(crate) fn of_result(result: &JobResult) -> Self {
        let summary = &result.summary;
        let verdict =
            if succeeds_despite_verdict(summary) { Verdict::NotEvaluated } else { summary.verdict };

        let mut suite = Self::new(&summary.name, summary.duration_ms);
        suite.add_properties(summary);
        suite.add_case(job_case(summary));
        if let Some(case) = baseline_case(summary) {
            suite.add_case(case);
        }
        for threshold in &summary.thresholds {
            suite.add_case(threshold_case(threshold, verdict));
        }
        for check in &summary.checks {
            suite.add_case(check_case(check, verdict));
        }

        let lines: Vec<String> = output_lines(result).iter().map(|line| escape(line)).collect();
        if !lines.is_empty() {
            suite.children += &format!("    <system-out>{}</system-out>\n", lines.join("\n"));
        }
        suite
    }

    /// The element of a test that could not run, or whose outputs failed.
    pub(crate) fn of_error(file: &str, error: &str) -> Self {
        let mut suite = Self::new(file, 0);
        suite.add_case(TestCase::new(
            "job",
            CaseOutcome::Error { kind: "error", message: error.to_owned() },
        ));
        suite
    }

    /// The element of a file or a subfolder that a suite has left out.
    pub(crate) fn of_skipped(path: &str, reason: &str) -> Self {
        let mut suite = Self::new(path, 0);
        suite.add_case(TestCase::new("job", CaseOutcome::Skipped(reason.to_owned())));
        suite
    }

    fn new(name: &str, duration_ms: u64) -> Self {
        Self { name: name.to_owned(), duration_ms, ..Self::default() }
    }

    fn add_properties(&mut self, summary: &Summary) {
        self.children += "    <properties>\n";
        self.add_property("job", &summary.job.to_string());
        for (label, value) in &summary.labels {
            self.add_property(&format!("label.{label}"), value);
        }

        if let Some(ramp) = &summary.ramp {
            self.add_load_limits("ramp", ramp.holds, ramp.fails);
        }
        if let Some(capacity) = &summary.capacity {
            self.add_load_limits("capacity", capacity.holds, capacity.fails);
            if let Some(users) = capacity.users {
                self.add_property("capacity.users", &users.to_string());
            }
        }
        self.children += "    </properties>\n";
    }

    /// Adds the load that the target sustained and the load at which it failed, if they are known.
    fn add_load_limits(&mut self, prefix: &str, sustained: Option<f64>, failed: Option<f64>) {
        if let Some(load) = sustained {
            self.add_property(&format!("{prefix}.holds"), &load.to_string());
        }
        if let Some(load) = failed {
            self.add_property(&format!("{prefix}.fails"), &load.to_string());
        }
    }

    fn add_property(&mut self, name: &str, value: &str) {
        self.children +=
            &format!("      <property name=\"{}\" value=\"{}\"/>\n", escape(name), escape(value));
    }

    fn add_case(&mut self, case: TestCase<'_>) {
        self.tests += 1;
        match case.outcome {
            CaseOutcome::Passed => {}
            CaseOutcome::Skipped(_) => self.skipped += 1,
            CaseOutcome::Failure { .. } => self.failures += 1,
            CaseOutcome::Error { .. } => self.errors += 1,
        }
        self.children += &case.to_xml(&self.name);
    }

    fn to_xml(&self) -> String {
        let Self { children, tests, failures, errors, skipped, .. } = self;
        let name = escape(&self.name);
        let seconds = seconds(self.duration_ms);
        format!(
            "  <testsuite name=\"{name}\" tests=\"{tests}\" failures=\"{failures}\" \
             errors=\"{errors}\" skipped=\"{skipped}\" time=\"{seconds}\">\n\
             {children}  </testsuite>\n"
        )
    }
}

/// A `testcase` element. Its texts are not escaped yet.
struct TestCase<'a> {
    name: String,
    outcome: CaseOutcome<'a>,
    /// Follows the name of the suite in `classname`, by which CI systems group the cases.
    group: Option<&'a str>,
    duration_ms: Option<u64>,
    /// Information that does not affect the outcome.
    output: Option<String>,
}

enum CaseOutcome<'a> {
    Passed,
    Skipped(String),
    Failure { kind: &'a str, message: String },
    Error { kind: &'a str, message: String },
}

impl<'a> TestCase<'a> {
    fn new(name: &str, outcome: CaseOutcome<'a>) -> Self {
        Self { name: name.to_owned(), outcome, group: None, duration_ms: None, output: None }
    }

    fn to_xml(&self, suite_name: &str) -> String {
        let mut class = escape(suite_name);
        if let Some(group) = self.group {
            class += &format!(".{}", escape(group));
        }
        let mut attributes = format!("classname=\"{class}\" name=\"{}\"", escape(&self.name));
        if let Some(duration_ms) = self.duration_ms {
            attributes += &format!(" time=\"{}\"", seconds(duration_ms));
        }

        let mut children = match &self.outcome {
            CaseOutcome::Passed => String::new(),
            CaseOutcome::Skipped(reason) => format!("<skipped message=\"{}\"/>", escape(reason)),
            CaseOutcome::Failure { kind, message } => problem_element("failure", kind, message),
            CaseOutcome::Error { kind, message } => problem_element("error", kind, message),
        };
        if let Some(output) = &self.output {
            children += &format!("<system-out>{}</system-out>", escape(output));
        }

        if children.is_empty() {
            format!("    <testcase {attributes}/>\n")
        } else {
            format!("    <testcase {attributes}>{children}</testcase>\n")
        }
    }
}

/// `hyperscale k6` and `hyperscale locust` can follow the original tool, and exit with 0 although
/// the verdict is failed or inconclusive. The report must then not fail the build either.
fn succeeds_despite_verdict(summary: &Summary) -> bool {
    summary.accepted_by().is_some()
}

/// The case of the job as a whole, which is an error if the job ended early or is inconclusive.
fn job_case(summary: &Summary) -> TestCase<'_> {
    let outcome = if succeeds_despite_verdict(summary) {
        CaseOutcome::Passed
    } else if !summary.is_decided_by_verdict() {
        CaseOutcome::Error {
            kind: summary.status.as_str(),
            message: summary.cause.clone().unwrap_or_default(),
        }
    } else if let Some(reason) = &summary.inconclusive {
        CaseOutcome::Error { kind: "inconclusive", message: reason.clone() }
    } else {
        CaseOutcome::Passed
    };
    TestCase { duration_ms: Some(summary.duration_ms), ..TestCase::new("job", outcome) }
}

/// The comparison with a baseline, or the reason why it was not possible. This case never fails,
/// because the summary lists a regression as a failed threshold.
fn baseline_case(summary: &Summary) -> Option<TestCase<'_>> {
    // If the lack of a comparison makes the job inconclusive, the job's own case says so.
    let outcome = if let Some(reason) = &summary.not_compared
        && !summary.is_inconclusive_by_baseline()
    {
        CaseOutcome::Skipped(reason.clone())
    } else if summary.comparison.is_some() {
        CaseOutcome::Passed
    } else {
        return None;
    };

    let output = summary.comparison.as_ref().map(hyperscale_wording::comparison_text);
    Some(TestCase { output, ..TestCase::new("baseline", outcome) })
}

fn threshold_case(threshold: &ThresholdView, job_verdict: Verdict) -> TestCase<'static> {
    let outcome = threshold_outcome(threshold, job_verdict);
    TestCase { group: Some("thresholds"), ..TestCase::new(&threshold.label(), outcome) }
}

/// A failed or inconclusive threshold counts as such only if the job has the same verdict, and is
/// skipped otherwise. For example, a capacity search can succeed although its last trial failed.
fn threshold_outcome(threshold: &ThresholdView, job_verdict: Verdict) -> CaseOutcome<'static> {
    // `not_judged` is the reason why the threshold is inconclusive.
    if let Some(reason) = &threshold.not_judged {
        let message = format!("inconclusive: {reason}");
        return match job_verdict {
            Verdict::Inconclusive => CaseOutcome::Error { kind: "threshold", message },
            _ => CaseOutcome::Skipped(message),
        };
    }

    // A threshold can pass without a value, if its metric has no samples.
    // Where k6 assumes 0 for such a metric, that is the value, so the case is not skipped.
    if threshold.passed {
        return match threshold.value {
            Some(_) => CaseOutcome::Passed,
            None => CaseOutcome::Skipped("no data".to_owned()),
        };
    }

    // A problem with the load is listed as a threshold whose label is already a whole sentence.
    let mut message = threshold.label();
    if !threshold.is_about_load {
        message += &format!(" failed: {}", threshold_value(threshold));
    }
    match job_verdict {
        Verdict::Failed => CaseOutcome::Failure { kind: "threshold", message },
        _ => CaseOutcome::Skipped(message),
    }
}

/// A job can succeed despite failed checks. Their number is then only information.
fn check_case(check: &CheckSummary, job_verdict: Verdict) -> TestCase<'_> {
    let mut case = TestCase::new(&check.name, CaseOutcome::Passed);
    case.group = Some(&check.step);
    if check.failed == 0 {
        return case;
    }

    let total = check.passed + check.failed;
    let percentage = share(check.failed, total);
    let message =
        format!("failed {} of {} times ({percentage})", count(check.failed), count(total));
    if job_verdict == Verdict::Failed {
        case.outcome = CaseOutcome::Failure { kind: "check", message };
    } else {
        case.output = Some(message);
    }
    case
}

/// The notes, load limits, stages, and warnings of a run, which belong to no test case.
fn output_lines(result: &JobResult) -> Vec<String> {
    let summary = &result.summary;
    let mut lines = notes(result);

    if let Some(ramp) = &summary.ramp {
        lines.push(ramp.text.clone());
    }
    if let Some(capacity) = &summary.capacity {
        lines.push(capacity.text.clone());
        lines.extend(hyperscale_wording::users_text(capacity));
        lines.extend(capacity.bottleneck.iter().map(|bottleneck| bottleneck.text.clone()));
        lines.extend_from_slice(&capacity.broke);
    }

    let stages = stage_table(&summary.stages);
    for row in &stages.rows {
        let cells = stages
            .columns
            .iter()
            .zip(row)
            .map(|(column, cell)| format!("{} {}", column.title, cell.text));
        lines.push(format!("Stage: {}", cells.collect::<Vec<_>>().join(", ")));
    }

    lines.extend(summary_warnings(result));
    if succeeds_despite_verdict(summary) {
        lines.push(headline(summary));
    }
    lines
}

/// A `failure` or an `error`. The message is also the element's text, which is what GitLab shows.
fn problem_element(tag: &str, kind: &str, message: &str) -> String {
    let message = escape(message);
    format!("<{tag} type=\"{}\" message=\"{message}\">{message}</{tag}>", escape(kind))
}

#[expect(clippy::cast_precision_loss, reason = "the duration of a test")]
fn seconds(millis: u64) -> f64 {
    millis as f64 / 1e3
}

/// Escapes text for an attribute of XML 1.0, which forbids most control characters.
fn escape(text: &str) -> String {
    Escaping::XmlAttribute.escape(text)
}

#[cfg(test)]
mod tests {
    use hyperscale_results::RunStatus;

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
        result.summary.status = RunStatus::Failed;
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
        result.summary.status = RunStatus::TimedOut;
        result.summary.cause = Some("its \"time\" <was> over\u{0}".to_owned());

        let text = junit(&result);

        assert!(text.contains("errors=\"1\""), "{text}");
        assert!(text.contains("its &quot;time&quot; &lt;was&gt; over\u{fffd}"), "{text}");
    }
}
