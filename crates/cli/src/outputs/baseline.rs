//! `--baseline`: the comparison of a run that has just ended, and its effect on the verdict.

use std::path::Path;

use hyperscale_api::Note;
use hyperscale_client::Api;
use hyperscale_plan::Plan;
use hyperscale_results::compare::{
    ComparedRun, Comparison, Flaw, MismatchKind, Tolerance, accept, compare_with_runs,
};
use hyperscale_results::{ClientVerdict, JobResult, plain, shortened};

use crate::console::print::{print, say};
use crate::exit::Failure;
use crate::flags::outputs::OutputArgs;
use crate::gate::api_failure;
use crate::input::result_file;
use crate::input::result_file::StoredRun;
use crate::outputs::history;
use crate::outputs::recent_runs::RunSource;

pub(crate) const NO_EARLIER_RUN: &str =
    "there is no earlier run of this test that completed and was conclusive";

const NO_HISTORY: &str = "the history of this machine cannot be written";

/// A gate refuses longer notes.
const NOTE_CHARS_MAX: usize = 500;

/// The baseline that the flags select.
pub(crate) struct Baseline {
    /// Without files, the baseline is in the history that has the run.
    files: Vec<BaselineFile>,
    /// The number of runs that `--baseline-runs` takes from the history.
    recent_runs: Option<u8>,
    tolerance: Option<Tolerance>,
    /// Differences between the runs that `--accept` allows.
    accepted: Vec<MismatchKind>,
    is_stdout_taken: bool,
}

/// The run in the file of `--baseline FILE`.
struct BaselineFile {
    name: String,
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

/// The history that stores a run.
#[derive(Clone, Copy)]
pub(crate) enum HistoryLocation<'a> {
    Local,
    Gate(&'a Api),
}

/// The outcome of `--baseline`, to be shown after the summary.
#[derive(Default)]
pub(crate) struct BaselineOutcome {
    comparison: Option<Comparison>,
    /// Set if the comparison has changed the run's verdict.
    verdict: Option<ClientVerdict>,
    /// The flags that select the run's gate in a suggested command.
    gate_flags: String,
    /// Whether `hyperscale baseline` can choose the run to compare with.
    uses_marked_run: bool,
    is_stdout_taken: bool,
}

/// Like [`evaluate`], for a run that has just ended. Its history then gets the same verdict.
pub(crate) async fn evaluate_and_store(
    baseline: Option<Baseline>,
    result: &mut JobResult,
    location: HistoryLocation<'_>,
) -> Result<BaselineOutcome, Failure> {
    let outcome = evaluate(baseline, result, location).await?;
    if outcome.verdict.is_some() || outcome.comparison.is_some() {
        amend(result, outcome.verdict.as_ref(), location).await;
    }
    Ok(outcome)
}

/// Updates the stored run after this command has changed its result. The local history stores the
/// result again, whereas a gate only gets the verdict as a note.
pub(crate) async fn amend(
    result: &JobResult,
    verdict: Option<&ClientVerdict>,
    location: HistoryLocation<'_>,
) {
    let job = result.summary.job;
    match (location, verdict) {
        (HistoryLocation::Local, _) => {
            // If the history is unusable, that was reported when the run opened it.
            if let Ok(Some(history)) = history::with_run(job) {
                history::store(&history, result);
            }
        }
        (HistoryLocation::Gate(api), Some(verdict)) => {
            let text = shortened(&verdict.note(), NOTE_CHARS_MAX);
            let note = Note { at_ms: result.summary.duration_ms, text };
            if let Err(error) = api.note(job, &note).await {
                say(&format!("warning: the gate's history lacks this verdict: {error}"));
            }
        }
        (HistoryLocation::Gate(_), None) => {}
    }
}

/// Compares a result with the baseline, if there is one. The comparison and its verdict are recorded
/// in the result, so that all outputs show them.
pub(crate) async fn evaluate(
    baseline: Option<Baseline>,
    result: &mut JobResult,
    location: HistoryLocation<'_>,
) -> Result<BaselineOutcome, Failure> {
    match baseline {
        Some(baseline) => baseline.evaluate(result, location).await,
        None => Ok(BaselineOutcome::default()),
    }
}

impl Baseline {
    /// Reads the files before a run replaces one. With the `plan` of a run that is yet to start,
    /// a file of another test is refused.
    pub(crate) fn of(args: &OutputArgs, plan: Option<&Plan>) -> Result<Option<Self>, Failure> {
        if !args.compares() {
            return Ok(None);
        }

        if args.baseline_runs.is_some() && !args.baseline_paths().is_empty() {
            let message =
                "--baseline-runs uses the history; leave out either it or --baseline=FILE";
            return Err(Failure::invalid(message));
        }

        let mut files = Vec::new();
        for path in args.baseline_paths() {
            for file in result_file::files_at(path)? {
                files.push(BaselineFile::read(&file)?);
            }
        }
        if let Some(plan) = plan {
            files.iter().try_for_each(|file| file.check_same_test(plan))?;
            warn_of_flaws(&files);
        }

        Ok(Some(Self {
            files,
            recent_runs: args.baseline_runs,
            tolerance: args.tolerance,
            accepted: args.accept.accept.clone(),
            is_stdout_taken: args.outs.iter().any(|out| out.ends_with("=-")),
        }))
    }

