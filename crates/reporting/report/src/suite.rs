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

    const fn sign(&self) -> &'static str {
        match self.exit_code {
            0 => "✓",
            INCONCLUSIVE => "?",
            _ => "✗",
        }
    }
}

/// The tests of a suite, in the order in which they ran.
#[derive(Debug, Default)]
pub struct Suite(pub Vec<SuiteTest>);

impl Suite {
    /// The position of the test whose exit code the suite has: the first that failed, or else the
    /// first that is inconclusive. `None` if all succeeded.
    #[must_use]
    pub fn decisive(&self) -> Option<usize> {
        let first = |is_it: fn(u8) -> bool| self.0.iter().position(|test| is_it(test.exit_code));
        first(|code| code != 0 && code != INCONCLUSIVE).or_else(|| first(|code| code != 0))
    }

    fn exit_code(&self) -> u8 {
        self.decisive().map_or(0, |at| self.0[at].exit_code)
    }

    fn headline(&self) -> String {
        let word = match self.exit_code() {
            0 => "PASSED",
            INCONCLUSIVE => "INCONCLUSIVE",
            _ => "FAILED",
        };
        let good = self.0.iter().filter(|test| test.exit_code == 0).count();
        format!("SUITE {word}: {good} of {} succeeded", pluralize(self.0.len() as u64, "test"))
    }

    /// The verdict, and a line for each test.
    #[must_use]
    pub fn text(&self) -> String {
        let width = self.0.iter().map(|test| test.file.chars().count()).max().unwrap_or(0);
        let line = |test: &SuiteTest| {
            format!("\n {} {:width$}  {}", test.sign(), plain(&test.file), test.verdict())
        };
        self.headline() + &self.0.iter().map(line).collect::<String>()
    }

    /// A table of the tests, then the summary of each that did not succeed.
    #[must_use]
    pub fn markdown(&self) -> String {
        let row = |test: &SuiteTest| {
            let summary = test.result.as_ref().map(|result| &result.summary);
            let figures =
                summary.map_or("| | | | |".to_owned(), |it| figures(&it.totals, &it.latency_us));
            format!(
                "| {} | {} | {} | {figures}\n",
                test.sign(),
                cell(&test.file),
                cell(&test.verdict())
            )
        };
        let (headline, rows) = (self.headline(), self.0.iter().map(row).collect::<String>());
        let head =
            format!("| | test | verdict | {FIGURES_HEAD}\n|---|---|---|--:|--:|--:|--:|--:|");
        let others = self.0.iter().filter(|test| test.exit_code != 0);
        let details = others.filter_map(|test| test.result.as_ref()).map(markdown);
        [format!("## {headline}\n\n{head}\n{rows}")]
            .into_iter()
            .chain(details)
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// One `testsuite` for each result, and one for each error.
    #[must_use]
    pub fn junit(&self) -> String {
        let suites = self.0.iter().flat_map(|test| {
            let error = test.error.iter().map(|error| junit::of_error(&test.file, error));
            test.result.iter().map(junit::of_result).chain(error)
        });
        junit::document(&suites.collect::<Vec<_>>())
    }

    /// The summary of each test, with its file and exit code.
    #[must_use]
    pub fn json(&self) -> Value {
        let test = |SuiteTest { file, exit_code, result, error }: &SuiteTest| {
            let summary = result.as_ref().map(|result| &result.summary);
            json!({ "file": file, "exit_code": exit_code, "error": error, "summary": summary })
        };
        json!({ "schema": 1, "exit_code": self.exit_code(), "tests": self.0.iter().map(test).collect::<Value>() })
    }
}
