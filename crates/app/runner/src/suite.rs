//! Runs several tests one after another, with one summary and one exit code.
//!
//! All tests are compiled before the first one runs. A test can read a file that the `save` steps
//! of an earlier test write. Such a test is compiled again when its turn comes.

use std::path::{Path, PathBuf};

use hyperscale_plan::Plan;
use hyperscale_report::{SkippedTest, Suite, SuiteTest};
use hyperscale_results::JobResult;
use hyperscale_system::files::{is_input, is_same_destination, note_input, recheck_claims};

use crate::compiled_test::Test;
use crate::ending::RunOutcome;
use crate::exit::{Exit, Failure};
use crate::exit_rules::{ExitRules, exit_of};
use crate::frontend::{ViewOptions, print, report, say};
use crate::outputs::baseline::Baseline;
use crate::outputs::files::{self, Out, SUITE_KINDS};
use crate::outputs::keeping::replaces_rows;
use crate::outputs::row_paths;
use crate::signals::Signals;

/// The kinds of outputs of which each test gets a file of its own.
const KINDS_PER_TEST: [&str; 11] = [
    "failures", "html", "csv", "steps", "stages", "errors", "requests", "jsonl", "live-csv",
    "k6-json", "k6-csv",
];

/// The tests of a suite, and what the command wants of each.
pub struct SuiteInput<'a> {
    /// Their files, in order.
    pub tests: Vec<String>,
    /// What was left out of their folders.
    pub skipped: Vec<SkippedTest>,
    /// The values of `--out`.
    pub out_flags: &'a [String],
    /// How each test is shown.
    pub viewing: ViewOptions,
    /// Compiles the test in a file.
    pub load_test: &'a dyn Fn(&str) -> Result<Test, Failure>,
    /// Returns the baseline of a test, if the command compares.
    pub baseline_of: &'a dyn Fn(&Plan) -> Result<Option<Baseline>, Failure>,
}

/// Where the tests of a suite run.
#[expect(async_fn_in_trait, reason = "a suite runs on one thread")]
pub trait SuiteLocation {
    /// Adapts a test to this location, or refuses it. This is a part of its compilation.
    fn prepare_test(&self, _test: &mut Test, _outs: &[Out]) -> Result<(), Failure> {
        Ok(())
    }

    /// Runs a test, and shows its result. `ended` receives that result, even if showing it fails.
    async fn run_test(
        &mut self,
        next: NextTest,
        signals: &mut Signals,
        ended: &mut RunOutcome,
    ) -> Result<Exit, Failure>;
}

/// The test whose turn has come.
pub struct NextTest {
    /// The compiled test.
    pub test: Test,
    /// The destinations of its results.
    pub outs: Vec<Out>,
    /// What it is compared with.
    pub baseline: Option<Baseline>,
    /// How it is shown.
    pub view: ViewOptions,
}

/// Waits for a signal, and returns the failure of a test that has not started by then.
pub async fn interrupt_before_start(signals: &mut Signals) -> Failure {
    signals.next().await;
    Failure::new(Exit::Interrupted, "interrupted before its start")
}

/// A test of the suite that has not run yet.
struct Member {
    file: String,
    /// `None` if it reads a file that an earlier test saves, and so must be compiled after that one.
    test: Option<Test>,
    /// `None` if it cannot be compiled yet. It may then save files that later tests read.
    outs: Option<Vec<Out>>,
}

/// The values of `--out`.
struct OutFlags {
    /// Outputs that combine the results of all tests.
    for_suite: Vec<String>,
    /// Outputs that each test gets separately.
    per_test: Vec<String>,
    /// The files of all tests, whose names tell those outputs apart.
    tests: Vec<String>,
}

impl OutFlags {
    fn split(outs: &[String], tests: &[String]) -> Self {
        let (for_suite, per_test) =
            outs.iter().cloned().partition(|out| SUITE_KINDS.contains(&kind_of(out)));
        Self { for_suite, per_test, tests: tests.to_vec() }
    }

    /// The part of a test's path that the names of its outputs get: the stem if that is unique.
    fn label_of(&self, test: &str) -> String {
        let stem = Path::new(test).file_stem().unwrap_or_default();
        let has_stem = |other: &&String| Path::new(other).file_stem() == Some(stem);
        if self.tests.iter().filter(has_stem).count() == 1 {
            return stem.display().to_string();
        }

        let parts = test.split(['/', '\\', '.', ':']).filter(|part| !part.is_empty());
        Vec::from_iter(parts).join("-")
    }
}

