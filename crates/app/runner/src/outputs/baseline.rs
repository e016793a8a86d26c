//! `--baseline`: the comparison of a run that has just ended, and its effect on the verdict.

use std::path::{Path, PathBuf};

use hyperscale_analysis::compare::{
    ComparedRun, Comparison, Flaw, MismatchKind, Tolerance, accept, compare_with_runs,
};
use hyperscale_plan::Plan;
use hyperscale_results::{ClientVerdict, Conclusion, JobResult, Summary, plain};
use hyperscale_system::files::{is_same_destination, recheck_claims};

use crate::exit::Failure;
use crate::frontend::{print, say};
use crate::gate::api_failure;
use crate::outputs::files::Out;
use crate::outputs::history::{self, HistoryLocation};
use crate::outputs::recent_runs::RunSource;
use crate::result_file;
use crate::result_file::StoredRun;

/// Why a history has no baseline for a run.
pub const NO_EARLIER_RUN: &str =
    "there is no earlier run of this test that completed and was conclusive";

const FIRST_RUN_ADVICE: &str = "to record the first baseline, run the test once without a comparison; \
    in CI, keep the history between builds, or save a run with --out json=main.json and compare \
    with --baseline=main.json";

const NO_HISTORY: &str = "the history of this machine cannot be written";

/// How the user has asked for a comparison.
#[derive(Debug, Clone, Copy)]
pub struct BaselineOptions<'a> {
    /// The files and folders of `--baseline`.
    pub paths: &'a [PathBuf],
    /// The outputs of the run, of which only the JSON summary may go to a file of the baseline.
    pub outs: &'a [Out],
    /// The value of `--baseline-runs`.
    pub recent_runs: Option<u8>,
    /// The value of `--tolerance`.
    pub tolerance: Option<Tolerance>,
    /// The values of `--accept`.
    pub accepted: &'a [MismatchKind],
    /// Whether an output goes to standard output.
    pub is_stdout_taken: bool,
}

/// The baseline that the flags select.
pub struct Baseline {
    /// Without files, the baseline is in the history that has the run.
    files: Vec<BaselineFile>,
    /// The files and folders that the user has named.
    paths: Vec<PathBuf>,
    /// The number of runs that `--baseline-runs` takes from the history.
    recent_runs: Option<u8>,
    tolerance: Option<Tolerance>,
    /// Differences between the runs that `--accept` allows.
    accepted: Vec<MismatchKind>,
    is_stdout_taken: bool,
}

/// The run in the file of `--baseline FILE`.
struct BaselineFile {
    path: PathBuf,
    run: StoredRun,
}

/// The result of a search for the baseline.
enum Lookup {
    Compared(Box<Comparison>),
    NoBaseline { reason: &'static str },
}

impl Lookup {
    fn of(comparison: Option<Comparison>) -> Self {
        match comparison {
            Some(comparison) => Self::Compared(comparison.into()),
            None => Self::NoBaseline { reason: NO_EARLIER_RUN },
        }
    }
}

/// The outcome of `--baseline`, to be shown after the summary.
#[derive(Default)]
pub(crate) struct BaselineOutcome {
    comparison: Option<Comparison>,
    /// The flags that select the run's gate in a suggested command.
    gate_flags: String,
    /// Whether `hyperscale baseline` can choose the run to compare with.
    uses_marked_run: bool,
    /// Whether the history has no run to compare with.
    is_first_run: bool,
    is_stdout_taken: bool,
}

impl Baseline {
    /// Reads the files before a run replaces one. With the `plan` of a run that is yet to start,
    /// a file of another test is refused.
    pub fn read(options: BaselineOptions<'_>, plan: Option<&Plan>) -> Result<Self, Failure> {
        if options.recent_runs.is_some() && !options.paths.is_empty() {
            let message =
                "--baseline-runs uses the history; leave out either it or --baseline=FILE";
            return Err(Failure::invalid(message));
        }

        let mut files = Vec::new();
        for path in options.paths {
            for file in result_file::files_at(path)? {
                files.push(BaselineFile::read(&file)?);
            }
        }
        if !files.is_empty() {
            let summaries = options.outs.iter().filter(|out| out.is_summary());
            recheck_claims(&Vec::from_iter(summaries.map(Out::path)))?;
        }
        if let Some(plan) = plan {
            files.iter().try_for_each(|file| file.check_same_test(plan))?;
            warn_of_flaws(&files);
        }

        let BaselineOptions { recent_runs, tolerance, accepted, is_stdout_taken, .. } = options;
        let paths = options.paths.to_vec();
        Ok(Self {
            files,
            paths,
            recent_runs,
            tolerance,
            accepted: accepted.to_vec(),
            is_stdout_taken,
        })
    }

