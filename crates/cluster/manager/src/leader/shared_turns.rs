//! Lets workflows that are prepared together, but run one after another, use the same cores.
//!
//! Of such a group, the largest workflow is the *host*, and gets cores. The others are its *guests*.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use hyperscale_plan::CoreEstimate;

use super::workflow_view::WorkflowView;

/// Returns the position of each workflow's host; `None` if it needs cores of its own.
pub(super) fn hosts_of(workflows: &[WorkflowView<'_>]) -> Vec<Option<usize>> {
    let size = |view: &WorkflowView<'_>| CoreEstimate::of(view.planned, &view.part.slice).most;
    let mut largest_first: Vec<_> =
        workflows.iter().enumerate().filter(|(_, view)| view.prepares_ahead()).collect();
    largest_first.sort_by_cached_key(|(_, view)| Reverse(size(view)));

    let mut hosts = vec![None; workflows.len()];
    let mut groups: Vec<(usize, Vec<Range<Duration>>)> = Vec::new();
    for (position, view) in largest_first {
        let start = view.planned.start_after;
        let turn = start..start + view.planned.load.duration();
        let is_apart = |other: &Range<Duration>| other.end <= turn.start || turn.end <= other.start;

        match groups.iter_mut().find(|(_, turns)| turns.iter().all(is_apart)) {
            Some((host, turns)) => {
                hosts[position] = Some(*host);
                turns.push(turn);
            }
            None => groups.push((position, vec![turn])),
        }
    }
    hosts
}
