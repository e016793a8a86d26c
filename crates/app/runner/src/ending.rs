//! The end of a run: its final verdict, its files, its summary, and its exit code.
//!
//! The verdict is complete before anything is written, so that the headline and all files agree with
//! the exit code. The history keeps Hyperscale's own verdict, without the exit code of another tool.

use hyperscale_k6::{Dialect, Script};
use hyperscale_results::{ClientVerdict, JobResult};

use crate::client_verdicts;
use crate::exit::{Exit, Failure};
use crate::exit_rules::{ExitRules, LocustEnd, exit_of, tool_exit};
use crate::frontend::{ShownRun, ViewOptions, frontend, report, say};
use crate::locust::{LocustCommand, MasterEnd};
use crate::outputs::baseline::{Baseline, BaselineOutcome};
use crate::outputs::files::{self, Out};
use crate::outputs::history::HistoryLocation;
use crate::outputs::keeping::{self, Destinations};
use crate::outputs::{row_files, screenshots};

/// What a command wants of a run, wherever that takes place.
pub struct RunOptions<'a> {
    /// What the run is compared with.
    pub baseline: Option<Baseline>,
    /// How it is shown.
    pub viewing: ViewOptions,
    /// The destinations of its results.
    pub outs: &'a [Out],
    /// The command, which matters only for a locustfile.
    pub command: LocustCommand,
}

impl<'a> RunOptions<'a> {
    /// The options of any command but `hyperscale locust`.
    #[must_use]
    pub const fn new(outs: &'a [Out], viewing: ViewOptions, baseline: Option<Baseline>) -> Self {
        Self { baseline, viewing, outs, command: LocustCommand::Own }
    }
}

/// What a run has produced. It is filled in along the way, so that it is available after an error.
#[derive(Default)]
pub struct RunOutcome {
    /// The result, once the job has ended.
    pub result: Option<JobResult>,
    /// How the process of a locustfile has ended the run.
    pub locust: Option<LocustEnd>,
}

/// A job that has ended, and whose live outputs have been flushed.
pub struct EndedJob {
    /// Its result.
    pub result: JobResult,
    /// Whether a backend or a file lacks some of its metrics.
    pub has_lost_metrics: bool,
}

/// Everything that concludes a run, apart from its result.
pub struct Ending<'a> {
    /// The run's k6 script, if this command has it.
    pub script: Option<&'a Script>,
    /// The end of the run's locustfile, and the command that has run it.
    pub master: Option<(MasterEnd, LocustCommand)>,
    /// What the run is compared with.
    pub baseline: Option<Baseline>,
    /// The destinations of its files.
    pub outs: &'a [Out],
    /// How its summary is shown.
    pub viewing: ViewOptions,
    /// The history that stores it.
    pub history: HistoryLocation<'a>,
    /// The command that shows it again, without the job ID; `None` if no history stores it.
    pub results_command: Option<&'a str>,
    /// Set if the run ended earlier, and is only shown again. Its history then stays as it is.
    pub is_replay: bool,
    /// See [`EndedJob::has_lost_metrics`].
    pub has_lost_metrics: bool,
}

impl<'a> Ending<'a> {
    /// The ending of a run without code on this machine, and without a baseline.
    #[must_use]
    pub const fn new(
        outs: &'a [Out],
        viewing: ViewOptions,
        history: HistoryLocation<'a>,
        results_command: Option<&'a str>,
    ) -> Self {
        Self {
            script: None,
            master: None,
            baseline: None,
            outs,
            viewing,
            history,
            results_command,
            is_replay: false,
            has_lost_metrics: false,
        }
    }

    /// Concludes a run, and returns its exit code. `outcome` receives the result, even on an error.
    pub async fn conclude(
        self,
        result: JobResult,
        outcome: &mut RunOutcome,
    ) -> Result<Exit, Failure> {
        let result = outcome.result.insert(result);
        let known_verdicts = result.summary.client_verdicts().to_vec();

        let mut rules = ExitRules::Own;
        if let Some((master, command)) = &self.master {
            let end = add_verdict_of_master(result, master, *command);
            outcome.locust = Some(end);
            if *command == LocustCommand::Locust {
                rules = ExitRules::Locust(end);
            }
        }
        if let Some(script) = self.script {
            if let Some(verdict) = client_verdicts::of_script(result) {
                result.summary.add_client_verdict(verdict);
            }
            if script.settings.dialect == Dialect::K6 {
                rules = ExitRules::K6;
            }
        }
        let compared = self.compare(result).await;

        if !self.is_replay {
            self.history.amend(result, &known_verdicts).await;
            screenshots::write_all(result);
        }
        result.summary.tool_exit = tool_exit(result, rules);

        // Each part is shown or written even if another one has failed.
        let Destinations { outs, warnings } =
            keeping::choose_destinations(self.outs, result, self.baseline.as_ref())?;
        let shown = self.write_and_show(&outs, result);
        let rows_written = row_files::write(&outs, result, self.results_command);
        let comparison_shown = compared.and_then(|comparison| comparison.show());
        for warning in &warnings {
            say(warning);
        }
        first_failure([shown, rows_written, comparison_shown])?;

        // k6 and Locust do not change their exit codes for an output.
        let exit = exit_of(result, rules);
        if self.has_lost_metrics && exit == Exit::Passed && rules == ExitRules::Own {
            let message = "the test passed, but an output has lost metrics; fix the cause that its \
                           warning names, and run the test again";
            return Err(Failure::new(Exit::Io, message));
        }
        Ok(exit)
    }

    /// A run whose comparison has failed does not pass.
    async fn compare(&self, result: &mut JobResult) -> Result<BaselineOutcome, Failure> {
        let Some(baseline) = &self.baseline else {
            return Ok(BaselineOutcome::of_builds(result, self.is_stdout_taken()));
        };

        baseline.evaluate(result, self.history).await.inspect_err(|failure| {
            let reason = format!("the run could not be compared with a baseline: {failure}");
            result
                .summary
                .add_client_verdict(ClientVerdict::NotCompared { reason, is_alarming: false });
        })
    }

    fn is_stdout_taken(&self) -> bool {
        self.viewing.is_stdout_taken || self.outs.iter().any(Out::is_stdout)
    }

    fn write_and_show(&self, outs: &[Out], result: &JobResult) -> Result<(), Failure> {
        let written = files::write(outs, result);

        let outs = if written.is_ok() { outs } else { &[] };
        let is_stdout_taken = self.viewing.is_stdout_taken || outs.iter().any(Out::is_stdout);
        let shown = frontend().show_summary(&ShownRun {
            result,
            script: self.script,
            files: &Vec::from_iter(outs.iter().filter_map(Out::listed_file)),
            has_html_report: outs.iter().any(Out::is_html_report),
            viewing: ViewOptions { is_stdout_taken, ..self.viewing },
            results_command: self.results_command,
        });
        first_failure([written, shown])
    }
}

/// Adds the verdict of a locustfile to a result. Returns the exit code of its process that counts.
pub fn add_verdict_of_master(
    result: &mut JobResult,
    master: &MasterEnd,
    command: LocustCommand,
) -> LocustEnd {
    let (verdict, end) = client_verdicts::of_master(result, master, command);
    if let Some(verdict) = verdict {
        result.summary.add_client_verdict(verdict);
    }
    end
}

/// Returns the first failure, and shows the others.
fn first_failure(steps: impl IntoIterator<Item = Result<(), Failure>>) -> Result<(), Failure> {
    let mut failures = steps.into_iter().filter_map(Result::err);
    let first = failures.next();
    for failure in failures {
        report(&failure);
    }
    first.map_or(Ok(()), Err)
}