    /// Whether a result at `path` would be a part of this baseline in the next run.
    pub(crate) fn includes(&self, path: &Path) -> bool {
        self.has_folder_of(path)
            || self.files.iter().any(|file| is_same_destination(&file.path, path))
    }

    /// Whether `path` is a JSON file in one of this baseline's folders.
    pub(crate) fn has_folder_of(&self, path: &Path) -> bool {
        let is_json = path.extension().is_some_and(|extension| extension == "json");
        let name = path.file_name().unwrap_or_default();
        let mut folders = self.paths.iter().filter(|folder| folder.is_dir());
        is_json && folders.any(|folder| is_same_destination(&folder.join(name), path))
    }

    /// Whether a sound run is inconclusive only because no file of this baseline is sound, and
    /// shows no sign of a regression.
    pub(crate) fn is_only_obstacle_for(&self, run: &Summary) -> bool {
        let is_flawed =
            |file: &BaselineFile| Flaw::of(file.run.as_compared_run().summary()).is_some();
        run.is_inconclusive_by_baseline()
            && run.conclusion() == Conclusion::Inconclusive
            && !run.comparison.as_ref().is_some_and(Comparison::is_alarming)
            && Flaw::of(run).is_none()
            && self.files.iter().all(is_flawed)
    }

    /// Compares a result with its baseline, and records the comparison in the result's summary.
    pub(crate) async fn evaluate(
        &self,
        result: &mut JobResult,
        location: HistoryLocation<'_>,
    ) -> Result<BaselineOutcome, Failure> {
        // A stored result may have been compared with another baseline before. This also restores
        // the verdict that the run had without that comparison.
        result.summary.forget_comparison();

        let lookup = self.find_and_compare(result, location).await?;
        let is_first_run = self.files.is_empty()
            && matches!(lookup, Lookup::NoBaseline { reason: NO_EARLIER_RUN });
        let (inconclusive_reason, comparison) = match lookup {
            Lookup::Compared(mut comparison) => {
                // The differences that `--accept` names do not make the comparison
                // inconclusive.
                accept(&mut comparison, &self.accepted);
                (comparison.inconclusive.clone(), Some(*comparison))
            }
            Lookup::NoBaseline { reason } => (Some(reason.to_owned()), None),
        };

        let summary = &mut result.summary;
        summary.not_compared = inconclusive_reason
            .map(|reason| format!("the run could not be compared with a baseline: {reason}"));

        if let Some(verdict) = self.verdict(comparison.as_ref(), summary.not_compared.clone()) {
            summary.add_client_verdict(verdict);
        }
        summary.comparison.clone_from(&comparison);

        Ok(BaselineOutcome {
            comparison,
            gate_flags: match location {
                HistoryLocation::Local => String::new(),
                HistoryLocation::Gate(api) => api.as_flag(),
            },
            is_first_run,
            uses_marked_run: self.files.is_empty() && self.recent_runs.is_none(),
            is_stdout_taken: self.is_stdout_taken,
        })
    }

    /// Compares a result with the baseline files, or else with earlier runs in its history.
    async fn find_and_compare(
        &self,
        result: &JobResult,
        location: HistoryLocation<'_>,
    ) -> Result<Lookup, Failure> {
        let after = ComparedRun::Result(result);

        if !self.files.is_empty() {
            let runs: Vec<_> = self.files.iter().map(|file| file.run.as_compared_run()).collect();
            return Ok(Lookup::of(compare_with_runs(&runs, after, self.tolerance)));
        }

        if let HistoryLocation::Gate(api) = location {
            return self.compare_in_history(RunSource::Gate(api), after).await;
        }

        let local = match history::with_run(result.summary.job) {
            Ok(Some(local)) => local,
            // The cause was reported when the run opened the history.
            Ok(None) | Err(_) => return Ok(Lookup::NoBaseline { reason: NO_HISTORY }),
        };
        self.compare_in_history(RunSource::Local(&local), after).await
    }

