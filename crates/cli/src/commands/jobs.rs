//! `hyperscale jobs`: lists the jobs of a gate, and pauses, resumes, or scales them.

use std::collections::BTreeMap;

use hyperscale_api::{JobView, Steering};
use hyperscale_model::WallTime;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::gate::api_failure;

use crate::console::job_line;
use crate::console::print::{print, print_json, say};
use crate::flags::gate::{JobArgs, ListArgs};
use crate::gate;

/// Number of finished jobs listed without `--all`.
const ENDED_SHOWN: usize = 20;

/// Flags of `jobs`.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  hyperscale jobs --gate 10.0.0.5:7780
  hyperscale jobs --all --output json"
)]
pub(crate) struct JobsArgs {
    #[command(subcommand)]
    pub(crate) command: Option<JobsCommand>,
    /// List all jobs. By default, the text output shows running jobs and the last 20 finished jobs
    #[arg(long)]
    pub(crate) all: bool,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

/// Subcommands of `jobs`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum JobsCommand {
    /// Pause a job and its clock. Running iterations finish, but no new iterations start
    #[command(after_help = "Examples:
  hyperscale jobs pause job_01m8a17v99eebbzvsdzyjrxshv")]
    Pause(JobArgs),
    /// Resume a paused job
    #[command(after_help = "Examples:
  hyperscale jobs resume job_01m8a17v99eebbzvsdzyjrxshv")]
    Resume(JobArgs),
    /// Scale the load of a running job, up to the maximum in its test
    Scale(ScaleArgs),
}

/// Flags of `jobs scale`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale jobs scale job_01m8a17v99eebbzvsdzyjrxshv browse=50
  hyperscale jobs scale job_01m8a17v99eebbzvsdzyjrxshv browse=200/s buy=40%")]
pub(crate) struct ScaleArgs {
    /// Job ID
    pub(crate) job: String,
    /// Load for each workflow: VUs such as 50, a rate such as 200/s, or a percentage such as 40%
    #[arg(required = true, value_name = "WORKFLOW=AMOUNT")]
    pub(crate) scales: Vec<String>,
    #[command(flatten)]
    pub(crate) list: ListArgs,
}

pub(crate) async fn jobs(args: JobsArgs) -> Result<Exit, Failure> {
    let paused = |pause| Steering { pause: Some(pause), ..Steering::default() };
    match args.command {
        None => list(args.list, args.all).await,
        Some(JobsCommand::Pause(JobArgs { job, list })) => steer(&list, &job, paused(true)).await,
        Some(JobsCommand::Resume(JobArgs { job, list })) => steer(&list, &job, paused(false)).await,
        Some(JobsCommand::Scale(ScaleArgs { job, scales, list })) => {
            let scale = parse_scales(&scales)?;
            steer(&list, &job, Steering { scale, ..Steering::default() }).await
        }
    }
}

/// Returns the amount of load for each workflow. The gate parses the amounts.
fn parse_scales(arguments: &[String]) -> Result<BTreeMap<String, String>, Failure> {
    let mut amounts = BTreeMap::new();
    for argument in arguments {
        let pair = argument.rsplit_once('=').filter(|(workflow, _)| !workflow.is_empty());
        let Some((workflow, amount)) = pair else {
            let message = format!("invalid amount `{argument}`; expected WORKFLOW=AMOUNT");
            return Err(Failure::new(Exit::Invalid, message));
        };
        amounts.insert(workflow.to_owned(), amount.to_owned());
    }
    Ok(amounts)
}

/// Pauses, resumes or scales a job, and prints its status.
async fn steer(args: &ListArgs, job: &str, steering: Steering) -> Result<Exit, Failure> {
    let path = format!("/jobs/{}/steer", gate::job_id(job)?);
    let job: JobView =
        gate::api(&args.gate)?.post(&path, &steering).await.map_err(|error| api_failure(&error))?;
    job_line::show(&job, &args.output)
}

/// Keeps all unfinished jobs and the most recently finished ones.
fn without_old(mut jobs: Vec<JobView>) -> Vec<JobView> {
    let mut ended: Vec<WallTime> = jobs.iter().filter_map(|job| job.ended).collect();
    ended.sort_unstable_by(|a, b| b.cmp(a));
    if let Some(&oldest) = ended.get(ENDED_SHOWN - 1) {
        jobs.retain(|job| job.ended.is_none_or(|ended| ended >= oldest));
    }
    jobs
}

async fn list(args: ListArgs, all: bool) -> Result<Exit, Failure> {
    let jobs: Vec<JobView> =
        gate::api(&args.gate)?.get("/jobs").await.map_err(|error| api_failure(&error))?;
    if args.output == "json" {
        print_json(&jobs)?;
        return Ok(Exit::Passed);
    }

    let total = jobs.len();
    let shown = if all { jobs } else { without_old(jobs) };
    for job in &shown {
        print(&job_line::of(job))?;
    }
    if shown.len() < total {
        say(&format!("{} older jobs: --all lists them", total - shown.len()));
    }
    Ok(Exit::Passed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::job_line::tests::job;

    #[test]
    fn running_and_recently_finished_jobs_are_listed() {
        // The oldest job is still running, and the second oldest finished last.
        let mut jobs = vec![job(0, None), job(1, Some(900))];
        jobs.extend((2..40).map(|number| job(number, Some(100 + number))));

        let shown: Vec<u64> = without_old(jobs).iter().map(|job| job.accepted.0).collect();

        let expected: Vec<u64> = [0, 1].into_iter().chain(21..40).collect();
        assert_eq!(shown, expected);
        let few = vec![job(1, Some(3)), job(2, None)];
        assert_eq!(without_old(few.clone()), few);
    }
}
