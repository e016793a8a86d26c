//! The results of several tests that ran as one suite.

use hyperscale_results::{JobResult, plain, pluralize};
use serde_json::{Value, json};

use crate::markdown::{FIGURES_HEAD, cell, figures, markdown};
use crate::{headline, junit};

/// The exit code of a test that did not take place as written.
const INCONCLUSIVE: u8 = 115;

/// How one test of a suite ended.
#[derive(Debug)]
pub struct SuiteTest {
    /// Its path.
    pub file: String,
    /// The exit code that it would have had alone.
    pub exit_code: u8,
    /// `None` if it did not run.
    pub result: Option<JobResult>,
    /// What went wrong that its result does not tell.
    pub error: Option<String>,
}

impl SuiteTest {
    fn verdict(&self) -> String {
        let error = self
            .error
            .iter()
            .map(|error| format!("ERROR: {}", error.lines().next().unwrap_or_default()));
        plain(
            &error
                .chain(self.result.iter().map(|it| headline(&it.summary)))
                .collect::<Vec<_>>()
                .join("; "),
        )
    }

    /// Whether many of its requests failed without a threshold that covers them.
    fn has_uncovered_failures(&self) -> bool {
        self.result.as_ref().is_some_and(|result| result.summary.unjudged_failures.is_some())
    }

    fn sign(&self) -> &'static str {
        match self.exit_code {
            0 if self.has_uncovered_failures() => "!",
            0 => "✓",
            INCONCLUSIVE => "?",
            _ => "✗",
        }
    }
}

/// A file or a subfolder that may have tests, and that a suite has not run.
#[derive(Debug)]
pub struct SkippedTest {
    /// Its path.
    pub path: String,
    /// Why it was left out.
    pub reason: String,
}

/// The outcome of a suite.
#[derive(Debug)]
pub struct Suite {
    /// The tests, in the order in which they ran.
    pub tests: Vec<SuiteTest>,
    /// What the suite has left out of its folders.
    pub skipped: Vec<SkippedTest>,
}

impl Suite {
    /// The position of the test whose exit code the suite has: the first that failed, or else the
    /// first that is inconclusive. `None` if all succeeded.
    #[must_use]
    pub fn decisive(&self) -> Option<usize> {
        let first =
            |is_it: fn(u8) -> bool| self.tests.iter().position(|test| is_it(test.exit_code));
        first(|code| code != 0 && code != INCONCLUSIVE).or_else(|| first(|code| code != 0))
    }

    fn exit_code(&self) -> u8 {
        self.decisive().map_or(0, |at| self.tests[at].exit_code)
    }

    fn headline(&self) -> String {
        let word = match self.exit_code() {
            0 => "PASSED",
            INCONCLUSIVE => "INCONCLUSIVE",
            _ => "FAILED",
        };
        let good = self.tests.iter().filter(|test| test.exit_code == 0).count();
        let all = pluralize(self.tests.len() as u64, "test");
        let mut headline = format!("SUITE {word}: {good} of {all} succeeded");

        let uncovered = self.tests.iter().filter(|test| test.has_uncovered_failures()).count();
        if uncovered > 0 && self.exit_code() == 0 {
            headline += &format!(", but {uncovered} had failed requests that no threshold covers");
        }
        if !self.skipped.is_empty() {
            headline += &format!("; {} left out", pluralize(self.skipped.len() as u64, "path"));
        }
        headline
    }

    /// The verdict, and a line for each test.
    #[must_use]
    pub fn text(&self) -> String {
        let width = self.tests.iter().map(|test| test.file.chars().count()).max().unwrap_or(0);
        let line = |test: &SuiteTest| {
            format!("\n {} {:width$}  {}", test.sign(), plain(&test.file), test.verdict())
        };
        let skipped = self.skipped.iter().map(|SkippedTest { path, reason }| {
            format!("\n - {:width$}  left out: {}", plain(path), plain(reason))
        });
        self.headline() + &self.tests.iter().map(line).chain(skipped).collect::<String>()
    }

    /// A table of the tests, then the summary of each that did not succeed.
    #[must_use]
    pub fn markdown(&self) -> String {
        let row = |test: &SuiteTest| {
            let figures = test.result.as_ref().map_or("| | | | |".to_owned(), figures);
            format!(
                "| {} | {} | {} | {figures}\n",
                test.sign(),
                cell(&test.file),
                cell(&test.verdict())
            )
        };
        let skipped = self.skipped.iter().map(|SkippedTest { path, reason }| {
            format!("| - | {} | left out: {} | | | | | |\n", cell(path), cell(reason))
        });
        let mut rows: String = self.tests.iter().map(row).chain(skipped).collect();
        let mut results = self.tests.iter().filter_map(|test| test.result.as_ref());
        if results.any(|result| result.summary.after_warmup.is_some()) {
            rows += "\nStatistics exclude the warm-up.\n";
        }

        let headline = self.headline();
        let head =
            format!("| | test | verdict | {FIGURES_HEAD}\n|---|---|---|--:|--:|--:|--:|--:|");
        let others = self.tests.iter().filter(|test| test.exit_code != 0);
        let details = others.filter_map(|test| test.result.as_ref()).map(markdown);
        [format!("## {headline}\n\n{head}\n{rows}")]
            .into_iter()
            .chain(details)
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// One `testsuite` for each result, each error, and each path that was left out.
    #[must_use]
    pub fn junit(&self) -> String {
        let suites = self.tests.iter().flat_map(|test| {
            let error = test.error.iter().map(|error| junit::of_error(&test.file, error));
            test.result.iter().map(junit::of_result).chain(error)
        });
        let skipped = self.skipped.iter().map(|test| junit::of_skipped(&test.path, &test.reason));
        junit::document(&suites.chain(skipped).collect::<Vec<_>>())
    }

    /// The summary of each test, with its file and exit code.
    #[must_use]
    pub fn json(&self) -> Value {
        let test = |SuiteTest { file, exit_code, result, error }: &SuiteTest| {
            let summary = result.as_ref().map(|result| &result.summary);
            json!({ "file": file, "exit_code": exit_code, "error": error, "summary": summary })
        };
        let skipped = |SkippedTest { path, reason }: &_| json!({ "path": path, "reason": reason });
        json!({
            "schema": 1,
            "exit_code": self.exit_code(),
            "tests": self.tests.iter().map(test).collect::<Value>(),
            "left_out": self.skipped.iter().map(skipped).collect::<Value>(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suite_that_passes_mentions_uncovered_failures_and_what_it_left_out() {
        let mut result = crate::sample::result();
        result.summary.unjudged_failures = Some(18);
        let test =
            SuiteTest { file: "a.yaml".into(), exit_code: 0, result: Some(result), error: None };
        let skipped = SkippedTest { path: "checkout".into(), reason: "not named".into() };

        let suite = Suite { tests: vec![test], skipped: vec![skipped] };

        assert!(suite.text().starts_with(
            "SUITE PASSED: 1 of 1 test succeeded, but 1 had failed requests that no threshold \
             covers; 1 path left out\n ! a.yaml"
        ));
        assert!(suite.text().ends_with("\n - checkout  left out: not named"));
        assert!(suite.markdown().contains("| - | `checkout` | left out: `not named` |"));
        assert!(suite.junit().contains("<skipped message=\"not named\"/>"));
        assert_eq!(suite.json()["left_out"][0]["path"], "checkout");
    }
}
