//! `hyperscale compare`: two runs, and what changed between them.

use std::path::{MAIN_SEPARATOR, Path};

use hyperscale_analysis::compare::{Comparison, Tolerance, compare_with_runs};
use hyperscale_api::{Page, Query, Run};
use hyperscale_model::JobId;
use hyperscale_results::{RunOutcome, plain};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;
use hyperscale_runner::outputs::baseline::NO_EARLIER_RUN;
use hyperscale_runner::outputs::history;
use hyperscale_runner::outputs::recent_runs::RunSource;
use hyperscale_runner::result_file;
use hyperscale_runner::result_file::StoredRun;

use crate::console::print::{print, print_json};
use crate::flags::gate::GateArgs;
use crate::flags::outputs::AcceptArgs;
use crate::gate;

/// Maximum number of skipped runs that are listed.
const SKIPPED_RUNS_MAX: usize = 5;

/// Flags of `compare`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale compare
  hyperscale compare job_01m8a17v99eebbzvsdzyjrxshv last --check
  hyperscale compare main.json branch.json --tolerance 10% --check
  hyperscale compare baseline/ branch.json --tolerance 10%,10ms --check
  hyperscale compare --baseline-runs 5")]
pub(crate) struct CompareArgs {
    /// Job ID or result file of the first run, or a folder of result files [default: the test's
    /// baseline, or else the last good run before AFTER]
    pub(crate) before: Option<String>,
    /// Job ID or result file of the second run [default: the last run on this machine]
    pub(crate) after: Option<String>,
    /// Further runs. The last run is then compared with a baseline of all the others
    pub(crate) more: Vec<String>,
    /// Compare one run, by default the last, with the N good runs before it in the history
    #[arg(long, value_name = "N", conflicts_with = "after")]
    #[arg(value_parser = clap::value_parser!(u8).range(3..=30))]
    pub(crate) baseline_runs: Option<u8>,
    /// Exit with 99 on a regression. Exit with 115 if a regression is possible but not certain, or
    /// if the runs have different steps or load
    #[arg(long)]
    pub(crate) check: bool,
    /// Allowed increase in latency: 10%, 10ms, or 10%,10ms for the larger of the two. If you set a
    /// tolerance, or compare files or several runs, an inconclusive comparison exits with 115
    /// [default: 5% to 10%, depending on the noise]
    #[arg(long, value_name = "SHARE")]
    pub(crate) tolerance: Option<Tolerance>,
    #[command(flatten)]
    pub(crate) accept: AcceptArgs,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
    #[command(flatten)]
    pub(crate) gate: GateArgs,
}

impl CompareArgs {
    fn second_run(&self) -> &str {
        self.more.last().or(self.after.as_ref()).map_or("last", String::as_str)
    }

    /// All named runs except the new one.
    fn baseline_arguments(&self) -> Vec<&String> {
        let mut runs: Vec<_> = self.before.iter().chain(&self.after).chain(&self.more).collect();
        if self.after.is_some() {
            runs.pop();
        }
        runs
    }

    fn names_file(&self) -> bool {
        self.before.as_deref().is_some_and(|before| is_file(before) || is_file(self.second_run()))
    }

    /// Whether an inconclusive comparison fails the command, even without `--check`.
    fn is_strict(&self) -> bool {
        self.names_file()
            || !self.more.is_empty()
            || self.baseline_runs.is_some()
            || self.tolerance.is_some()
    }
}

pub(crate) async fn compare(args: CompareArgs) -> Result<Exit, Failure> {
    let mut comparison = compare_runs(&args).await?;
    hyperscale_analysis::compare::accept(&mut comparison, &args.accept.accept);

    if args.output == "json" {
        print_json(&comparison)?;
    } else {
        hyperscale_wording::comparison_text(&comparison)
            .lines()
            .try_for_each(|line| print(&plain(line)))?;
    }

    Ok(match comparison {
        Comparison { is_worse: true, .. } if args.check => Exit::ThresholdFailed,
        Comparison { inconclusive: Some(_), .. } if args.is_strict() => Exit::Inconclusive,
        Comparison { inconclusive: Some(_), is_paired: true, .. } => Exit::Inconclusive,
        // The comparison is inconclusive in a way that could hide a regression.
        _ if args.check && comparison.is_alarming() => Exit::Inconclusive,
        _ => Exit::Passed,
    })
}