/// Runs all tests, even after one has failed. After an interrupt, the rest are listed as not run.
pub async fn run(mut input: SuiteInput<'_>, location: impl SuiteLocation) -> Result<Exit, Failure> {
    let out_flags = OutFlags::split(input.out_flags, &input.tests);
    let suite_outs = files::parse(&out_flags.for_suite)?;
    let tests = std::mem::take(&mut input.tests);
    let skipped = std::mem::take(&mut input.skipped);
    let input = &input;
    tests.iter().for_each(note_input);
    let members = compile(input, &location, tests, &out_flags)?;

    // Only saved rows pass from one test to the next. No other output may be any test's input.
    let suite_outs = files::claim(suite_outs, "")?;
    recheck_claims(&Vec::from_iter(saved_paths(&members)))?;

    let mut runner = SuiteRunner {
        input,
        location,
        out_flags,
        is_stdout_taken: suite_outs.iter().any(Out::is_stdout),
        signals: Signals::new()?,
        suite: Suite { tests: Vec::new(), skipped },
        exits: Vec::new(),
        earlier_outs: Vec::new(),
        outdated_rows: Vec::new(),
    };
    runner.run_all(members).await;
    runner.finish(&suite_outs)
}

/// Runs the tests, and collects their results.
struct SuiteRunner<'a, L> {
    input: &'a SuiteInput<'a>,
    location: L,
    out_flags: OutFlags,
    /// An output of the suite goes to standard output, so the summaries must not.
    is_stdout_taken: bool,
    signals: Signals,
    suite: Suite,
    /// The exit code of each test in `suite`, in the same order.
    exits: Vec<Exit>,
    /// The outputs of the tests so far, whose files later tests must not claim.
    earlier_outs: Vec<Out>,
    /// The files that still have the rows of an earlier run, because their tests have failed.
    outdated_rows: Vec<PathBuf>,
}

impl<L: SuiteLocation> SuiteRunner<'_, L> {
    async fn run_all(&mut self, members: Vec<Member>) {
        let count = members.len();
        for (number, member) in (1..).zip(members) {
            if self.signals.has_arrived() || self.exits.contains(&Exit::Interrupted) {
                let message = "not run, because the suite was interrupted";
                self.record(member.file, Err(Failure::new(Exit::Interrupted, message)), None);
                continue;
            }

            let file = member.file.clone();
            let separator = if number > 1 { "\n" } else { "" };
            say(&format!("{separator}test {number} of {count}: {file}"));

            let mut ended = RunOutcome::default();
            let outcome = Box::pin(self.run_one(member, &mut ended)).await;
            if let Err(failure) = &outcome {
                report(failure);
            }
            self.record(file, outcome, ended.result);
        }
    }

    /// Runs one test. `ended` receives the job's result, even if writing its outputs then fails.
    async fn run_one(&mut self, member: Member, ended: &mut RunOutcome) -> Result<Exit, Failure> {
        let input = self.input;
        let (test, outs) = match member {
            Member { test: Some(test), outs: Some(outs), .. } => (test, outs),
            Member { ref file, .. } => {
                let test = (input.load_test)(file)?;
                self.refuse_outdated_rows(&test, file)?;
                prepare(test, &self.location, file, &self.out_flags)?
            }
        };
        self.earlier_outs.extend_from_slice(&outs);
        // If the flags ask for it, each test is compared with its own baseline run in the history.
        let baseline = (input.baseline_of)(&test.compiled.plan)?;

        let view = ViewOptions { is_stdout_taken: self.is_stdout_taken, ..input.viewing };
        let mut old_rows = outs.clone();
        old_rows.retain(|out| out.is_saved_file() && out.path().exists());
        let next = NextTest { test, outs, baseline, view };
        let outcome = self.location.run_test(next, &mut self.signals, ended).await;

        old_rows
            .retain(|out| !ended.result.as_ref().is_some_and(|result| replaces_rows(out, result)));
        self.outdated_rows.extend(old_rows.iter().map(|out| out.path().to_owned()));
        outcome
    }

    /// Refuses a test that would read the rows of an earlier run in place of those of this suite.
    fn refuse_outdated_rows(&self, test: &Test, file: &str) -> Result<(), Failure> {
        let folder = Path::new(file).parent().unwrap_or(Path::new(""));
        let is_outdated = |name: &&String| {
            self.outdated_rows.iter().any(|path| is_same_destination(path, &folder.join(name)))
        };
        test.compiled.files.keys().find(is_outdated).map_or(Ok(()), |name| {
            Err(Failure::invalid(format!(
                "not run, because {name} still has the rows of an earlier run; the test that saves \
                 them did not replace the file"
            )))
        })
    }

    /// Adds a test to the summary, with an error message unless its result explains its exit code.
    fn record(&mut self, file: String, outcome: Result<Exit, Failure>, result: Option<JobResult>) {
        let exit_of_result = result.as_ref().map(|result| exit_of(result, ExitRules::Own));
        let (exit, error) = match outcome {
            Ok(exit) if exit_of_result == Some(exit) => (exit, None),
            Ok(exit) => (exit, Some(format!("it ended with exit code {}", exit.code()))),
            Err(failure) => (failure.exit(), Some(failure.to_string())),
        };

        self.exits.push(exit);
        self.suite.tests.push(SuiteTest { file, exit_code: exit.code(), result, error });
    }

    /// Writes the suite's outputs, and prints its summary even if that fails. The exit code is that
    /// of the first failed test, or else 115 if a test is inconclusive or was left out.
    fn finish(&self, outs: &[Out]) -> Result<Exit, Failure> {
        let written = files::write_suite(outs, &self.suite);

        print(&format!("\n{}", self.suite.text()), self.is_stdout_taken)?;

        written?;
        Ok(match self.suite.decisive_test_index() {
            Some(index) => self.exits[index],
            None if self.suite.skipped.is_empty() => Exit::Passed,
            None => Exit::Inconclusive,
        })
    }
}