    async fn compare_in_history(
        &self,
        source: RunSource<'_>,
        after: ComparedRun<'_>,
    ) -> Result<Lookup, Failure> {
        if let Some(count) = self.recent_runs {
            let comparison = Box::pin(source.compare(count, after, self.tolerance)).await?;
            return Ok(Lookup::of(comparison));
        }

        // Without a first run, the history chooses the run that is marked as the test's baseline,
        // or else the last good run.
        let job = after.summary().job;
        let comparison = match source {
            RunSource::Gate(api) => {
                api.compare(None, job, self.tolerance).await.map_err(|error| api_failure(&error))?
            }
            RunSource::Local(local) => local
                .compare(None, job, self.tolerance)
                .map_err(|error| history::unreadable(&error))?,
        };
        Ok(Lookup::of(comparison))
    }

    /// A regression fails the run, and a reason why it was `not_compared` makes it inconclusive.
    fn verdict(
        &self,
        comparison: Option<&Comparison>,
        not_compared: Option<String>,
    ) -> Option<ClientVerdict> {
        if let Some(comparison) = comparison
            && comparison.is_worse
        {
            let baseline_name = match (self.files.as_slice(), comparison.baseline_runs.len()) {
                ([file], _) => file.path.display().to_string(),
                (_, 0) => comparison.before.to_string(),
                (_, runs) => format!("a baseline of {runs} runs"),
            };
            return Some(ClientVerdict::worse(&baseline_name, &comparison.reason));
        }

        let is_alarming = comparison.is_some_and(Comparison::is_alarming);
        not_compared.map(|reason| ClientVerdict::NotCompared { reason, is_alarming })
    }
}

impl BaselineFile {
    fn read(path: &Path) -> Result<Self, Failure> {
        Ok(Self { path: path.to_owned(), run: result_file::read(path)? })
    }

    /// Refuses a baseline of another test.
    fn check_same_test(&self, plan: &Plan) -> Result<(), Failure> {
        let file = self.path.display();
        let before = self.run.as_compared_run().summary();

        // The test of a URL, which has no source, is named after its host. That may differ in each
        // build, so its only step identifies it.
        let is_same_url = plan.source.is_none()
            && matches!((&plan.steps[..], &before.steps[..]), ([new], [old]) if new.name == old.name);
        if before.name != plan.name && !is_same_url {
            let old = plain(&before.name);
            let new = &plan.name;
            let message = format!(
                "cannot compare with {file}: it is a result of the test `{old}`, and this test is \
                 `{new}`; use a result of this test, or give both the same name"
            );
            return Err(Failure::invalid(message));
        }
        Ok(())
    }
}

/// Warns if no file can give a conclusive comparison. That is not an error, because the result of
/// this run may become the next baseline.
fn warn_of_flaws(files: &[BaselineFile]) {
    let mut flaws = Vec::new();
    for file in files {
        let Some(flaw) = Flaw::of(file.run.as_compared_run().summary()) else { return };
        flaws.push(flaw.in_words(&format!("the run in {}", file.path.display())));
    }

    for flaw in flaws {
        say(&plain(&format!("warning: the comparison will be inconclusive: {flaw}")));
    }
}

impl BaselineOutcome {
    /// The comparison that a run with two builds has by itself.
    pub(crate) fn of_builds(result: &JobResult, is_stdout_taken: bool) -> Self {
        let comparison = result.summary.comparison.clone().filter(|found| found.is_paired);
        Self { comparison, is_stdout_taken, ..Self::default() }
    }

    /// Shows what changed, or how to get a baseline.
    pub(crate) fn show(&self) -> Result<(), Failure> {
        if self.is_first_run {
            say(FIRST_RUN_ADVICE);
        }
        let Some(comparison) = &self.comparison else { return Ok(()) };
        for line in hyperscale_wording::comparison_text(comparison).lines().map(plain) {
            print(&line, self.is_stdout_taken)?;
        }
        if comparison.is_worse && self.uses_marked_run {
            say(&format!(
                "to accept this run as the new baseline: hyperscale baseline {}{}",
                comparison.after, self.gate_flags
            ));
        }
        Ok(())
    }
}
