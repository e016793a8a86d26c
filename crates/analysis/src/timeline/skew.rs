//! Finds workflows that their datacenters ran at different times.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::WorkflowIndex;
use hyperscale_results::DatacenterSkew;

use super::Span;
use super::facts::Facts;
use super::runs::{Run, Runs};

/// Smallest skew that is reported. Less is normal, because datacenters prepare and pause at
/// slightly different times.
pub(super) const SKEW_MIN: Duration = Duration::from_secs(3);

/// The workflow with the least overlap in time between its datacenters.
pub(super) fn largest_skew(facts: &Facts<'_>, runs: &Runs<'_>) -> Option<DatacenterSkew> {
    (facts.workflows())
        .filter_map(|(index, _)| workflow_skew(facts, runs, index))
        .filter(|skew| skew.share > 0.0)
        .max_by(|one, other| one.share.total_cmp(&other.share))
}

/// How far the last datacenter lagged behind the first in running a workflow, and the fraction of
/// the shortest run in which not all datacenters sent load.
fn workflow_skew(
    facts: &Facts<'_>,
    runs: &Runs<'_>,
    index: WorkflowIndex,
) -> Option<DatacenterSkew> {
    let finished =
        runs.of_workflow(index).iter().filter_map(|run| Some((run, run.started.zip(run.ended)?)));
    let runs: Vec<(&Run<'_>, Span)> = finished.collect();

    // A datacenter falls behind by starting later, and by pausing for longer.
    let lags =
        runs.iter().map(|(run, (from, to))| (*from + run.pauses.between(*from, *to), run.part));
    let (smallest_lag, _) = lags.clone().min()?;
    let (largest_lag, last_part) = lags.max()?;
    let by = largest_lag.saturating_sub(smallest_lag);
    if by < SKEW_MIN {
        return None;
    }

    let lengths = runs.iter().map(|(run, (from, to))| run.pauses.load_time(*from, *to));
    let shortest = lengths.min().filter(|length| !length.is_zero())?;
    Some(DatacenterSkew {
        workflow: facts.plan.workflow(index)?.name.clone(),
        datacenter: facts.part(last_part)?.datacenter.to_string(),
        by,
        share: shortest.saturating_sub(overlap(&runs)).div_duration_f64(shortest),
    })
}

/// Time during which all datacenters sent load simultaneously.
fn overlap(runs: &[(&Run<'_>, Span)]) -> Duration {
    let boundaries = runs.iter().flat_map(|(run, (from, to))| {
        let pauses = run.pauses.iter().flat_map(|(from, to)| [Some(from), to]);
        pauses.flatten().chain([*from, *to])
    });
    let boundaries: BTreeSet<Duration> = boundaries.collect();

    let all_send = |at: &Duration| {
        runs.iter().all(|(run, (from, to))| (from..to).contains(&at) && !run.pauses.is_paused(*at))
    };
    let spans = boundaries.iter().zip(boundaries.iter().skip(1)).filter(|(from, _)| all_send(from));
    spans.map(|(from, to)| to.saturating_sub(*from)).sum()
}