    /// Whether an inconclusive comparison ends with exit code 115.
    pub(crate) const fn is_strict(&self) -> bool {
        !self.files.is_empty() || self.recent_runs.is_some() || self.tolerance.is_some()
    }

    /// Compares a result with its baseline, and records the comparison in the result's summary.
    async fn evaluate(
        &self,
        result: &mut JobResult,
        location: HistoryLocation<'_>,
    ) -> Result<BaselineOutcome, Failure> {
        // A stored result may have been compared with another baseline before. This also restores
        // the verdict that the run had without that comparison.
        result.summary.forget_comparison();

        let (inconclusive_reason, comparison) =
            match self.find_and_compare(result, location).await? {
                Lookup::Compared(mut comparison) => {
                    // The differences that `--accept` names do not make the comparison
                    // inconclusive.
                    accept(&mut comparison, &self.accepted);
                    (comparison.inconclusive.clone(), Some(*comparison))
                }
                Lookup::NoBaseline { reason } => (Some(reason.to_owned()), None),
            };

        let summary = &mut result.summary;
        // The headline and the JUnit report show this reason, even if the verdict stays the same.
        summary.not_compared = inconclusive_reason
            .map(|reason| format!("the run could not be compared with a baseline: {reason}"));

        // A comparison can only lower the run's verdict, and `apply` returns whether it has done
        // so.
        let verdict = self.verdict(comparison.as_ref(), summary.not_compared.clone());
        let has_changed_verdict = verdict.as_ref().is_some_and(|verdict| verdict.apply(summary));
        summary.comparison.clone_from(&comparison);

        Ok(BaselineOutcome {
            comparison,
            verdict: if has_changed_verdict { verdict } else { None },
            gate_flags: match location {
                HistoryLocation::Local => String::new(),
                HistoryLocation::Gate(api) => api.as_flag(),
            },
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
            // A strict comparison needs no error to fail the command, because it is inconclusive.
            Err(failure) if !self.is_strict() => return Err(failure),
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

    /// A regression fails the run. A reason why it was `not_compared` makes it inconclusive, but
    /// only if the comparison is strict, or is alarming, for example because the steps or the load
    /// differ.
    fn verdict(
        &self,
        comparison: Option<&Comparison>,
        not_compared: Option<String>,
    ) -> Option<ClientVerdict> {
        if let Some(comparison) = comparison
            && comparison.is_worse
        {
            let baseline_name = match (self.files.as_slice(), comparison.baseline_runs.len()) {
                ([file], _) => file.name.clone(),
                (_, 0) => comparison.before.to_string(),
                (_, runs) => format!("a baseline of {runs} runs"),
            };
            return Some(ClientVerdict::worse(&baseline_name, comparison.reason()));
        }

        if self.is_strict() || comparison.is_some_and(Comparison::is_alarming) {
            return not_compared.map(ClientVerdict::Inconclusive);
        }
        None
    }
}

impl BaselineFile {
    fn read(path: &Path) -> Result<Self, Failure> {
        Ok(Self { name: path.display().to_string(), run: result_file::read(path)? })
    }

    /// Refuses a baseline of another test.
    fn check_same_test(&self, plan: &Plan) -> Result<(), Failure> {
        let file = &self.name;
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
        flaws.push(flaw.in_words(&format!("the run in {}", file.name)));
    }

    for flaw in flaws {
        say(&plain(&format!("warning: the comparison will be inconclusive: {flaw}")));
    }
}

impl BaselineOutcome {
    /// Shows what changed.
    pub(crate) fn show(&self) -> Result<(), Failure> {
        let Some(comparison) = &self.comparison else { return Ok(()) };
        for line in comparison.in_words().lines().map(plain) {
            if self.is_stdout_taken { say(&line) } else { print(&line)? }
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