fn kind_of(out: &str) -> &str {
    out.split('=').next().unwrap_or_default()
}

/// Compiles all tests, so that a mistake in the last one does not wait for the load of the others.
fn compile(
    input: &SuiteInput<'_>,
    location: &impl SuiteLocation,
    tests: Vec<String>,
    out_flags: &OutFlags,
) -> Result<Vec<Member>, Failure> {
    let mut members: Vec<Member> = Vec::new();
    let mut failures: Vec<Failure> = Vec::new();
    for file in tests {
        if members.iter().any(|member| member.outs.is_none()) {
            members.push(Member { file, test: None, outs: None });
            continue;
        }

        let loaded = (input.load_test)(&file);
        if loaded.as_ref().is_err_and(|failure| names_saved_file(failure, &members)) {
            members.push(Member { file, test: None, outs: None });
            continue;
        }

        match loaded.and_then(|test| prepare(test, location, &file, out_flags)) {
            Ok((test, outs)) => {
                // The test may have read an old version of a file that an earlier test will save.
                let must_wait = saved_paths(&members).any(is_input);
                members.push(Member { file, test: (!must_wait).then_some(test), outs: Some(outs) });
            }
            Err(failure) => {
                failures.push(Failure::new(failure.exit(), format!("{file}: {failure}")))
            }
        }
    }

    // The caller prints the failure that is returned, so only the others are printed here.
    let Some(last) = failures.pop() else { return Ok(members) };
    for failure in &failures {
        report(failure);
    }
    Err(Failure::new(
        last.exit(),
        format!("{}\nno test of the suite has run", last.to_string().trim_end()),
    ))
}

/// Claims the outputs of a test, and adapts it to its location.
fn prepare(
    mut test: Test,
    location: &impl SuiteLocation,
    file: &str,
    out_flags: &OutFlags,
) -> Result<(Test, Vec<Out>), Failure> {
    // As for one test, the command line takes precedence.
    test.compiled
        .outputs
        .retain(|(kind, _)| out_flags.for_suite.iter().all(|out| kind_of(out) != kind));
    let label = out_flags.label_of(file);
    let own: Vec<String> =
        out_flags.per_test.iter().map(|out| out_flag_for_test(out, &label)).collect();
    let outs = row_paths::outputs_for(&own, &mut test.compiled, test.script.as_ref(), file)?;
    location.prepare_test(&mut test, &outs)?;
    Ok((test, outs))
}

fn saved_paths(members: &[Member]) -> impl Iterator<Item = &Path> {
    let outs = members.iter().flat_map(|member| &member.outs).flatten();
    outs.filter(|out| out.is_saved_file()).map(Out::path)
}

/// Returns whether a test may be invalid only because the `earlier` tests have not saved their files
/// yet. A wrong guess merely delays the error.
fn names_saved_file(failure: &Failure, earlier: &[Member]) -> bool {
    let message = failure.to_string();
    let mut names = saved_paths(earlier).filter_map(|path| path.file_name()?.to_str());
    names.any(|name| message.contains(name))
}

/// Makes `html=report.html` into `html=report-login.html` for the label `login`.
fn out_flag_for_test(out: &str, label: &str) -> String {
    let Some((kind, path)) = out.split_once('=') else { return out.to_owned() };
    let is_file = path != "-" && !path.contains("://");
    if !KINDS_PER_TEST.contains(&kind) || !is_file {
        return out.to_owned();
    }
    let Some(name) = Path::new(path).file_name().and_then(|name| name.to_str()) else {
        return out.to_owned();
    };

    // Splitting at the first dot keeps an ending such as `.csv.gz` together.
    let (stem, ending) = name.split_at(name.find('.').unwrap_or(name.len()));
    format!(
        "{kind}={}",
        Path::new(path).with_file_name(format!("{stem}-{label}{ending}")).display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_with_the_same_stem_get_different_outputs() {
        let tests =
            ["t/login.yaml", "t/eu/login.yaml", "t/login.js", "t/pay.yaml"].map(String::from);
        let flags = OutFlags::split(&[], &tests);

        let labels = tests.each_ref().map(|test| flags.label_of(test));

        assert_eq!(labels, ["t-login-yaml", "t-eu-login-yaml", "t-login-js", "pay"]);
    }
}