/// Compares files and several runs directly. Two stored runs are compared by their history.
async fn compare_runs(args: &CompareArgs) -> Result<Comparison, Failure> {
    let before = args.before.as_deref();
    let after = args.second_run();

    if let Some(count) = args.baseline_runs {
        return Box::pin(compare_with_recent_runs(before.unwrap_or("last"), count, args)).await;
    }
    if let Some(comparison) = Box::pin(comparison_of_builds(args)).await? {
        return Ok(comparison);
    }
    if args.names_file() || !args.more.is_empty() {
        return Box::pin(compare_named_runs(args)).await;
    }
    if let Some(mut comparison) = compare_in_history(before, after, args).await? {
        if before.is_none() {
            let skipped = Box::pin(explain_skipped_runs(&comparison, &args.gate)).await?;
            comparison.conditions.extend(skipped);
        }
        return Ok(comparison);
    }

    if let Some(before) = before {
        let message = format!(
            "the runs `{before}` and `{after}` are not both in the same history; \
             `hyperscale history` lists the stored runs"
        );
        return Err(Failure::new(Exit::Invalid, message));
    }
    let exit = if args.is_strict() { Exit::Inconclusive } else { Exit::Invalid };
    Err(Failure::new(exit, explain_missing_baseline(after, &args.gate).await?))
}

/// The comparison that a run with two builds has made, unless the arguments name a second run.
async fn comparison_of_builds(args: &CompareArgs) -> Result<Option<Comparison>, Failure> {
    if args.after.is_some() {
        return Ok(None);
    }
    let argument = args.before.as_deref().unwrap_or("last");
    // If the run cannot be loaded, the ordinary comparison reports that, with its own advice.
    let Ok(run) = load_run(argument, &args.gate).await else { return Ok(None) };

    let comparison = run.as_compared_run().summary().comparison.clone();
    let comparison = comparison.filter(|comparison| comparison.is_paired);
    if comparison.is_some() && args.tolerance.is_some() {
        let message = "this run has compared two builds with its own tolerance; leave out \
                       --tolerance, or name a second run to compare it with";
        return Err(Failure::invalid(message));
    }
    Ok(comparison)
}

async fn compare_named_runs(args: &CompareArgs) -> Result<Comparison, Failure> {
    let mut baseline = Vec::new();
    for argument in args.baseline_arguments() {
        if is_file(argument) {
            for file in result_file::files_at(Path::new(argument))? {
                baseline.push(result_file::read(&file)?);
            }
        } else {
            baseline.push(load_run(argument, &args.gate).await?);
        }
    }
    let after = load_run(args.second_run(), &args.gate).await?;

    let runs: Vec<_> = baseline.iter().map(StoredRun::as_compared_run).collect();
    compare_with_runs(&runs, after.as_compared_run(), args.tolerance)
        .ok_or_else(|| Failure::invalid("the baseline has only the new run; name earlier runs"))
}

async fn compare_with_recent_runs(
    argument: &str,
    count: u8,
    args: &CompareArgs,
) -> Result<Comparison, Failure> {
    let stored = load_run(argument, &args.gate).await?;
    let after = stored.as_compared_run();

    let local = history::with_run(after.summary().job)?;
    let api = gate::api(&args.gate)?;
    let source = local.as_ref().map_or(RunSource::Gate(&api), RunSource::Local);
    let comparison = source.compare(count, after, args.tolerance).await?;
    comparison.ok_or_else(|| Failure::new(Exit::Inconclusive, NO_EARLIER_RUN.to_owned()))
}

/// Says why the history did not choose a run that is newer than the baseline.
async fn explain_skipped_runs(
    comparison: &Comparison,
    gate: &GateArgs,
) -> Result<Vec<String>, Failure> {
    let job = comparison.after;
    let by_id = Query { find: Some(comparison.before.to_string()), ..Query::default() };
    let found = list_runs(job, &by_id, gate).await?;
    // A baseline that the user has marked needs no explanation.
    let chosen = found.runs.iter().find(|run| run.job == comparison.before && !run.is_baseline);
    let Some(baseline) = chosen else { return Ok(Vec::new()) };

    let earlier = list_runs(job, &runs_before(job, &baseline.name), gate).await?;
    let skipped = earlier.runs.iter().take_while(|run| run.job != baseline.job);
    Ok(skipped.map(|run| format!("skipped {}: {}", run.job, skip_reason(run))).collect())
}

