//! `hyperscale compare`: two runs, and what changed between them.

use hyperscale_model::{JobId, Verdict};
use hyperscale_report::{Comparison, JobResult, ThresholdView, plain};

use crate::api::{Api, refused};
use crate::args::CompareArgs;
use crate::console::{print, print_json, say};
use crate::exit::{Exit, Failure};
use crate::{history, jobs};

pub(crate) async fn compare(args: CompareArgs) -> Result<Exit, Failure> {
    let after = jobs::named(args.after.as_deref().unwrap_or("last"), &args.gate).await?;
    let before = match &args.before {
        Some(before) => Some(jobs::named(before, &args.gate).await?),
        None => None,
    };
    let comparison: Option<Comparison> = match history::known()? {
        Some(history)
            if history.run(after).map_err(|error| history::unreadable(&error))?.is_some() =>
        {
            history.compare(before, after).map_err(|error| history::unreadable(&error))?
        }
        _ => {
            let with = before.map(|before| format!("?with={before}")).unwrap_or_default();
            let path = format!("/jobs/{after}/compare{with}");
            jobs::api(&args.gate).get(&path).await.map_err(|error| refused(&error))?
        }
    };
    let comparison = comparison.ok_or_else(|| {
        let message = "there are no two runs of the same test; specify job IDs";
        Failure::new(Exit::Invalid, message)
    })?;
    if args.output == "json" {
        print_json(&comparison)?;
    } else {
        show(&comparison)?;
    }
    Ok(if args.check && comparison.is_worse { Exit::Broken } else { Exit::Passed })
}

fn show(comparison: &Comparison) -> Result<(), Failure> {
    comparison.in_words().lines().try_for_each(|line| print(&plain(line)))
}

/// A run on this machine beside the baseline of its test.
pub(crate) fn with_baseline_here(job: JobId) -> Result<Option<Comparison>, Failure> {
    let comparison = history::known()?.map(|history| history.compare(None, job)).transpose();
    Ok(comparison.map_err(|error| history::unreadable(&error))?.flatten())
}

/// The same for a run of a cluster.
pub(crate) async fn with_baseline_at(api: &Api, job: JobId) -> Result<Option<Comparison>, Failure> {
    api.get(&format!("/jobs/{job}/compare")).await.map_err(|error| refused(&error))
}

/// Has a result say, in all outputs, that it is worse than the baseline.
pub(crate) fn note(result: &mut JobResult, comparison: Option<&Comparison>) {
    if let Some(comparison) = comparison.filter(|comparison| comparison.is_worse) {
        let sentence = format!("worse than {}: {}", comparison.before, comparison.reason());
        let summary = &mut result.summary;
        summary.thresholds.push(ThresholdView::of_load(sentence));
        summary.verdict = Verdict::Broken;
    }
}

/// Shows what changed; the run fails if something got worse.
pub(crate) fn judge(comparison: Option<&Comparison>, exit: Exit) -> Result<Exit, Failure> {
    let Some(comparison) = comparison else {
        say("there is no earlier run of this test to compare with");
        return Ok(exit);
    };
    show(comparison)?;
    if comparison.is_worse {
        say("if this is how it is to be from now on: hyperscale baseline last");
    }
    Ok(if comparison.is_worse && exit == Exit::Passed { Exit::Broken } else { exit })
}
