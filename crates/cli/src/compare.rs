//! `hyperscale compare`: two runs, and what changed between them.

use std::path::Path;

use hyperscale_model::JobId;
use hyperscale_report::{Comparison, Tolerance, plain};
use url::form_urlencoded::Serializer;

use crate::api::{Api, refused};
use crate::args::{CompareArgs, GateArgs};
use crate::console::{print, print_json};
use crate::exit::{Exit, Failure};
use crate::result_file::{self, Stored};
use crate::{history, jobs};

pub(crate) const NO_EARLIER_RUN: &str = "there is no earlier run of this test that completed";

pub(crate) async fn compare(args: CompareArgs) -> Result<Exit, Failure> {
    let (before, after) = (args.before.as_deref(), args.after.as_deref().unwrap_or("last"));
    let with_file = before.filter(|before| is_file(before) || is_file(after));
    let is_strict = with_file.is_some() || args.tolerance.is_some();
    let comparison = match with_file {
        Some(before) => {
            let (before, after) =
                (stored(before, &args.gate).await?, stored(after, &args.gate).await?);
            hyperscale_report::compare(before.side(), after.side(), args.tolerance, &[])
        }
        None => of_jobs(before, after, &args).await?.ok_or_else(|| match before {
            None if is_strict => Failure::new(Exit::Inconclusive, NO_EARLIER_RUN),
            _ => Failure::new(
                Exit::Invalid,
                "there are no two runs of the same test; specify job IDs",
            ),
        })?,
    };
    if args.output == "json" {
        print_json(&comparison)?;
    } else {
        comparison.in_words().lines().try_for_each(|line| print(&plain(line)))?;
    }
    Ok(match comparison {
        Comparison { is_worse: true, .. } if args.check => Exit::Broken,
        Comparison { inconclusive: Some(_), .. } if is_strict => Exit::Inconclusive,
        _ => Exit::Passed,
    })
}

/// A word that names no file and looks like none is a mistyped job ID.
fn is_file(argument: &str) -> bool {
    let is_job = argument == "last" || argument.parse::<JobId>().is_ok();
    !is_job && (argument.contains(['.', '/']) || Path::new(argument).exists())
}

/// A run from a file, the history of this machine, or a gate.
async fn stored(argument: &str, gate: &GateArgs) -> Result<Stored, Failure> {
    if is_file(argument) {
        return result_file::read(Path::new(argument));
    }
    let job = jobs::named(argument, gate).await?;
    let result = match history::result(job)? {
        Some(result) => result,
        None => jobs::api(gate).results(job).await.map_err(|error| refused(&error))?,
    };
    Ok(Stored::Result(result.into()))
}

async fn of_jobs(
    before: Option<&str>,
    after: &str,
    args: &CompareArgs,
) -> Result<Option<Comparison>, Failure> {
    let after = jobs::named(after, &args.gate).await?;
    let before = match before {
        Some(before) => Some(jobs::named(before, &args.gate).await?),
        None => None,
    };
    match history::with_run(after)? {
        Some(history) => history
            .compare(before, after, args.tolerance)
            .map_err(|error| history::unreadable(&error)),
        None => at_gate(&jobs::api(&args.gate), before, after, args.tolerance).await,
    }
}

/// Asks a gate to compare two of its runs; without the first, it chooses the baseline.
pub(crate) async fn at_gate(
    api: &Api,
    before: Option<JobId>,
    after: JobId,
    tolerance: Option<Tolerance>,
) -> Result<Option<Comparison>, Failure> {
    let query = Serializer::new(String::new())
        .extend_pairs(before.map(|before| ("with", before.to_string())))
        .extend_pairs(tolerance.map(|tolerance| ("tolerance", tolerance.to_string())))
        .finish();
    api.get(&format!("/jobs/{after}/compare?{query}")).await.map_err(|error| refused(&error))
}