fn runs_before(job: JobId, test: &str) -> Query {
    Query {
        test: Some(test.to_owned()),
        before: Some(job),
        limit: Some(SKIPPED_RUNS_MAX),
        ..Query::default()
    }
}

/// An argument that neither exists nor looks like a path is treated as a job ID, even if mistyped.
fn is_file(argument: &str) -> bool {
    let is_job = argument == "last" || argument.parse::<JobId>().is_ok();
    !is_job && (argument.contains(['.', '/', MAIN_SEPARATOR]) || Path::new(argument).exists())
}

/// A run from a file, the history of this machine, or a gate.
async fn load_run(argument: &str, gate: &GateArgs) -> Result<StoredRun, Failure> {
    if is_file(argument) {
        return result_file::read(Path::new(argument));
    }
    let job = gate::resolve_job(argument, gate).await?;
    let result = match history::result(job)? {
        Some(result) => result,
        None => gate::api(gate)?.results(job).await.map_err(|error| api_failure(&error))?,
    };
    Ok(StoredRun::Result(result.into()))
}

/// Asks the history that stores `after` for a comparison. Without `before`, the history chooses the
/// baseline. Returns `None` if it has no such run.
async fn compare_in_history(
    before: Option<&str>,
    after: &str,
    args: &CompareArgs,
) -> Result<Option<Comparison>, Failure> {
    let after = gate::resolve_job(after, &args.gate).await?;
    let before = match before {
        Some(before) => Some(gate::resolve_job(before, &args.gate).await?),
        None => None,
    };

    match history::with_run(after)? {
        Some(history) => history
            .compare(before, after, args.tolerance)
            .map_err(|error| history::unreadable(&error)),
        None => {
            let compared = gate::api(&args.gate)?.compare(before, after, args.tolerance).await;
            compared.map_err(|error| api_failure(&error))
        }
    }
}

/// Says why the history has no run to compare the run `after` with.
async fn explain_missing_baseline(after: &str, gate: &GateArgs) -> Result<String, Failure> {
    // `after` is a job ID or `last`.
    let job = gate::resolve_job(after, gate).await?;
    // `find` searches several fields, such as labels, so other runs can match too.
    let by_id = Query { find: Some(job.to_string()), ..Query::default() };
    let found = list_runs(job, &by_id, gate).await?;
    let Some(run) = found.runs.iter().find(|run| run.job == job) else {
        return Ok(format!("{job} is not in the history"));
    };

    // The history has found no baseline, so it has skipped all earlier runs of this test.
    let skipped = list_runs(job, &runs_before(job, &run.name), gate).await?;
    // The history lists the newest run first.
    let Some(latest) = skipped.runs.first() else {
        return Ok(format!(
            "there is no earlier run of the test `{}`; run it again, or specify two job IDs",
            plain(&run.name)
        ));
    };

    let mut lines = vec![NO_EARLIER_RUN.to_owned()];
    for run in &skipped.runs {
        lines.push(format!("skipped {}: {}", run.job, skip_reason(run)));
    }
    lines.push(format!(
        "to compare anyway, specify both job IDs: hyperscale compare {} {job}{}",
        latest.job,
        gate::api(gate)?.as_flag()
    ));
    Ok(lines.join("\n  "))
}

/// Queries the history that stores `job`: that of this machine, or else that of the gate.
async fn list_runs(job: JobId, query: &Query, gate: &GateArgs) -> Result<Page, Failure> {
    match history::with_run(job)? {
        Some(history) => history.list(query).map_err(|error| history::unreadable(&error)),
        None => gate::api(gate)?.history(query).await.map_err(|error| api_failure(&error)),
    }
}

fn skip_reason(run: &Run) -> String {
    match (&run.cause, run.outcome) {
        (Some(cause), _) => format!("it did not complete ({})", plain(cause)),
        (None, RunOutcome::Stopped) => "it was cancelled".to_owned(),
        (None, RunOutcome::Inconclusive) => "it was inconclusive".to_owned(),
        (None, _) if run.limited => "the load generator was the bottleneck".to_owned(),
        (None, RunOutcome::Failed) => "it failed".to_owned(),
        (None, _) => "it may be worse than the baseline, or did not run as planned".to_owned(),
    }
}
