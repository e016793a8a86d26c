//! The results of several tests that ran as one suite.

use hyperscale_results::{JobResult, plain, pluralize};
use serde_json::{Value, json};

use crate::headline::headline;
use crate::junit::{self, TestSuite};
use crate::markdown::{STATISTICS_HEAD, code_cell, markdown, statistics_cells};

/// The exit code of a test that did not take place as written.
const INCONCLUSIVE: u8 = 115;
/// The empty cells under [`STATISTICS_HEAD`] for a test that did not run.
const NO_STATISTICS: &str = "| | | | |";

/// How one test of a suite ended.
#[derive(Debug)]
pub struct SuiteTest {
    /// Its path.
    pub file: String,
    /// The exit code that it would have had alone.
    pub exit_code: u8,
    /// `None` if it did not run.
    pub result: Option<JobResult>,
    /// A problem that is not part of its result, such as an invalid file or a failed output.
    pub error: Option<String>,
}

impl SuiteTest {
    /// The first line of its error and the headline of its result. A test can have both.
    fn verdict(&self) -> String {
        let mut parts = Vec::new();
        if let Some(error) = &self.error {
            parts.push(format!("ERROR: {}", error.lines().next().unwrap_or_default()));
        }
        if let Some(result) = &self.result {
            parts.push(headline(&result.summary));
        }
        plain(&parts.join("; "))
    }

    fn markdown_row(&self) -> String {
        let file = code_cell(&self.file);
        let verdict = code_cell(&self.verdict());
        let statistics = self.result.as_ref().map_or(NO_STATISTICS.to_owned(), statistics_cells);
        format!("| {} | {file} | {verdict} | {statistics}\n", self.sign())
    }

    fn sign(&self) -> &'static str {
        match self.exit_code {
            0 => "✓",
            INCONCLUSIVE => "?",
            _ => "✗",
        }
    }
}

/// A test in one of its folders that a suite has not run.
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
    pub fn decisive_test_index(&self) -> Option<usize> {
        let failed = self.tests.iter().position(|test| !matches!(test.exit_code, 0 | INCONCLUSIVE));
        failed.or_else(|| self.tests.iter().position(|test| test.exit_code == INCONCLUSIVE))
    }

    fn exit_code(&self) -> u8 {
        match self.decisive_test_index() {
            Some(index) => self.tests[index].exit_code,
            None if self.skipped.is_empty() => 0,
            None => INCONCLUSIVE,
        }
    }

    fn headline(&self) -> String {
        let word = match self.exit_code() {
            0 => "PASSED",
            INCONCLUSIVE => "INCONCLUSIVE",
            _ => "FAILED",
        };
        let succeeded = self.tests.iter().filter(|test| test.exit_code == 0).count();
        let all = pluralize(self.tests.len() as u64, "test");
        let mut headline = format!("SUITE {word}: {succeeded} of {all} succeeded");
        if !self.skipped.is_empty() {
            headline += &format!("; {} left out", pluralize(self.skipped.len() as u64, "test"));
        }
        headline
    }

    /// The verdict, and a line for each test.
    #[must_use]
    pub fn text(&self) -> String {
        let width = self.tests.iter().map(|test| test.file.chars().count()).max().unwrap_or(0);

        let mut text = self.headline();
        for test in &self.tests {
            text += &format!("\n {} {:width$}  {}", test.sign(), plain(&test.file), test.verdict());
        }
        for SkippedTest { path, reason } in &self.skipped {
            text += &format!("\n - {:width$}  left out: {}", plain(path), plain(reason));
        }
        text
    }

    /// A table of the tests, then the summary of each that did not succeed.
    #[must_use]
    pub fn markdown(&self) -> String {
        let mut text = format!("## {}\n\n{}", self.headline(), self.markdown_table());
        for test in &self.tests {
            if test.exit_code != 0
                && let Some(result) = &test.result
            {
                text.push('\n');
                text += &markdown(result);
            }
        }
        text
    }

    fn markdown_table(&self) -> String {
        let mut table =
            format!("| | test | verdict | {STATISTICS_HEAD}\n|---|---|---|--:|--:|--:|--:|--:|\n");
        table.extend(self.tests.iter().map(SuiteTest::markdown_row));
        for skipped in &self.skipped {
            let path = code_cell(&skipped.path);
            let reason = code_cell(&skipped.reason);
            table += &format!("| - | {path} | left out: {reason} | {NO_STATISTICS}\n");
        }

        let mut results = self.tests.iter().filter_map(|test| test.result.as_ref());
        if results.any(|result| result.summary.after_warmup.is_some()) {
            table += "\nStatistics exclude the warm-up.\n";
        }
        table
    }

    /// One `testsuite` for each result, each error, and each path that was left out.
    #[must_use]
    pub fn junit(&self) -> String {
        let mut suites = Vec::new();
        for test in &self.tests {
            if let Some(result) = &test.result {
                suites.push(TestSuite::of_result(result));
            }
            if let Some(error) = &test.error {
                suites.push(TestSuite::of_error(&test.file, error));
            }
        }
        for SkippedTest { path, reason } in &self.skipped {
            suites.push(TestSuite::of_skipped(path, reason));
        }
        junit::document(&suites)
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
    fn a_suite_that_leaves_out_a_test_does_not_pass() {
        let result = crate::sample::result();
        let test =
            SuiteTest { file: "a.yaml".into(), exit_code: 0, result: Some(result), error: None };
        let skipped = SkippedTest { path: "checkout".into(), reason: "not named".into() };

        let suite = Suite { tests: vec![test], skipped: vec![skipped] };

        let start = "SUITE INCONCLUSIVE: 1 of 1 test succeeded; 1 test left out\n";
        assert!(suite.text().starts_with(start), "{}", suite.text());
        assert_eq!(suite.json()["exit_code"], 115);
        assert!(suite.text().ends_with("\n - checkout  left out: not named"));
        assert!(suite.markdown().contains("| - | `checkout` | left out: `not named` |"));
        assert!(suite.junit().contains("<skipped message=\"not named\"/>"));
        assert_eq!(suite.json()["left_out"][0]["path"], "checkout");
    }
}
